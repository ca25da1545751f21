//! Tests of the names and the links of the pages.

use std::fs;

use super::*;

fn page(book: Book, name: &'static str, path: &'static str, markdown: &'static str) -> Page {
    Page { book, name, path, alerts: &[], markdown }
}

#[test]
fn each_name_leads_to_its_own_page() {
    for page in PAGES {
        let file = format!("{}.md", page.name);
        for name in [page.name, page.path, &file].iter().chain(page.alerts) {
            assert_eq!(Page::find(name).map(|it| it.path), Some(page.path), "{name}");
        }
    }
    assert_eq!(Page::find("kvraftnoleader").unwrap().name, "no-leader");
    assert_eq!(Page::find("./docs/data.md#backups").unwrap().name, "data");
    assert_eq!(Page::find(""), None);
}

#[test]
fn a_mistyped_or_partial_name_has_similar_pages() {
    let similar = |name| Vec::from_iter(Page::similar_to(name).iter().map(|it| it.name));
    assert_eq!(similar("qouta"), ["quota"]);
    assert_eq!(similar("quorum"), ["quorum-loss"]);
    assert_eq!(similar("runbooks/disk_full.md"), ["disk-full"]);
    assert_eq!(similar("KvraftNoLeadr")[0], "no-leader");
    assert_eq!(similar("banana"), [""; 0]);
}

#[test]
fn a_link_becomes_a_note_at_the_end_of_its_section() {
    let markdown = "# A\n\nUse [`TLS`](../../docs/b.md#a-nodes-key), [see\nbelow](#next) or \
                    [again](#next).\n\n    echo [not](a-link)\n\n## Next\n\n\
                    [Code](../../src/c.rs) and [a site](https://example.com/d).\n";
    let pages = [
        page(Book::Runbooks, "a", "ops/runbooks/a.md", markdown),
        page(Book::Docs, "b", "docs/b.md", "# B\n\n## A node's key\n"),
    ];
    let expected = "\
# A

Use `TLS` [1], see
below [2] or again [2].

    echo [not](a-link)

[1] kvctl help docs b    # A node's key
[2] on this page: Next

## Next

Code [3] and a site [4].

[3] in kvraft's repository: src/c.rs
[4] https://example.com/d";
    assert_eq!(links::as_notes(&pages[0], &pages), expected);
}

#[test]
fn no_page_keeps_a_link_and_no_runbook_links_to_a_missing_page() {
    for page in PAGES {
        assert!(!page.text().contains(".md)"), "{}", page.path);
    }
    for page in Book::Runbooks.pages() {
        assert!(!page.text().contains("in kvraft's repository: docs/"), "{}", page.path);
        assert!(!page.text().contains("in kvraft's repository: ops/runbooks"), "{}", page.path);
    }
}

#[test]
fn every_page_of_the_documentation_is_in_exactly_one_group() {
    let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|group| group.names).copied().collect();
    grouped.sort_unstable();
    let docs = PAGES.iter().filter(|page| page.book == Book::Docs);
    let mut embedded: Vec<&str> = docs.map(|page| page.name).collect();
    embedded.sort_unstable();
    assert_eq!(grouped, embedded, "groups.rs must name each page once");
}

#[test]
fn the_index_of_the_readme_has_the_same_groups() {
    let readme = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../README.md"));
    let readme = readme.unwrap();
    let index = readme.split("\n## ").find(|it| it.starts_with("Documentation")).unwrap();
    let docs = Book::Docs.pages();
    let mut listed: Vec<(&str, Vec<&str>)> = Vec::new();
    for row in index.lines() {
        if let Some(title) = row.split("**").nth(1) {
            listed.push((title, Vec::new()));
        } else if let Some(page) = docs.iter().find(|it| row.contains(&format!("({})", it.path))) {
            listed.last_mut().expect("a group begins the index").1.push(page.name);
        }
    }
    let expected: Vec<_> = GROUPS.iter().map(|it| (it.title, it.names.to_vec())).collect();
    assert_eq!(listed, expected);
}

#[test]
fn no_runbook_loses_a_word() {
    for page in Book::Runbooks.pages() {
        let text = page.text();
        let narrow = kvraft_cli::output::wrap::markdown(&text, 60);
        let prose = text.lines().filter(|line| !line.starts_with('|'));
        let mut shown = narrow.split_whitespace();
        for word in prose.flat_map(str::split_whitespace) {
            assert!(shown.any(|shown| shown == word), "{}: {word}", page.name);
        }
    }
}
