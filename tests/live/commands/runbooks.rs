//! Every step of a runbook has a form that works on a standalone cluster.
//!
//! A paragraph marked **Standalone** replaces the commands above it in its step. These tests give
//! the remaining commands to a real node, and fail if kvctl refuses one. `tests/hosts` follows the
//! same reading of the pages on hosts with systemd, and checks that the commands succeed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::LazyLock;

use regex::Regex;

use crate::support::runbook::DIRECTORY;
use crate::support::{Kind, TestCluster};

const MARK: &str = "**Standalone.**";

/// Beginning of the paragraph that exempts a whole page.
const EXEMPTION: &str = "**Standalone.** This page does not apply";

/// Commands that need no cluster.
const FILE_COMMANDS: [&str; 4] = ["check", "sim", "snapshot inspect", "snapshot convert"];

/// Commands that are accepted with endpoints, but show nothing of use there.
const USELESS: [&str; 3] = ["cluster events", ".nodes[].http", "supervisor_pid"];

/// Paragraph or block of commands.
struct Passage {
    page: String,
    text: String,
    /// True if an operator of a standalone cluster follows it.
    applies: bool,
}

impl Passage {
    fn is_block(&self) -> bool {
        self.text.starts_with("    ")
    }

    /// Returns the lines of a block, or the code within a paragraph.
    fn code(&self) -> Vec<String> {
        if self.is_block() {
            return self.text.replace("\\\n", " ").lines().map(str::to_owned).collect();
        }
        self.text.replace('\n', " ").split('`').skip(1).step_by(2).map(str::to_owned).collect()
    }
}

fn passages() -> Vec<Passage> {
    let mut all = Vec::new();
    for entry in fs::read_dir(DIRECTORY).unwrap() {
        let path = entry.unwrap().path();
        let page = path.file_name().unwrap().to_string_lossy();
        all.extend(passages_of(&page, &fs::read_to_string(&path).unwrap()));
    }
    all
}

fn passages_of(page: &str, text: &str) -> Vec<Passage> {
    let is_exempt = text.contains(EXEMPTION);
    let mut passages: Vec<Passage> = Vec::new();
    let mut replaceable = 0;
    let mut is_in_step = false;
    for text in text.split("\n\n") {
        if text.starts_with(MARK) {
            passages[replaceable..].iter_mut().for_each(|passage| passage.applies = false);
        }
        is_in_step |= text.starts_with("## ");
        // Before the first step, prose describes and does not instruct.
        let applies = !is_exempt && (is_in_step || text.starts_with("    "));
        let follows_mark = passages.last().is_some_and(|last| last.text.starts_with(MARK));
        passages.push(Passage { page: page.to_owned(), text: text.to_owned(), applies });
        if text.starts_with('#') || text.starts_with(MARK) || follows_mark {
            replaceable = passages.len();
        }
    }
    passages
}

/// Returns the arguments of each call of kvctl in a line of shell code.
fn calls(line: &str) -> Vec<Vec<String>> {
    static CALL: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"(?:^|[ (])kvctl ([^|;<>)#&]*)").unwrap());
    static WORD: LazyLock<Regex> = LazyLock::new(|| Regex::new(r#""[^"]*"|'[^']*'|\S+"#).unwrap());
    let line = line.replace("$n", "1").replace("$h", "h1");
    let split = |text: &str| {
        WORD.find_iter(text).map(|it| it.as_str().trim_matches(['"', '\'']).to_owned()).collect()
    };
    CALL.captures_iter(&line).map(|found| split(&found[1])).collect()
}

/// Runs a command on this cluster instead of the example's. Returns the refusal, if any.
fn refusal(cluster: &TestCluster, call: &[String]) -> Option<String> {
    let host = cluster.hosts[0].name.as_str();
    let mut arguments = Vec::new();
    let mut words = call.iter().map(String::as_str);
    while let Some(word) = words.next() {
        let replacement: &[&str] = match word {
            "--endpoints" => &[],
            "--ssh" => &["--exec", "false kvnode control"],
            "--duration" => &["--duration", "100ms"],
            _ => {
                arguments.push(if matches!(word, "h1" | "h2" | "h3") { host } else { word });
                continue;
            }
        };
        arguments.extend(replacement);
        words.next();
    }
    let operator = cluster.at(1).in_directory(cluster.path());
    let ended = operator.with_variable("KVRAFT_PASSWORD", "none").run(&arguments);
    let has_shell = arguments.contains(&"--exec");
    let is_refused =
        ended.err.contains("help docs deploy") || (!has_shell && ended.err.contains("--ssh"));
    (ended.code != 0 && is_refused).then_some(ended.err)
}

/// Returns the commands that apply to a standalone cluster but do not work there.
fn mistakes(cluster: &TestCluster, passages: &[Passage]) -> Vec<String> {
    let mut mistakes = Vec::new();
    let mut pages_by_call = BTreeMap::new();
    for passage in passages.iter().filter(|passage| passage.applies) {
        for line in passage.code() {
            if USELESS.iter().any(|text| line.contains(text)) {
                mistakes.push(format!("{}: {} shows nothing", passage.page, line.trim()));
            }
            pages_by_call.extend(calls(&line).into_iter().map(|call| (call, &passage.page)));
        }
    }
    for (call, page) in pages_by_call {
        let line = call.join(" ");
        let uses_files = FILE_COMMANDS.iter().any(|command| line.starts_with(command))
            || call.iter().any(|word| word == "--data" || word == "--dir");
        if !uses_files && let Some(refusal) = refusal(cluster, &call) {
            mistakes.push(format!("{page}: kvctl {line}\n{refusal}"));
        }
    }
    mistakes
}

#[test]
fn every_step_has_a_form_that_standalone_nodes_accept() {
    // No command of the runbooks can harm a cluster of one node.
    let cluster = TestCluster::start(Kind::Standalone, 1);
    let mistakes = mistakes(&cluster, &passages());
    assert!(mistakes.is_empty(), "add a paragraph `{MARK}` to:\n{}", mistakes.join("\n"));
}

#[test]
fn a_step_without_a_standalone_form_is_found() {
    let cluster = TestCluster::start(Kind::Standalone, 1);
    let count = |text: &str| mistakes(&cluster, &passages_of("page", text)).len();
    for command in [
        "cluster down",
        "cluster logs",
        "cluster events",
        "chaos heal",
        "node stop 1",
        "member add",
    ] {
        assert_eq!(count(&format!("## 1.\n\n    kvctl {command}")), 1, "{command}");
    }
    assert_eq!(count("## 1.\n\nRun `kvctl log verify 1`."), 1);
    assert_eq!(count(&format!("## 1.\n\n    kvctl cluster up\n\n{MARK} Start the unit.")), 0);
    assert_eq!(count(&format!("## 1.\n\n    kvctl cluster up\n\n## 2.\n\n{MARK} Wait.")), 1);
    assert_eq!(count(&format!("## 1.\n\n{MARK}\n\n    kvctl cluster up\n\n{MARK} Wait.")), 1);
}

#[test]
fn every_command_on_a_host_has_a_form_for_kubernetes() {
    let table = fs::read_to_string(format!("{DIRECTORY}/standalone.md")).unwrap();
    let on_host = Regex::new(r"ssh (?:h\d|\$h) '?(systemctl [\w-]+|[\w-]+)").unwrap();
    let mut programs = BTreeSet::new();
    // The procedures of that page have their own forms.
    for passage in passages().iter().filter(|passage| passage.page != "standalone.md") {
        programs.extend(on_host.captures_iter(&passage.text).map(|found| found[1].to_owned()));
    }
    assert!(programs.len() > 10, "{programs:?}");
    programs.retain(|program| !table.contains(&format!("`ssh h3 {program}")));
    assert!(programs.is_empty(), "standalone.md does not translate {programs:?}");
}

/// Commands that a Byzantine cluster refuses, each with arguments that Raft would accept.
const REFUSED_IF_BYZANTINE: [(&str, &str); 8] = [
    ("leader transfer", "2"),
    ("member add", ""),
    ("member remove", "2"),
    ("snapshot now", ""),
    ("snapshot save", "backup.snap"),
    ("defrag", ""),
    ("user passwd", "root"),
    ("cluster recover", "--from 1 --yes"),
];

#[test]
fn a_runbook_says_what_a_byzantine_cluster_does_instead() {
    let page = fs::read_to_string(format!("{DIRECTORY}/byzantine-cluster.md")).unwrap();
    let cluster = TestCluster::start(Kind::Byzantine, 4);
    let operator = cluster.in_directory(cluster.path());
    for (name, arguments) in REFUSED_IF_BYZANTINE {
        if name == "cluster recover" {
            cluster.ok("cluster down");
        }
        let ended = operator.run_with(format!("{name} {arguments}").trim(), b"password\n");
        assert!(ended.code != 0 && ended.err.contains("Byzantine"), "{name}: {}", ended.err);
        assert!(page.contains(&format!("`{name}`")), "the runbook omits {name}");
    }
}

#[test]
fn every_runbook_begins_with_a_command() {
    for entry in fs::read_dir(DIRECTORY).unwrap() {
        let path = entry.unwrap().path();
        let text = fs::read_to_string(&path).unwrap();
        let first = text.lines().find(|line| !line.is_empty() && !line.starts_with('#'));
        assert!(first.unwrap().starts_with("    "), "{path:?}");
    }
}
