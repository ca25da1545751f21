//! The report of a run that fails.

use std::collections::VecDeque;
use std::fmt::Debug;

use super::request::Request;

/// Number of steps in a report. The seed reproduces the earlier ones.
const SHOWN_STEPS: usize = 20;
/// Number of lines of an answer before and after the first difference.
const CONTEXT_LINES: usize = 12;

/// Latest steps of a run. A panic prints them.
pub struct Steps {
    /// Variables that repeat a random run.
    repetition: Option<String>,
    count: usize,
    latest: VecDeque<Step>,
}

enum Step {
    Request { request: Request, node: usize },
    Note(&'static str),
}

impl Steps {
    pub fn new(seed: u64, requests: usize) -> Steps {
        let repetition = format!("KVRAFT_DIFFERENTIAL_SEEDS={seed} KVRAFT_DIFFERENTIAL={requests}");
        Steps { repetition: Some(repetition), count: 0, latest: VecDeque::new() }
    }

    /// Returns the steps of a run without a seed.
    pub fn fixed() -> Steps {
        Steps { repetition: None, count: 0, latest: VecDeque::new() }
    }

    pub fn send(&mut self, request: &Request, node: usize) {
        self.push(Step::Request { request: request.clone(), node });
    }

    pub fn note(&mut self, what: &'static str) {
        self.push(Step::Note(what));
    }

    fn push(&mut self, step: Step) {
        if self.latest.len() == SHOWN_STEPS {
            self.latest.pop_front();
        }
        self.latest.push_back(step);
        self.count += 1;
    }
}

impl Drop for Steps {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        let Steps { repetition, count, latest } = self;
        eprintln!("the last steps:");
        for (number, step) in (*count + 1 - latest.len()..).zip(latest.iter()) {
            let text = match step {
                Step::Request { request, node } => format!("node {}: {request:?}", node + 1),
                Step::Note(what) => (*what).to_owned(),
            };
            let limit = if number == *count { 5_000 } else { 400 };
            eprintln!("{number:>6}  {text:.limit$}");
        }
        if let Some(variables) = repetition {
            eprintln!("repeat it with {variables}");
        }
    }
}

/// Fails with the lines around the first difference, because an answer may have thousands of keys.
#[track_caller]
pub fn assert_same<T: Debug + PartialEq>(what: &str, etcd: &T, kvraft: &T) {
    if etcd == kvraft {
        return;
    }
    let texts = [etcd, kvraft].map(|it| format!("{it:#?}"));
    let equal = texts[0].lines().zip(texts[1].lines()).take_while(|(a, b)| a == b).count();
    let [etcd, kvraft] = texts.map(|text| {
        let lines = text.lines().skip(equal.saturating_sub(CONTEXT_LINES));
        lines.take(2 * CONTEXT_LINES).collect::<Vec<_>>().join("\n")
    });
    panic!("the {what} differ in line {}\netcd:\n{etcd}\nkvraft:\n{kvraft}", equal + 1);
}
