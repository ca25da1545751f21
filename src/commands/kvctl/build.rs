//! Lists the files that kvctl embeds, so that a new one needs no entry in the source: the manual,
//! the scenarios, and the modules of the lessons' page.
//!
//! `manual/pages` has symbolic links to the real files. `cargo package` follows them, so the
//! packaged crate contains its own copies.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

const RUNBOOKS: &str = "manual/pages/runbooks";
const DOCS: &str = "manual/pages/docs";
const SCENARIOS: &str = "manual/pages/scenarios";
const JSON: &str = "manual/pages/json.md";
const ALERTS: &str = "manual/pages/alerts.yml";
const MODULES: &str = "lessons_site/page";

fn main() -> Result<(), Box<dyn Error>> {
    for input in [RUNBOOKS, DOCS, SCENARIOS, JSON, ALERTS, MODULES] {
        println!("cargo:rerun-if-changed={input}");
    }
    let rules = fs::read_to_string(ALERTS)?;
    let mut pages = Vec::new();
    for (book, link, directory) in [("Runbooks", RUNBOOKS, "ops/runbooks"), ("Docs", DOCS, "docs")]
    {
        for file in files_in(link, "md")? {
            let path = format!("{directory}/{}.md", name_of(&file));
            pages.push(page(&name_of(&file), book, &file, &path, &alerts_of(&path, &rules))?);
        }
    }
    let format = Path::new(SCENARIOS).join("README.md");
    pages.push(page("scenarios", "Docs", &format, "ops/scenarios/README.md", &[])?);
    pages.push(page("json", "Docs", Path::new(JSON), "schema/json.md", &[])?);
    let mut scenarios = Vec::new();
    for prefix in ["", "byzantine/", "etcd/"] {
        for file in files_in(&format!("{SCENARIOS}/{prefix}"), "toml")? {
            let name = format!("{prefix}{}", name_of(&file));
            scenarios.push(format!("({name:?}, {:?})", fs::read_to_string(file)?));
        }
    }
    let mut modules = Vec::new();
    for file in files_in(MODULES, "js")? {
        modules.push(format!("(\"{}.js\", {:?})", name_of(&file), fs::read_to_string(&file)?));
    }
    for (file, items) in [("pages.rs", pages), ("scenarios.rs", scenarios), ("modules.rs", modules)]
    {
        fs::write(Path::new(&env::var("OUT_DIR")?).join(file), format!("[{}]", items.join(",\n")))?;
    }
    Ok(())
}

fn files_in(directory: &str, extension: &str) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(directory)?.map(|entry| Ok(entry?.path()));
    let mut files = entries.collect::<io::Result<Vec<_>>>()?;
    files.retain(|file| file.extension() == Some(extension.as_ref()));
    files.sort_by_key(|file| name_of(file));
    Ok(files)
}

fn name_of(file: &Path) -> String {
    file.file_stem().unwrap_or_default().to_string_lossy().into_owned()
}

/// Returns the alerts whose annotation `runbook` is `path`.
fn alerts_of<'a>(path: &str, rules: &'a str) -> Vec<&'a str> {
    let mut alerts = Vec::new();
    let mut current = None;
    for line in rules.lines().map(str::trim) {
        current = line.strip_prefix("- alert: ").or(current);
        if line.strip_prefix("runbook: ") == Some(path) {
            alerts.extend(current.filter(|alert| !alerts.contains(alert)));
        }
    }
    alerts
}

/// Returns the Rust expression for one page.
fn page(name: &str, book: &str, file: &Path, path: &str, alerts: &[&str]) -> io::Result<String> {
    let markdown = fs::read_to_string(file)?;
    Ok(format!(
        "Page {{ book: Book::{book}, name: {name:?}, path: {path:?}, alerts: &{alerts:?}, \
         markdown: {markdown:?} }}"
    ))
}
