//! A run as text for a terminal.

use std::collections::BTreeMap;

use kvraft_stepper::{Frame, NodeView, Run};
use textwrap::Options;

const COLUMNS: usize = 100;
const INDENT: &str = "      ";

/// Returns the notes and the steps, with the state of the nodes at the end of each note's steps.
pub fn transcript(run: &Run) -> String {
    let (mut text, mut nodes) = (format!("{}\n", run.title), BTreeMap::new());
    let mut term_name = "";
    for (number, frame) in run.frames.iter().enumerate() {
        if number == 0 || !frame.note.is_empty() {
            text += &(paragraphs(&frame.note) + "\n");
        }
        text += &step(number, frame);
        if let Some(cluster) = &frame.cluster {
            term_name = cluster.term_name;
            nodes.clear();
        }
        nodes.extend(frame.nodes.iter().map(|node| (node.id, node)));
        if run.frames.get(number + 1).is_none_or(|next| !next.note.is_empty()) {
            text.push('\n');
            text.extend(nodes.values().map(|it| node(it, term_name)));
        }
    }
    if let Some(comparison) = &run.comparison {
        text += "\nWith the rule on, the same moves differ from this step on:\n\n";
        text += &step(comparison.helps_at, &comparison.frames[comparison.helps_at]);
    }
    text + &paragraphs(&run.conclusion)
}

fn paragraphs(note: &[String]) -> String {
    note.iter().map(|paragraph| format!("\n{}\n", textwrap::fill(paragraph, COLUMNS))).collect()
}

fn step(number: usize, frame: &Frame) -> String {
    let sentences = frame.sentences.iter().map(|it| match it.chapter {
        Some(chapter) => format!("{} [{chapter}]", it.text),
        None => it.text.clone(),
    });
    let rule = frame.cluster.iter().flat_map(|it| it.rule_off).map(|it| format!("RULE OFF: {it}"));
    let violations = frame.violations.iter().map(|violation| format!("BROKEN: {violation}"));
    let body = sentences.chain(rule).chain(violations).collect::<Vec<_>>().join("\n");
    let label = format!("{number:4}  ");
    textwrap::fill(&body, Options::new(COLUMNS).initial_indent(&label).subsequent_indent(INDENT))
        + "\n"
}

fn node(node: &NodeView, term_name: &str) -> String {
    let NodeView { id, role, term, commit, discarded, .. } = node;
    let vote = node.vote.map_or("-".to_owned(), |id| id.to_string());
    let snapshot = (discarded.0 > 0).then(|| format!("(snapshot of {discarded})"));
    let terms = node.log.iter().map(|(term, _)| term.to_string());
    let log = snapshot.into_iter().chain(terms).collect::<Vec<_>>().join(" ");
    let values = String::from_iter(node.values.iter().map(|value| format!("  {value}")));
    let state = format!("{term_name} {term}  vote {vote}  commit {commit}  log [{log}]{values}");
    format!("{INDENT}node {id}  {role:13}  {state}\n")
}
