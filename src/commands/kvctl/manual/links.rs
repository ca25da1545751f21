//! Links of a page, in a form that works in a terminal.
//!
//! A link such as `../../docs/tls.md` leads nowhere without the repository. So its text gets a
//! number, and a note at the end of its section gives the command that prints the other page. The
//! rest of the Markdown stays as it is, so that commands can be copied and no line grows.

use std::ops::Range;

use pulldown_cmark::{Event, LinkType, Options, Parser, Tag};

use super::Page;

/// Returns the text of `page`. `pages` are those that its links may lead to.
pub fn as_notes(page: &Page, pages: &[Page]) -> String {
    let mut writer = Writer { markdown: page.markdown, ..Writer::default() };
    for (event, range) in parse(page) {
        match event {
            Event::Start(Tag::Heading { .. }) => writer.end_section(range.start),
            // The address of any other kind of link is in the text already.
            Event::Start(
                Tag::Link { link_type: LinkType::Inline, dest_url, .. }
                | Tag::Image { link_type: LinkType::Inline, dest_url, .. },
            ) => writer.replace_link(range, destination(page, &dest_url, pages)),
            _ => {}
        }
    }
    writer.end_section(page.markdown.len());
    writer.text.trim_end().to_owned()
}

fn parse(page: &Page) -> impl Iterator<Item = (Event<'static>, Range<usize>)> {
    Parser::new_ext(page.markdown, Options::ENABLE_TABLES).into_offset_iter()
}

#[derive(Default)]
struct Writer {
    markdown: &'static str,
    /// Position in `markdown` up to which `text` is complete.
    position: usize,
    text: String,
    /// Destinations of the links in the current section.
    notes: Vec<String>,
    /// Number of notes in the earlier sections.
    earlier_notes: usize,
}

impl Writer {
    fn copy_until(&mut self, end: usize) {
        self.text.push_str(&self.markdown[self.position..end]);
        self.position = end;
    }

    fn replace_link(&mut self, link: Range<usize>, destination: String) {
        // An image within a link was copied with that link's text.
        if link.start < self.position {
            return;
        }
        self.copy_until(link.start);
        self.position = link.end;
        let index = self.notes.iter().position(|it| *it == destination).unwrap_or_else(|| {
            self.notes.push(destination);
            self.notes.len() - 1
        });
        let source = self.markdown[link].trim_start_matches('!');
        let label = source[1..].rsplit_once("](").unwrap_or_default().0;
        self.text.push_str(&format!("{label} [{}]", self.earlier_notes + index + 1));
    }

    fn end_section(&mut self, end: usize) {
        self.copy_until(end);
        if self.notes.is_empty() {
            return;
        }
        self.text.truncate(self.text.trim_end().len());
        self.text.push_str("\n\n");
        for note in self.notes.drain(..) {
            self.earlier_notes += 1;
            self.text.push_str(&format!("[{}] {note}\n", self.earlier_notes));
        }
        self.text.push('\n');
    }
}

/// Says how a reader at a terminal gets to `url`.
fn destination(from: &Page, url: &str, pages: &[Page]) -> String {
    if url.contains("://") {
        return url.to_owned();
    }
    let (file, anchor) = url.split_once('#').unwrap_or((url, ""));
    if file.is_empty() {
        return format!("on this page: {}", heading(from, anchor).unwrap_or(anchor));
    }
    let path = resolve(from.path, file);
    let Some(page) = pages.iter().find(|page| page.path == path) else {
        return format!("in kvraft's repository: {path}");
    };
    match heading(page, anchor) {
        Some(heading) => format!("{}    # {heading}", page.command()),
        None => page.command(),
    }
}

/// Returns the path in the repository of a file that the page at `from` links to.
fn resolve(from: &str, relative: &str) -> String {
    let mut parts: Vec<&str> = from.split('/').collect();
    parts.pop();
    for part in relative.split('/') {
        match part {
            ".." => drop(parts.pop()),
            "." => {}
            _ => parts.push(part),
        }
    }
    parts.join("/")
}

/// Returns the heading to which GitHub gives this anchor.
fn heading(page: &Page, anchor: &str) -> Option<&'static str> {
    let anchor_of = |heading: &str| {
        let kept = heading.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
        kept.collect::<String>().to_lowercase().replace(' ', "-")
    };
    let headings = page.markdown.lines().filter(|line| line.starts_with('#'));
    let mut headings = headings.map(|line| line.trim_start_matches('#').trim());
    headings.find(|heading| anchor_of(heading) == anchor)
}
