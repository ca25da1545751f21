//! The runbooks and the documentation, inside the program.
//!
//! Errors and alerts send an operator to a page, often on a machine that has only the programs. So
//! kvctl carries every page, and finds it by each name under which an operator may have met it.

mod groups;
mod links;

#[cfg(test)]
mod tests;

pub use groups::{GROUPS, Group};

/// Least similarity, from 0 to 1, of a mistyped name and the right one.
const MIN_SIMILARITY: f64 = 0.7;

/// Shortest word that counts as a part of a name.
const MIN_PART_BYTES: usize = 4;

static PAGES: &[Page] = &include!(concat!(env!("OUT_DIR"), "/pages.rs"));

/// Names and texts of the scenarios in `ops/scenarios` that need nothing but a cluster.
pub static SCENARIOS: &[(&str, &str)] = &include!(concat!(env!("OUT_DIR"), "/scenarios.rs"));

/// Collection of pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Book {
    Runbooks,
    Docs,
}

impl Book {
    /// Returns the word that selects this book after `kvctl help`.
    pub fn topic(self) -> &'static str {
        match self {
            Book::Runbooks => "runbook",
            Book::Docs => "docs",
        }
    }

    /// Returns the runbooks by name, or the documentation in reading order.
    pub fn pages(self) -> Vec<&'static Page> {
        match self {
            Book::Runbooks => PAGES.iter().filter(|page| page.book == self).collect(),
            Book::Docs => GROUPS.iter().flat_map(Group::pages).collect(),
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
pub struct Page {
    pub book: Book,
    pub name: &'static str,
    /// Position in kvraft's repository.
    pub path: &'static str,
    /// Alerts that lead to this page.
    pub alerts: &'static [&'static str],
    markdown: &'static str,
}

impl Page {
    /// Finds a page by its name, its file, its path or one of its alerts. Case and an anchor do not
    /// matter. No two pages have the same name.
    pub fn find(name: &str) -> Option<&'static Page> {
        let name = name.split('#').next().unwrap_or_default().trim_start_matches("./");
        let stem = name.strip_suffix(".md").unwrap_or(name);
        PAGES.iter().find(|page| page.names().any(|it| it.eq_ignore_ascii_case(stem)))
    }

    /// Returns the pages that a user may mean by an unknown `name`, the likeliest first.
    pub fn similar_to(name: &str) -> Vec<&'static Page> {
        let file = name.rsplit('/').next().unwrap_or_default();
        let typed = file.trim_end_matches(".md").to_lowercase();
        let similarity = |page: &Page| {
            let is_part = typed.len() >= MIN_PART_BYTES && page.name.contains(&typed);
            let least = if is_part { MIN_SIMILARITY } else { 0.0 };
            let names = page.names().map(str::to_lowercase);
            names
                .map(|it| strsim::normalized_damerau_levenshtein(&typed, &it))
                .fold(least, f64::max)
        };
        let mut pages: Vec<_> = PAGES.iter().map(|page| (similarity(page), page)).collect();
        pages.retain(|(similarity, _)| *similarity >= MIN_SIMILARITY);
        pages.sort_by(|a, b| b.0.total_cmp(&a.0));
        pages.into_iter().map(|(_, page)| page).collect()
    }

    /// Returns the title.
    pub fn subject(&self) -> &'static str {
        self.markdown.lines().next().unwrap_or_default().trim_start_matches("# ")
    }

    /// Returns the command that prints this page.
    pub fn command(&self) -> String {
        format!("kvctl help {} {}", self.book.topic(), self.name)
    }

    /// Returns the page for a terminal: its Markdown, with commands in place of its links.
    pub fn text(&self) -> String {
        links::as_notes(self, PAGES)
    }

    fn names(&self) -> impl Iterator<Item = &'static str> {
        let path = self.path.trim_end_matches(".md");
        [self.name, path].into_iter().chain(self.alerts.iter().copied())
    }
}
