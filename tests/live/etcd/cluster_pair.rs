//! Runs etcdctl against both clusters. Its output must be the same, apart from sizes and names.

use std::process::Command;
use std::sync::{LazyLock, Mutex};
use std::time::Duration;

use regex::Regex;

use super::run_with_input;
use crate::support::caller::Words;
use crate::support::programs::etcdctl;
use crate::support::wait::wait_at_most;
use crate::support::{Background, CommandOutput, wait_for, wait_until};

/// An etcd and a kvraft cluster, with common names for their ids.
pub struct ClusterPair {
    sides: [Side; 2],
}

/// One of the two clusters.
pub struct Side {
    pub addresses: Vec<String>,
    /// Ids, addresses and names that differ, each with the common name that replaces it.
    aliases: Mutex<Vec<(String, String)>>,
}

/// Result of a command, in terms common to both sides.
#[derive(Debug, PartialEq)]
pub struct NormalizedOutput {
    pub code: i32,
    pub out: Vec<String>,
    pub err: Vec<String>,
}

impl ClusterPair {
    /// Takes the client addresses of etcd and of kvraft.
    pub fn new(theirs: &[String], ours: &[String]) -> ClusterPair {
        ClusterPair { sides: [Side::new(theirs), Side::new(ours)] }
    }

    /// Returns only the first member of each cluster, for state that members learn at different
    /// times.
    pub fn first(&self) -> ClusterPair {
        ClusterPair { sides: self.sides.each_ref().map(|side| Side::new(&side.addresses[..1])) }
    }

    /// Gives an id of each side the common name `name`.
    pub fn alias(&self, name: &str, ids: [String; 2]) {
        for (side, id) in self.sides.iter().zip(ids) {
            side.add_alias(&id, name);
        }
    }

    /// Runs a command against both. Returns their common result.
    pub fn same(&self, arguments: &str) -> NormalizedOutput {
        self.same_with(arguments, "")
    }

    pub fn same_with(&self, arguments: &str, input: &str) -> NormalizedOutput {
        let [theirs, ours] = self.each(|side| side.normalize(&side.run(arguments, input)));
        assert_eq!(ours, theirs, "kvraft (left) and etcd differ on {arguments:?}");
        ours
    }

    /// Runs a command like [`ClusterPair::same`], and gives the common name `name` to the text that
    /// `pattern`'s group matches in each output.
    pub fn same_and_alias(&self, name: &str, pattern: &str, arguments: &str) -> NormalizedOutput {
        let pattern = Regex::new(pattern).unwrap();
        let outputs = self.each(|side| side.run(arguments, ""));
        let ids = outputs.each_ref().map(|output| {
            let found = pattern.captures(&output.out);
            let found = found.unwrap_or_else(|| panic!("{arguments:?}: {output:?}"));
            found[1].to_owned()
        });
        self.alias(name, ids);
        let [theirs, ours] = [0, 1].map(|side: usize| self.sides[side].normalize(&outputs[side]));
        assert_eq!(ours, theirs, "kvraft (left) and etcd differ on {arguments:?}");
        ours
    }

    /// Runs a command like [`ClusterPair::same`], but compares the lines in sorted order, each
    /// converted by `words`.
    pub fn same_after(&self, arguments: &str, words: impl Fn(&str) -> String) -> Vec<String> {
        let outputs = self.each(|side| side.run(arguments, ""));
        let [theirs, ours] = [0, 1].map(|number: usize| {
            let normalized = self.sides[number].normalize(&outputs[number]);
            assert_eq!(normalized.code, 0, "{arguments:?}: {:?}", outputs[number]);
            let printed = normalized.out.iter().chain(&normalized.err);
            let mut lines: Vec<String> = printed.map(|line| words(line)).collect();
            lines.sort();
            lines
        });
        assert_eq!(ours, theirs, "kvraft (left) and etcd differ on {arguments:?}");
        ours
    }

    /// Runs a command against each side until it succeeds. Gives the common name `name` to the text
    /// that `pattern`'s group matches.
    pub fn until_done(&self, arguments: &str, name: &str, pattern: &str) {
        let pattern = Regex::new(pattern).unwrap();
        let ids = self.each(|side| {
            wait_for(|| {
                let output = side.run(arguments, "");
                let found = pattern.captures(&output.out).map(|found| found[1].to_owned());
                found.ok_or_else(|| format!("{arguments:?}: {output:?}"))
            })
        });
        self.alias(name, ids);
    }

    /// Returns the id of a follower on each side.
    pub fn followers(&self) -> [String; 2] {
        self.each(|side| {
            let output = side.run("endpoint status", "");
            let mut follows = output.out.lines().map(|line| line.split(", ").collect::<Vec<_>>());
            follows.find(|parts| parts[4] == "false").unwrap()[1].to_owned()
        })
    }

    /// Adds the common names of `other`.
    pub fn with_names_of(self, other: &ClusterPair) -> ClusterPair {
        for (own, side) in self.sides.iter().zip(&other.sides) {
            own.aliases.lock().unwrap().extend(side.aliases.lock().unwrap().iter().cloned());
        }
        self
    }

    /// Runs a function for each side, both at the same time.
    fn each<T: Send>(&self, run: impl Fn(&Side) -> T + Sync) -> [T; 2] {
        let [theirs, ours] = &self.sides;
        std::thread::scope(|scope| {
            let first = scope.spawn(|| run(theirs));
            let second = run(ours);
            [first.join().unwrap(), second]
        })
    }

    /// Runs a command against each side until `seen` accepts its result.
    pub fn until(
        &self,
        what: &str,
        seen: impl Fn(&NormalizedOutput) -> bool + Sync,
        arguments: &str,
    ) {
        self.each(|side| wait_until(what, || seen(&side.normalize(&side.run(arguments, "")))));
    }

    /// Puts `key` on both sides, equally often, until the watch reports it on both. The watch has
    /// then started, and its lines so far have been read.
    pub fn until_seen(&self, watch: &RunningPair<'_>, key: &str) {
        let mut number = 0;
        let value = wait_for(|| {
            number += 1;
            let value = format!("seen-{number}");
            self.same(&format!("put {key} {value}"));
            wait_at_most(Duration::from_millis(200), || {
                let is_seen = watch.children.iter().all(|child| child.output().contains(&value));
                is_seen.then(|| value.clone()).ok_or("the watch sees nothing")
            })
        });
        for child in &watch.children {
            while child.line() != value {}
        }
    }

    /// Starts a long-running command against both.
    pub fn follow(&self, arguments: &str) -> RunningPair<'_> {
        let children = self.sides.each_ref().map(|side| Background::start(side.command(arguments)));
        RunningPair { both: self, children, what: arguments.to_owned() }
    }
}

impl Side {
    fn new(addresses: &[String]) -> Side {
        let side = Side { addresses: addresses.to_vec(), aliases: Mutex::default() };
        for (number, address) in addresses.iter().enumerate() {
            side.add_alias(address, &format!("<address {number}>"));
        }
        side
    }

    fn add_alias(&self, id: &str, name: &str) {
        self.aliases.lock().unwrap().push((id.to_owned(), name.to_owned()));
    }

    /// Builds a command, with common names replaced by this side's ids.
    fn command(&self, arguments: &str) -> Command {
        let mut command = etcdctl(&self.addresses.join(","));
        for mut argument in arguments.words() {
            for (id, name) in self.aliases.lock().unwrap().iter() {
                argument = argument.replace(name, id);
            }
            command.arg(argument);
        }
        command
    }

    fn run(&self, arguments: &str, input: &str) -> CommandOutput {
        run_with_input(self.command(arguments), input)
    }

    fn normalize(&self, output: &CommandOutput) -> NormalizedOutput {
        let lines = |text: &str| {
            // Lines of etcdctl's own log contain times.
            let lines = text.lines().filter(|line| !line.starts_with("{\"level\":"));
            lines.map(|line| self.normalize_line(line)).collect()
        };
        NormalizedOutput { code: output.code, out: lines(&output.out), err: lines(&output.err) }
    }

    /// Replaces the parts of a line that always differ.
    fn normalize_line(&self, line: &str) -> String {
        let mut line = line.to_owned();
        for (id, name) in self.aliases.lock().unwrap().iter() {
            // A kvraft member's id is a single digit, which may mean anything in a line.
            if id.len() > 4 {
                line = line.replace(id.as_str(), name);
            }
        }
        static VOLATILE: LazyLock<[(Regex, &str); 5]> = LazyLock::new(|| {
            [
                (r"took = [0-9.]+[a-zµ]+", "took = <time>"),
                (r"remaining\([0-9]+s\)", "remaining(<time>)"),
                (r"\b[0-9.]+ [kM]?B\b", "<size>"),
                (r#""(cluster_id|member_id|raft_term|lease)":[0-9]+"#, r#""$1":<number>"#),
                (r#""(ClusterID|MemberID|RaftTerm)" : [0-9]+"#, r#""$1" : <number>"#),
            ]
            .map(|(pattern, name)| (Regex::new(pattern).unwrap(), name))
        });
        for (pattern, name) in &*VOLATILE {
            line = pattern.replace_all(&line, *name).into_owned();
        }
        // The keys of a lease come in any order.
        static KEYS: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"keys\(\[(.*)\]\)").unwrap());
        let sorted = |found: &regex::Captures<'_>| {
            let mut keys: Vec<_> = found[1].split(' ').collect();
            keys.sort_unstable();
            format!("keys([{}])", keys.join(" "))
        };
        KEYS.replace(&line, sorted).into_owned()
    }
}

/// Long-running command on both sides.
pub struct RunningPair<'a> {
    both: &'a ClusterPair,
    children: [Background; 2],
    what: String,
}

impl RunningPair<'_> {
    /// Returns the next `count` lines, which must be the same.
    pub fn lines(&self, count: usize) -> Vec<String> {
        let [theirs, ours] = [0, 1].map(|number: usize| {
            let (side, child) = (&self.both.sides[number], &self.children[number]);
            (0..count).map(|_| side.normalize_line(&child.line())).collect::<Vec<_>>()
        });
        assert_eq!(ours, theirs, "kvraft (left) and etcd differ on {}", self.what);
        ours
    }

    /// Returns the next line of each side; they may differ.
    pub fn line_of_each(&self) -> [String; 2] {
        self.children.each_ref().map(|child| child.line())
    }

    /// Interrupts the command as Ctrl-C does. Both sides must exit with the same code.
    pub fn interrupt(self) -> i32 {
        let [theirs, ours] = self.children.map(|child| child.interrupt().code);
        assert_eq!(ours, theirs, "kvraft (left) and etcd end {} differently", self.what);
        ours
    }

    /// Waits until the command exits. Both sides must have the same result.
    pub fn end(self) -> NormalizedOutput {
        let ends = self.children.map(Background::wait_for_exit);
        let [theirs, ours] = [0, 1].map(|side| self.both.sides[side].normalize(&ends[side]));
        assert_eq!(ours, theirs, "kvraft (left) and etcd end {} differently", self.what);
        ours
    }
}
