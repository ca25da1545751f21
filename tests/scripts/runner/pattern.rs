//! Compares an output with the lines that a transcript shows.

use std::collections::BTreeMap;

pub type Variables = BTreeMap<String, String>;

/// Matches any text, or any lines if it stands alone.
const ANYTHING: &str = "…";

/// Matches a number, which may have separators or a fraction.
const NUMBER: &str = "[n]";

pub fn matches(shown: &[String], output: &str, variables: &Variables) -> bool {
    let shown = Vec::from_iter(shown.iter().map(|line| normalize(&expand(line, variables))));
    let output = Vec::from_iter(output.lines().map(normalize).filter(|line| !line.is_empty()));
    lines_match(&shown, &output)
}

/// Replaces each `${name}` whose variable is set.
fn expand(line: &str, variables: &Variables) -> String {
    let replace =
        |line: String, (name, value): (_, &String)| line.replace(&format!("${{{name}}}"), value);
    variables.iter().fold(line.to_owned(), replace)
}

/// The widths of a table's columns vary with its contents.
fn normalize(line: &str) -> String {
    Vec::from_iter(line.split(' ').filter(|word| !word.is_empty())).join(" ")
}

fn lines_match(shown: &[String], output: &[String]) -> bool {
    match (shown, output) {
        ([], _) => output.is_empty(),
        ([first, rest @ ..], _) if first == ANYTHING => {
            (0..=output.len()).any(|skipped| lines_match(rest, &output[skipped..]))
        }
        ([first, rest @ ..], [line, later @ ..]) => {
            line_matches(first, line) && lines_match(rest, later)
        }
        (_, []) => false,
    }
}

fn line_matches(shown: &str, line: &str) -> bool {
    if let Some(rest) = shown.strip_prefix(ANYTHING) {
        // Otherwise `…1 key` would match `21 keys`, and `term 1…` would match `term 12`.
        let ends = (0..=line.len()).filter(|end| !splits_number(line, *end));
        return ends.filter_map(|end| line.get(end..)).any(|later| line_matches(rest, later));
    }
    if let Some(rest) = shown.strip_prefix(NUMBER) {
        let is_part = |it: char| it.is_ascii_digit() || it == '.' || it == ',';
        let longest = line.find(|it| !is_part(it)).unwrap_or(line.len());
        let ends = (1..=longest).filter(|end| line.as_bytes()[end - 1].is_ascii_digit());
        let mut ends = ends.filter(|end| !splits_number(line, *end));
        return ends.any(|end| line_matches(rest, &line[end..]));
    }
    let Some(end) = [ANYTHING, NUMBER].iter().filter_map(|mark| shown.find(mark)).min() else {
        return shown == line;
    };
    line.starts_with(&shown[..end])
        && !splits_number(line, end)
        && line_matches(&shown[end..], &line[end..])
}

fn splits_number(line: &str, position: usize) -> bool {
    let is_digit = |at: usize| line.as_bytes().get(at).is_some_and(u8::is_ascii_digit);
    position > 0 && is_digit(position - 1) && is_digit(position)
}

/// Returns lines that show `output`, and keeps those of `shown` that still match one of its lines.
pub fn updated(shown: &[String], output: &str, variables: &Variables) -> Vec<String> {
    if matches(shown, output, variables) {
        return shown.to_vec();
    }
    let show = |line: &str| {
        let mut old = shown.chunks(1).filter(|it| it[0] != ANYTHING);
        let kept = old.find(|it| matches(it, line, variables));
        kept.map_or_else(|| line.trim_end().to_owned(), |it| it[0].clone())
    };
    output.lines().filter(|line| !line.trim().is_empty()).map(show).collect()
}
