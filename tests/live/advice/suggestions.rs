//! Every command that the manual or the source code suggests is one that kvctl accepts.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use regex::Regex;

use crate::support::suggestions::{Form, commands_in, parse_error};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// Returns the files below `path` that have the `extension`.
fn files(path: &Path, extension: &str) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(path) else {
        return Vec::from_iter(path.extension().filter(|it| *it == extension).map(|_| path.into()));
    };
    entries.flat_map(|entry| files(&entry.unwrap().path(), extension)).collect()
}

/// Returns the name and the text of each file with the `extension` in these places.
fn texts(places: &[&str], extension: &str) -> Vec<(String, String)> {
    let paths = places.iter().flat_map(|place| files(&Path::new(ROOT).join(place), extension));
    let read = |path: PathBuf| {
        let name = path.strip_prefix(ROOT).unwrap().display().to_string();
        (name, fs::read_to_string(path).unwrap())
    };
    paths.map(read).collect()
}

/// Returns the calls of kvctl in a line of shell code, each up to the end of its arguments.
fn calls(line: &str) -> Vec<String> {
    let mut calls = Vec::new();
    for (start, _) in line.match_indices("kvctl ") {
        let before = line[..start].trim_end();
        let begins_command = before.is_empty()
            || before.ends_with(['$', '|', '&', ';', '('])
            || [" do", " then", " --", "# or:"].iter().any(|word| before.ends_with(word));
        // A diagram may have the name alone.
        if begins_command && !line[start..].starts_with("kvctl  ") {
            calls.push(up_to_end(&line[start..]).to_owned());
        }
    }
    calls
}

/// Cuts off what follows a command: an operator of the shell, or an explanation after wide space.
fn up_to_end(call: &str) -> &str {
    let mut quote = None;
    let mut depth = 0;
    for (at, c) in call.char_indices() {
        match (quote, c) {
            (Some(open), _) if c == open => quote = None,
            (Some(_), _) => {}
            (None, '\'' | '"') => quote = Some(c),
            (None, '(') => depth += 1,
            (None, ')') if depth > 0 => depth -= 1,
            (None, ')' | ';' | '|' | '&') if depth == 0 => return &call[..at],
            (None, ' ') if call[at..].starts_with("   ") => return &call[..at],
            _ => {}
        }
    }
    call
}

/// Returns the commands of a page of the manual.
fn commands_of_page(text: &str) -> Vec<(String, Form)> {
    let mut commands = Vec::new();
    let mut prose = String::new();
    let mut fence = None;
    let text = Regex::new(r" *\\\n *").unwrap().replace_all(text, " ");
    for line in text.lines() {
        let code = line.split_once("  # ").map_or(line, |(code, _)| code);
        if let Some(language) = line.trim_start().strip_prefix("```") {
            fence = if fence.is_some() { None } else { Some(language) };
        } else if fence == Some("console") && !line.starts_with("$ ") {
            commands.extend(commands_in(line).into_iter().map(|it| (it.to_owned(), Form::Whole)));
        } else if fence.is_some() || (line.starts_with("    ") && !code.contains('`')) {
            commands.extend(calls(line).into_iter().map(|call| (call, Form::Whole)));
        } else {
            prose += line.trim_start();
            prose.push(' ');
        }
    }
    // A table escapes its bars.
    let prose = prose.replace("\\|", "|");
    let mentions = prose.split('`').skip(1).step_by(2).flat_map(calls);
    commands.extend(mentions.map(|call| (call, Form::Mention)));
    commands
}

#[track_caller]
fn assert_all_parse(commands: &[(String, String, Form)], at_least: usize) {
    let mut seen = BTreeSet::new();
    let mut errors = Vec::new();
    for (file, command, form) in commands {
        if seen.insert((command, *form == Form::Whole))
            && let Some(error) = parse_error(command, *form)
        {
            errors.push(format!("{file}: `{command}`: {}", error.lines().next().unwrap()));
        }
    }
    assert!(errors.is_empty(), "{}", errors.join("\n"));
    assert!(seen.len() >= at_least, "only {} commands were found", seen.len());
}

#[test]
fn the_commands_of_the_manual_parse() {
    let places = ["README.md", "CONTRIBUTING.md", "docs", "ops", "dashboards"];
    // A region names nodes only where a cluster has it.
    let with_ids = |command: &str| {
        command.replace("isolate eu", "isolate 1").replace("links eu-us", "links 1-2")
    };
    let mut commands = Vec::new();
    for (file, text) in texts(&places, "md") {
        let of_page = commands_of_page(&text).into_iter();
        commands.extend(of_page.map(|(command, form)| (file.clone(), with_ids(&command), form)));
    }
    assert_all_parse(&commands, 400);
}

#[test]
fn the_commands_in_the_source_code_parse() {
    let built =
        Regex::new(r#"(?:(?:kvctl|global|\))\s*\.command|Command::kvctl)\("([a-z][^"]*)"\)(.*)"#);
    let built = built.unwrap();
    let option = Regex::new(r#"\.(?:option|list)\("([^"]+)""#).unwrap();
    let page = Regex::new(r#"(runbook|manual)\("([^"]+)"\)"#).unwrap();
    let mentioned = Regex::new(r"`(kvctl [^`]*)`").unwrap();
    let line_break = Regex::new(r"\s*\\?\n\s*(?://[/!]? )?").unwrap();
    let variable = Regex::new(r"\{[a-z_0-9]*\}").unwrap();
    let mut commands = Vec::new();
    for (file, text) in texts(&["src", "bin"], "rs") {
        let mut add = |command: String| commands.push((file.clone(), command, Form::Mention));
        for found in built.captures_iter(&text) {
            let options = option.captures_iter(&found[2]).map(|it| format!(" {} 1", &it[1]));
            let options = String::from_iter(options).replace("--duration 1", "--duration 1s");
            add(format!("kvctl {}{options}", &found[1]));
        }
        for found in page.captures_iter(&text) {
            let topic = if &found[1] == "manual" { "docs" } else { "runbook" };
            add(format!("kvctl help {topic} {}", &found[2]));
        }
        // These comments quote mistakes.
        if !file.starts_with("src/commands/kvctl/command_line/") {
            let text = line_break.replace_all(&text, " ").replace("\\\"", "\"");
            for found in mentioned.captures_iter(&text) {
                add(up_to_end(&variable.replace_all(&found[1], "$$value")).to_owned());
            }
        }
    }
    assert_all_parse(&commands, 120);
}

#[test]
fn a_wrong_command_is_found() {
    let page = "Run `kvctl cluster\nwait --quick`, or `kvctl get`.\n\n    \
                for n in 1 2; do kvctl node begin $n; done\n    kvctl put key   then read it\n    \
                id=$(kvctl lease grant TIME) && kvctl node stop \"$id\" >log\n";
    let commands = commands_of_page(page).into_iter();
    let wrong = commands.filter(|(command, form)| parse_error(command, *form).is_some());
    let wrong = Vec::from_iter(wrong.map(|(command, _)| command));
    assert_eq!(wrong, ["kvctl node begin $n", "kvctl put key", "kvctl cluster wait --quick"]);
}
