//! A run as text for a terminal.

use std::collections::{BTreeMap, BTreeSet};

use kvraft_learn::stepper::{Frame, NodeView, Part, Run, Sentence};
use textwrap::Options;

const COLUMNS: usize = 100;
const INDENT: &str = "      ";

/// Returns the notes and the steps, with the state of the nodes at the end of each note's steps.
pub fn transcript(run: &Run) -> String {
    let (mut text, mut nodes) = (format!("{}\n", run.title), BTreeMap::new());
    let mut term_name = "";
    let mut hidden = &BTreeSet::new();
    for (number, frame) in run.frames.iter().enumerate() {
        if number == 0 || !frame.note.is_empty() {
            text += &(paragraphs(&frame.note) + "\n");
        }
        hidden = frame.hidden.as_ref().unwrap_or(hidden);
        text += &step(number, frame, hidden);
        if let Some(cluster) = &frame.cluster {
            term_name = cluster.term_name;
            nodes.clear();
        }
        nodes.extend(frame.nodes.iter().map(|node| (node.id, node)));
        if run.frames.get(number + 1).is_none_or(|next| !next.note.is_empty()) {
            // A step whose reasons are hidden may have printed nothing.
            if !text.ends_with("\n\n") {
                text.push('\n');
            }
            text.extend(nodes.values().map(|it| node(it, term_name, hidden)));
        }
    }
    if let Some(comparison) = &run.comparison {
        text += "\nWith the rule on, the same moves differ from this step on:\n\n";
        text += &step(comparison.helps_at, &comparison.frames[comparison.helps_at], hidden);
    }
    text + &paragraphs(&run.conclusion)
}

fn paragraphs(note: &[String]) -> String {
    note.iter().map(|paragraph| format!("\n{}\n", textwrap::fill(paragraph, COLUMNS))).collect()
}

fn step(number: usize, frame: &Frame, hidden: &BTreeSet<Part>) -> String {
    let is_shown = |it: &&Sentence| it.chapter.is_none() || !hidden.contains(&Part::Reasons);
    let sentences = frame.sentences.iter().filter(is_shown).map(|it| match it.chapter {
        Some(chapter) => format!("{} [{chapter}]", it.text),
        None => it.text.clone(),
    });
    let rule = frame.cluster.iter().flat_map(|it| it.rule_off).map(|it| format!("RULE OFF: {it}"));
    let violations = frame.violations.iter().map(|violation| format!("BROKEN: {violation}"));
    let body = sentences.chain(rule).chain(violations).collect::<Vec<_>>().join("\n");
    if body.is_empty() {
        return String::new();
    }
    let label = format!("{number:4}  ");
    textwrap::fill(&body, Options::new(COLUMNS).initial_indent(&label).subsequent_indent(INDENT))
        + "\n"
}

fn node(node: &NodeView, term_name: &str, hidden: &BTreeSet<Part>) -> String {
    let NodeView { id, role, term, commit, .. } = node;
    let vote = node.vote.map_or("-".to_owned(), |id| id.to_string());
    let shows = |part| !hidden.contains(&part);
    let facts = [
        (shows(Part::Roles) || role == "down", format!("{role:13}")),
        (shows(Part::Terms), format!("{term_name} {term}")),
        (shows(Part::Votes), format!("vote {vote}")),
        (shows(Part::Commits) && shows(Part::Indexes), format!("commit {commit}")),
        (shows(Part::Logs), format!("log [{}]", log(node, hidden))),
    ];
    let facts = facts.into_iter().filter_map(|(is_shown, fact)| is_shown.then_some(fact));
    let state = Vec::from_iter(facts.chain(node.values.iter().cloned())).join("  ");
    format!("{INDENT}node {id}  {state}").trim_end().to_owned() + "\n"
}

/// Lists the term of each entry, or its content until the lesson has revealed indexes and terms.
fn log(node: &NodeView, hidden: &BTreeSet<Part>) -> String {
    let discarded = node.discarded;
    let snapshot = (discarded.0 > 0).then(|| format!("(snapshot of {discarded})"));
    let shows_terms = !hidden.contains(&Part::Terms) && !hidden.contains(&Part::Indexes);
    let entries = node.log.iter().zip(1..).filter(|(_, place)| {
        !hidden.contains(&Part::NoOps) || !node.without_write.contains(&(discarded + *place))
    });
    let entries = entries
        .map(|((term, content), _)| if shows_terms { term.to_string() } else { content.clone() });
    Vec::from_iter(snapshot.into_iter().chain(entries)).join(" ")
}
