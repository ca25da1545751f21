//! The chapters of the consensus cores as web pages: the prose of a source file, then its code.

use std::sync::OnceLock;

use pulldown_cmark::{BrokenLink, CodeBlockKind, Event, Options, Parser, Tag, TagEnd, html};

static CHAPTERS: OnceLock<&[(&str, &str)]> = OnceLock::new();

/// Sets the name and the source of each chapter of the console. `kvsupd` does this at its start, so
/// that an edit of a core does not rebuild this crate and all that depend on it.
pub fn init(chapters: &'static [(&'static str, &'static str)]) {
    CHAPTERS.get_or_init(|| chapters);
}

pub(super) fn page_of_console(name: &str) -> Option<String> {
    page(CHAPTERS.get()?, name)
}

/// Returns the page of one of the `chapters`, which are names and sources.
pub fn page(chapters: &[(&str, &str)], name: &str) -> Option<String> {
    let (_, source) = chapters.iter().find(|(known, _)| *known == name)?;
    // A note for maintainers may precede the prose.
    let (comment, code) = source[source.find("//! ")?..].split_once("\n\n")?;
    let lines: Vec<_> =
        comment.lines().map(|line| line.get("//! ".len()..).unwrap_or("")).collect();
    // The first line is the title, so the chapter's own headings move down by one level.
    let prose = format!("# {}", lines.join("\n").replace("\n# ", "\n## "));
    // Links lead to Rust items, which have no page here. Only their text remains.
    let resolve = |_: BrokenLink| Some(("".into(), "".into()));
    let prose =
        Parser::new_with_broken_link_callback(&prose, Options::ENABLE_TABLES, Some(resolve))
            .filter(|it| !matches!(it, Event::Start(Tag::Link { .. }) | Event::End(TagEnd::Link)));
    let code = [
        Event::Html("<h2>Code</h2>".into()),
        Event::Start(Tag::CodeBlock(CodeBlockKind::Indented)),
        Event::Text(code.split("#[cfg(test)]").next()?.into()),
        Event::End(TagEnd::CodeBlock),
    ];
    let mut article = String::new();
    html::push_html(&mut article, prose.chain(code));
    Some(include_str!("page/chapter.html").replace("{name}", name).replace("{article}", &article))
}
