//! The interpreter, which runs a script line by line.

use kvraft_consensus::raft::Raft;
use kvraft_simplex::Simplex;

use crate::stepper::command::{Cluster, Line};
use crate::stepper::execution::{Execution, Usage};
use crate::stepper::frame::{ClusterView, Frame, Sentence, node_list};
use crate::stepper::group::Group;
use crate::stepper::properties::Property;
use crate::stepper::stepped_core::SteppedCore;

#[derive(Clone, Default)]
pub struct Interpreter {
    group: Option<AnyGroup>,
    usage: Usage,
    /// True if `bug=` is ignored.
    keeps_all_rules: bool,
    has_bug: bool,
    goal: Option<Property>,
}

#[derive(Clone)]
enum AnyGroup {
    Raft(Group<Raft>),
    Simplex(Group<Simplex>),
}

/// Result of one line.
pub struct Outcome {
    pub frames: Vec<Frame>,
    /// The events in the form of golden scripts.
    pub trace: String,
    /// True if a property broke, and the line does not begin with `expect-break`.
    pub has_unexpected_violation: bool,
}

impl Interpreter {
    pub(crate) fn with_all_rules() -> Interpreter {
        Interpreter { keeps_all_rules: true, ..Interpreter::default() }
    }

    /// Returns true if one of the frames breaks the property that a challenge has named.
    pub(crate) fn is_solved_by(&self, frames: &[Frame]) -> bool {
        frames.iter().flat_map(|it| &it.violations).any(|it| Some(it.property) == self.goal)
    }

    /// Runs one line. After an error, a part of it may have taken effect.
    pub fn execute(&mut self, text: &str) -> Result<Outcome, String> {
        let (expects_break, text) = match text.trim().split_once([' ', '\t']) {
            Some(("expect-break", rest)) => (true, rest.trim()),
            _ => (false, text.trim()),
        };
        let mut line = Line::parse(text)?;
        self.prepare(&mut line)?;
        let (frames, mut trace) = match &mut self.group {
            Some(AnyGroup::Raft(group)) => run(group, &mut self.usage, &line, text)?,
            Some(AnyGroup::Simplex(group)) => run(group, &mut self.usage, &line, text)?,
            None => {
                let word = text.split_whitespace().next().unwrap_or_default();
                return Err(format!("a script begins like `cluster 3`, and not with `{word:.40}`"));
            }
        };
        let violations: Vec<_> = frames.iter().flat_map(|frame| &frame.violations).collect();
        if expects_break && violations.is_empty() {
            return Err("no property broke; remove `expect-break`, or change the moves".to_owned());
        }
        trace.extend(violations.iter().map(|violation| format!("BROKEN: {violation}\n")));
        let has_unexpected_violation =
            !expects_break && violations.iter().any(|it| !it.property.is_consequence());
        Ok(Outcome { frames, trace, has_unexpected_violation })
    }

    /// Starts the cluster or the challenge that a line asks for.
    fn prepare(&mut self, line: &mut Line) -> Result<(), String> {
        if self.goal.is_some() && !is_allowed_in_challenge(line) {
            return Err("a challenge allows no `lie`, `forge`, `cluster` or `challenge`".to_owned());
        }
        match line {
            Line::Cluster(cluster) => {
                self.has_bug = cluster.bug.is_some();
                cluster.bug.take_if(|_| self.keeps_all_rules);
                let setup = cluster.full_setup();
                self.group = Some(if cluster.is_simplex {
                    AnyGroup::Simplex(Group::new(cluster.size, setup, &cluster.logs))
                } else {
                    AnyGroup::Raft(Group::new(cluster.size, setup, &cluster.logs))
                });
            }
            Line::Challenge(_) if !self.has_bug => {
                return Err("a challenge needs a cluster with `bug=NAME`".to_owned());
            }
            Line::Challenge(goal) => self.goal = Some(*goal),
            Line::Hide(_) | Line::Reveal(_) | Line::Quietly(_) | Line::Command(_) => {}
        }
        Ok(())
    }
}

/// Lies break Raft with all its rules, so they would solve any challenge.
fn is_allowed_in_challenge(line: &Line) -> bool {
    let is_honest = |words: &Vec<String>| !matches!(words[0].as_str(), "forge" | "lie");
    !matches!(line, Line::Cluster(_) | Line::Challenge(_)) && line.commands().iter().all(is_honest)
}

/// Returns the frames and the trace of a line.
fn run<C: SteppedCore>(
    group: &mut Group<C>,
    usage: &mut Usage,
    line: &Line,
    text: &str,
) -> Result<(Vec<Frame>, String), String> {
    let nodes = group.node_ids();
    let execution = Execution::new(group, usage, text);
    let frames = match line {
        Line::Command(command) => execution.step_by_step(command)?,
        Line::Quietly(commands) => vec![execution.at_once(commands)?],
        Line::Hide(_) | Line::Reveal(_) => {
            return Err("`hide` and `reveal` are no moves; write them into the script".to_owned());
        }
        Line::Challenge(goal) => {
            let task = format!("The goal is to break {}: “{}”", goal.name(), goal.meaning());
            let sentences = vec![Sentence::notable(None, task)];
            vec![Frame { goal: Some(*goal), sentences, ..execution.at_once(&[])? }]
        }
        Line::Cluster(Cluster { bug, shown, .. }) => {
            let is_shown = |it: &&Property| shown.as_ref().is_none_or(|shown| shown.contains(it));
            let properties = C::PROPERTIES.iter().filter(is_shown);
            let cluster = Some(ClusterView {
                core: C::NAME,
                term_name: C::TERM_NAME,
                properties: properties.map(|it| (*it, it.meaning())).collect(),
                rule_off: bug.map(|bug| bug.row().text.rule),
            });
            let (core, nodes) = (C::NAME, node_list(nodes));
            let start = format!("A {core} cluster starts with {nodes}. Entry 1 lists the members.");
            let sentences = vec![Sentence::notable(C::RESTART_CHAPTER, start)];
            vec![Frame { cluster, sentences, ..execution.at_once(&[])? }]
        }
    };
    Ok((frames, group.take_trace()))
}
