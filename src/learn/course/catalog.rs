//! The lessons, the challenges and the core's test scripts, embedded in the program.

use crate::stepper::Script;
use serde::Serialize;

struct BuiltIn {
    kind: &'static str,
    name: &'static str,
    text: &'static str,
}

const BUILT_IN: &[BuiltIn] = &include!(concat!(env!("OUT_DIR"), "/built_in.rs"));

#[derive(Serialize)]
pub struct Item {
    pub name: &'static str,
    /// `lesson`, `challenge` or `script`.
    pub kind: &'static str,
    pub title: &'static str,
    pub question: String,
}

/// Lists everything, in the order of the course.
pub fn items() -> Vec<Item> {
    let item = |&BuiltIn { kind, name, text }| {
        let script = Script::parse(text);
        Item { name, kind, title: script.title.unwrap_or(name), question: script.question().into() }
    };
    BUILT_IN.iter().map(item).collect()
}

/// Returns the script of this name.
pub fn text(name: &str) -> Option<&'static str> {
    BUILT_IN.iter().find(|it| it.name == name).map(|it| it.text)
}
