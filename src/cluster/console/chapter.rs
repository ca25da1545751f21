//! The chapters of the consensus cores as web pages: the prose of a source file, then its code.

use pulldown_cmark::{BrokenLink, CodeBlockKind, Event, Options, Parser, Tag, TagEnd, html};

macro_rules! chapters {
    ($($name:literal)*) => { &[$(($name, include_str!(concat!("chapters/", $name))),)*] };
}

const CHAPTERS: &[(&str, &str)] = chapters! {
    "state" "election" "replication" "progress" "safety" "commit_index" "membership" "snapshot"
    "read_index" "transfer" "timeouts" "handover" "durability" "apply" "validation"
    "vote" "proposal" "notarization" "nullification" "finalization" "certificates" "restart"
    "requests" "reads" "catch_up" "evidence"
};

pub fn names() -> impl Iterator<Item = &'static str> {
    CHAPTERS.iter().map(|(name, _)| *name)
}

/// Returns the page of a chapter.
pub fn page(name: &str) -> Option<String> {
    let (_, source) = CHAPTERS.iter().find(|(known, _)| *known == name)?;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chapter_has_its_prose_and_its_code() {
        for name in names() {
            let page = page(name).unwrap();
            assert!(!page.contains("//!"), "the prose of {name} is shown as code");
        }
        let page = page("state").unwrap();
        for part in ["<h1>Raft basics", "<h2>Rule</h2>", "<table>", "Option&lt;NodeId&gt;"] {
            assert!(page.contains(part), "{part}");
        }
        assert!(!page.contains("<a ") && !page.contains("[<code>"));
    }
}
