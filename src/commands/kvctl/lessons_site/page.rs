//! Static files of the page, embedded in this program.

use kvraft_learn::CHAPTERS;
use kvraft_supervisor::console::chapter;
use kvraft_supervisor::console::site::{self, File, HTML, SCRIPT, STYLE};

pub const INDEX: &str = include_str!("page/index.html");

const MODULES: &[(&str, &str)] = &include!(concat!(env!("OUT_DIR"), "/modules.rs"));

const MODULES_OF_THE_CONSOLE: [&str; 4] = ["dom.js", "net.js", "ring_shapes.js", "theme.js"];

/// Returns the names of all script modules that the page needs.
pub fn modules() -> impl Iterator<Item = &'static str> {
    MODULES.iter().map(|(name, _)| *name).chain(MODULES_OF_THE_CONSOLE)
}

/// Returns the file of this name. The console's files are in the same directory.
pub fn file(name: &str) -> Option<File> {
    if let Some(name) = name.strip_prefix("chapters/") {
        return Some((HTML, chapter::page(CHAPTERS, name)?.into()));
    }
    match (name, MODULES.iter().find(|(known, _)| *known == name)) {
        ("", _) => Some((HTML, INDEX.into())),
        ("learn.css", _) => Some((STYLE, include_str!("page/learn.css").into())),
        (_, Some(&(_, text))) => Some((SCRIPT, text.into())),
        (_, None) => site::file(&format!("/{name}")),
    }
}
