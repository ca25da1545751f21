//! Command that runs one test.
//!
//! A test's name may contain spaces, quotes or `$(…)`. So the template is split into words first,
//! the name is put into a word afterwards, and no shell sees it.

use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::str::FromStr;

use crate::suite::test_id::TestId;

/// Stands for the file with the results.
pub(crate) const RESULTS: &str = "{results}";

const NAME: &str = "{name}";
const CLASS: &str = "{class}";
const FILE: &str = "{file}";

/// Stands for a regular expression that matches only the name.
const PATTERN: &str = "{pattern}";

const SHELL_OPERATORS: [&str; 7] = ["|", "||", "&&", ";", "<", ">", "2>&1"];
const SHELLS: [&str; 4] = ["sh", "bash", "dash", "zsh"];

#[derive(Clone, Debug)]
pub struct Template {
    /// The template as the user has written it.
    pub text: String,
    pub(crate) words: Vec<OsString>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum TemplateError {
    #[error("a quote is not closed")]
    OpenQuote,
    #[error("the command must select its test with {NAME} or {PATTERN}")]
    NoName,
    #[error(
        "no shell may see a test's name; pass it as an argument, as in \
         sh -c 'run \"$1\" >\"$2\"' sh {NAME} {RESULTS}"
    )]
    NeedsShell,
}

impl FromStr for Template {
    type Err = TemplateError;

    fn from_str(text: &str) -> Result<Template, TemplateError> {
        let words = shlex::split(text).ok_or(TemplateError::OpenQuote)?;
        if !words.iter().any(|word| word.contains(NAME) || word.contains(PATTERN)) {
            return Err(TemplateError::NoName);
        }
        let has_operator = words.iter().any(|word| SHELL_OPERATORS.contains(&word.as_str()));
        if has_operator || words.windows(3).any(is_script_with_name) {
            return Err(TemplateError::NeedsShell);
        }
        Ok(Template { text: text.to_owned(), words: words.into_iter().map(Into::into).collect() })
    }
}

/// Returns true for words such as `sh`, `-c` and `run {name}`.
fn is_script_with_name(words: &[String]) -> bool {
    let [program, option, script] = words else { return false };
    SHELLS.iter().any(|shell| Path::new(program).ends_with(shell))
        && option.starts_with('-')
        && option.ends_with('c')
        && [NAME, CLASS, FILE, PATTERN].iter().any(|placeholder| script.contains(placeholder))
}

/// Replaces the placeholders in `words`. Those of a test stay if there is none.
pub(crate) fn fill(words: &[OsString], test: Option<&TestId>, results: &Path) -> Vec<OsString> {
    let mut values: Vec<(&str, OsString)> = vec![(RESULTS, results.into())];
    if let Some(test @ TestId { class, name, file }) = test {
        values.extend([
            (NAME, name.into()),
            (CLASS, class.into()),
            (FILE, file.into()),
            (PATTERN, test.pattern().into()),
        ]);
    }
    words.iter().map(|word| fill_word(word, &values)).collect()
}

/// Makes a single pass, because a name may itself contain a placeholder.
fn fill_word(word: &OsStr, values: &[(&str, OsString)]) -> OsString {
    let Some(mut rest) = word.to_str() else { return word.to_owned() };
    let mut filled = OsString::new();
    loop {
        let found = values.iter().filter_map(|entry| Some((rest.find(entry.0)?, entry)));
        let Some((at, (placeholder, value))) = found.min_by_key(|(at, _)| *at) else { break };
        filled.push(&rest[..at]);
        filled.push(value);
        rest = &rest[at + placeholder.len()..];
    }
    filled.push(rest);
    filled
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_name_stays_within_its_argument() {
        let template: Template =
            "run '{class} {name}' -e {pattern} --to={results}".parse().unwrap();
        let name = "a' $(b); {class}".to_owned();
        let test = TestId { class: "c".to_owned(), name, file: String::new() };
        assert_eq!(
            fill(&template.words, Some(&test), Path::new("r.xml")),
            ["run", "c a' $(b); {class}", "-e", r"^a' \$\(b\); \{class\}$", "--to=r.xml"]
        );
    }

    #[test]
    fn a_template_needs_the_name_and_keeps_it_from_shells() {
        for (text, error) in [
            ("run '{name}", TemplateError::OpenQuote),
            ("run {class}", TemplateError::NoName),
            ("run {name} > {results}", TemplateError::NeedsShell),
            ("env A=1 /bin/bash -ec 'run {name}'", TemplateError::NeedsShell),
        ] {
            assert_eq!(text.parse::<Template>().unwrap_err(), error, "{text}");
        }
        r#"sh -c 'run "$1" >"$2"' sh {name} {results}"#.parse::<Template>().unwrap();
    }
}
