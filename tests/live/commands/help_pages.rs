//! `kvctl help` prints the runbooks and the documentation, without the repository.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use regex::Regex;

use crate::support::Home;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

fn read(path: &str) -> String {
    fs::read_to_string(Path::new(ROOT).join(path)).unwrap()
}

#[test]
fn no_page_is_left_out_and_each_keeps_its_commands() {
    let home = Home::new();
    for (topic, directory) in [("runbooks", "ops/runbooks"), ("docs", "docs")] {
        let list = home.ok(&["help", topic]);
        for entry in fs::read_dir(Path::new(ROOT).join(directory)).unwrap() {
            let file = entry.unwrap().file_name().into_string().unwrap();
            let Some(name) = file.strip_suffix(".md") else { continue };
            let source = read(&format!("{directory}/{file}"));
            let title = source.lines().next().unwrap().trim_start_matches("# ");
            let is_its_row = |row: &str| row.trim().starts_with(name) && row.ends_with(title);
            assert!(list.lines().any(is_its_row), "{name} is not in:\n{list}");
            let printed = home.ok(&["help", topic, name]);
            let mut plain = source.lines().filter(|line| !line.contains(['[', ']']));
            assert_eq!(plain.find(|line| !printed.contains(line)), None, "{file}");
        }
    }
}

#[test]
fn every_alert_leads_to_a_page() {
    let list = Home::new().json("help runbooks");
    let pages = list["pages"].as_array().unwrap().iter();
    let alerts = pages.flat_map(|page| page["alerts"].as_array().unwrap());
    let listed: BTreeSet<_> = alerts.map(|alert| alert.as_str().unwrap()).collect();
    let rules = read("ops/prometheus/alerts.yml");
    let names = Regex::new(r"alert: (\w+)").unwrap();
    let defined = names.captures_iter(&rules).map(|found| found.get(1).unwrap().as_str());
    assert_eq!(listed, defined.collect());
}
