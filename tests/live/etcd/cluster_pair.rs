//! Runs etcdctl against both clusters. Its output must be the same, apart from sizes and names.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, Command, Output, Stdio};
use std::sync::{LazyLock, Mutex, mpsc};
use std::time::Duration;

use regex::Regex;

use crate::etcd::reference::etcdctl;
use crate::support::wait::{TIMEOUT, wait_for, wait_until};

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
    pub code: Option<i32>,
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
    pub fn same(&self, arguments: &[&str]) -> NormalizedOutput {
        self.same_with(arguments, "")
    }

    pub fn same_with(&self, arguments: &[&str], input: &str) -> NormalizedOutput {
        let [theirs, ours] = self.each(|side| side.normalize(&side.run(arguments, input)));
        assert_eq!(ours, theirs, "kvraft (left) and etcd differ on {arguments:?}");
        ours
    }

    /// Runs a command like [`ClusterPair::same`], and gives the common name `name` to the text that
    /// `pattern`'s group matches in each output.
    pub fn same_and_alias(
        &self,
        name: &str,
        pattern: &str,
        arguments: &[&str],
    ) -> NormalizedOutput {
        let pattern = Regex::new(pattern).unwrap();
        let outputs = self.each(|side| side.run(arguments, ""));
        let ids = outputs.each_ref().map(|output| {
            let text = String::from_utf8_lossy(&output.stdout).into_owned();
            let found = pattern.captures(&text);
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
    pub fn same_after(&self, arguments: &[&str], words: impl Fn(&str) -> String) -> Vec<String> {
        let outputs = self.each(|side| side.run(arguments, ""));
        let [theirs, ours] = [0, 1].map(|number: usize| {
            let normalized = self.sides[number].normalize(&outputs[number]);
            assert_eq!(normalized.code, Some(0), "{arguments:?}: {:?}", outputs[number]);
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
    pub fn until_done(&self, arguments: &[&str], name: &str, pattern: &str) {
        let pattern = Regex::new(pattern).unwrap();
        let ids = self.each(|side| {
            wait_for(|| {
                let output = side.run(arguments, "");
                let text = String::from_utf8_lossy(&output.stdout);
                let found = pattern.captures(&text).map(|found| found[1].to_owned());
                found.ok_or_else(|| format!("{arguments:?}: {output:?}"))
            })
        });
        self.alias(name, ids);
    }

    /// Returns the id of a follower on each side.
    pub fn followers(&self) -> [String; 2] {
        self.each(|side| {
            let output = side.run("endpoint status", "");
            let text = String::from_utf8_lossy(&output.stdout).into_owned();
            let mut follows = text.lines().map(|line| line.split(", ").collect::<Vec<_>>());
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
        arguments: &[&str],
    ) {
        self.each(|side| wait_until(what, || seen(&side.normalize(&side.run(arguments, "")))));
    }

    /// Puts `key` on both sides, equally often, until the watch reports it on both. The watch has
    /// then started, and its lines so far have been read.
    pub fn until_seen(&self, watch: &RunningPair<'_>, key: &str) {
        let mut number = 0;
        wait_until(&format!("{} sees nothing", watch.what), || {
            number += 1;
            let value = format!("seen {number}");
            self.same(&["put", key, &value]);
            let seen = watch.children.each_ref().map(|follower| {
                let brief = Duration::from_millis(200);
                let mut lines = std::iter::from_fn(|| follower.lines.recv_timeout(brief).ok());
                lines.any(|line| line == value)
            });
            seen == [true, true]
        });
    }

    /// Starts a long-running command against both.
    pub fn follow(&self, arguments: &[&str]) -> RunningPair<'_> {
        let children = self.sides.each_ref().map(|side| RunningCommand::start(side, arguments));
        RunningPair { both: self, children, what: arguments.join(" ") }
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
    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = etcdctl(&self.addresses.join(","));
        for argument in arguments {
            let mut argument = (*argument).to_owned();
            for (id, name) in self.aliases.lock().unwrap().iter() {
                argument = argument.replace(name, id);
            }
            command.arg(argument);
        }
        command
    }

    fn run(&self, arguments: &[&str], input: &str) -> Output {
        let mut command = self.command(arguments);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut stdin = child.stdin.take().unwrap();
        let input = input.to_owned();
        // A program that does not read its input does not matter.
        let feed = std::thread::spawn(move || drop(stdin.write_all(input.as_bytes())));
        let output = child.wait_with_output().unwrap();
        feed.join().unwrap();
        output
    }

    fn normalize(&self, output: &Output) -> NormalizedOutput {
        let lines = |bytes: &[u8]| {
            let text = String::from_utf8_lossy(bytes);
            // Lines of etcdctl's own log contain times.
            let lines = text.lines().filter(|line| !line.starts_with("{\"level\":"));
            lines.map(|line| self.normalize_line(line)).collect()
        };
        NormalizedOutput {
            code: output.status.code(),
            out: lines(&output.stdout),
            err: lines(&output.stderr),
        }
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
    children: [RunningCommand; 2],
    what: String,
}

/// Process, and the lines that it prints.
struct RunningCommand {
    child: Child,
    lines: mpsc::Receiver<String>,
}

impl RunningCommand {
    fn start(side: &Side, arguments: &[&str]) -> RunningCommand {
        let mut command = side.command(arguments);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let (sender, lines) = mpsc::channel();
        let out = BufReader::new(child.stdout.take().unwrap());
        std::thread::spawn(move || {
            for line in out.lines() {
                let Ok(line) = line else { break };
                if sender.send(line).is_err() {
                    break;
                }
            }
        });
        RunningCommand { child, lines }
    }

    fn line(&self, what: &str) -> String {
        self.lines.recv_timeout(TIMEOUT).unwrap_or_else(|_| panic!("{what} printed no more"))
    }
}

impl RunningPair<'_> {
    /// Returns the next `count` lines, which must be the same.
    pub fn lines(&self, count: usize) -> Vec<String> {
        let [theirs, ours] = [0, 1].map(|number: usize| {
            let (side, child) = (&self.both.sides[number], &self.children[number]);
            (0..count).map(|_| side.normalize_line(&child.line(&self.what))).collect::<Vec<_>>()
        });
        assert_eq!(ours, theirs, "kvraft (left) and etcd differ on {}", self.what);
        ours
    }

    /// Returns the next line of each side; they may differ.
    pub fn line_of_each(&self) -> [String; 2] {
        self.children.each_ref().map(|child| child.line(&self.what))
    }

    /// Interrupts the command as Ctrl-C does. Both sides must exit with the same code.
    pub fn interrupt(mut self) -> Option<i32> {
        let [theirs, ours] = self.children.each_mut().map(|follower| {
            let pid = nix::unistd::Pid::from_raw(follower.child.id() as i32);
            nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGINT).unwrap();
            follower.child.wait().unwrap().code()
        });
        assert_eq!(ours, theirs, "kvraft (left) and etcd end {} differently", self.what);
        ours
    }

    /// Waits until the command exits. Both sides must have the same result.
    pub fn end(mut self) -> (Option<i32>, Vec<String>) {
        let ends = [0, 1].map(|number: usize| {
            let follower = &mut self.children[number];
            let code = follower.child.wait().unwrap().code();
            let mut err = String::new();
            follower.child.stderr.take().unwrap().read_to_string(&mut err).unwrap();
            let rest = follower.lines.iter().collect::<Vec<_>>();
            let lines = rest.iter().map(String::as_str).chain(err.lines());
            let lines = lines.filter(|line| !line.starts_with("{\"level\":"));
            (
                code,
                lines.map(|line| self.both.sides[number].normalize_line(line)).collect::<Vec<_>>(),
            )
        });
        let [theirs, ours] = ends;
        assert_eq!(ours, theirs, "kvraft (left) and etcd end {} differently", self.what);
        ours
    }
}

impl Drop for RunningCommand {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
