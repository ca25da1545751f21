//! The links in the Markdown files lead somewhere, and the pages name releases by their version.

use std::fs;
use std::path::{Path, PathBuf};

use regex::Regex;

/// Files and directories with Markdown, relative to the package, in which tests run.
const PLACES: &[&str] = &[
    "README.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "docs",
    "ops",
    "dashboards",
    "schema",
    "tests",
];

/// Pages that need commit hashes: a measurement names its commit, and so do a release's fixtures.
const PAGES_WITH_HASHES: &[&str] = &["docs/benchmarks.md", "tests/released/README.md"];

fn markdown_files(path: &Path) -> Vec<PathBuf> {
    let name = path.file_name().unwrap().to_string_lossy();
    if name.starts_with('.') || name == "node_modules" || name == "target" {
        return Vec::new();
    }
    match fs::read_dir(path) {
        Ok(entries) => entries.flat_map(|entry| markdown_files(&entry.unwrap().path())).collect(),
        Err(_) if name.ends_with(".md") => vec![path.to_owned()],
        Err(_) => Vec::new(),
    }
}

fn pages() -> Vec<(PathBuf, String)> {
    let files = PLACES.iter().flat_map(|place| markdown_files(Path::new(place)));
    let pages: Vec<_> = files.map(|it| (it.clone(), fs::read_to_string(it).unwrap())).collect();
    assert!(pages.len() > 50, "the test must find the pages, found {}", pages.len());
    pages
}

/// Returns the lines outside fenced code.
fn prose(markdown: &str) -> impl Iterator<Item = &str> {
    markdown.split("```").step_by(2).flat_map(str::lines)
}

/// Returns the anchor that GitHub gives to a heading.
fn anchor_of(heading: &str) -> String {
    let title = heading.trim_start_matches('#').trim();
    let kept = title.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    kept.collect::<String>().to_lowercase().replace(' ', "-")
}

/// Returns whether the file and the heading of a relative link on `page` exist.
fn resolves(page: &Path, link: &str) -> bool {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() { page.to_owned() } else { page.with_file_name(file) };
    if anchor.is_empty() {
        return target.exists();
    }
    let text = fs::read_to_string(target).unwrap_or_default();
    prose(&text).any(|line| line.starts_with('#') && anchor_of(line) == anchor)
}

/// Returns the words that look like a commit's hash. Those of 16 digits are IDs of etcd's members.
fn hashes(text: &str) -> Vec<&str> {
    let is_hash = |word: &&str| {
        matches!(word.len(), 7..=12 | 40)
            && word.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
            && word.bytes().any(|byte| byte.is_ascii_digit())
            && word.bytes().any(|byte| byte.is_ascii_lowercase())
    };
    text.split(|c: char| !c.is_alphanumeric()).filter(is_hash).collect()
}

#[test]
fn every_relative_link_leads_to_a_file_and_a_heading() {
    let link = Regex::new(r#"\]\(([^)\s]+)\)|<img [^>]*src="([^"]+)""#).unwrap();
    let mut broken = Vec::new();
    for (page, text) in pages() {
        for found in prose(&text).flat_map(|line| link.captures_iter(line)) {
            let (_, [address]) = found.extract();
            if !address.contains("://") && !resolves(&page, address) {
                broken.push(format!("{}: {address}", page.display()));
            }
        }
    }
    assert!(broken.is_empty(), "these links lead nowhere:\n{}", broken.join("\n"));
}

#[test]
fn no_page_names_a_commit() {
    let mut found = Vec::new();
    for (page, text) in pages() {
        if !PAGES_WITH_HASHES.iter().any(|allowed| page == Path::new(allowed)) {
            found.extend(hashes(&text).iter().map(|hash| format!("{}: {hash}", page.display())));
        }
    }
    assert!(found.is_empty(), "name a release as CHANGELOG.md does: {found:#?}");
}

#[test]
fn a_broken_link_and_a_hash_are_found() {
    let page = Path::new("docs/data.md");
    assert!(resolves(page, "#backups"));
    assert!(resolves(page, "../README.md#licence"));
    assert!(!resolves(page, "missing.md"));
    assert!(!resolves(page, "tls.md#missing"));
    assert_eq!(hashes("Nodes of `12ab34c` defaced 1000000 Ed25519 keys."), ["12ab34c"]);
}
