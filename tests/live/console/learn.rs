//! The page of `kvctl learn`.

use std::fs;

use serde_json::{Value, json};

use crate::console::browser::Browser;
use crate::console::http::Console;
use crate::support::{Background, Home, wait_until};

/// A running `kvctl learn`.
pub struct Lessons {
    pub process: Background,
    home: Home,
    pub url: String,
}

impl Lessons {
    pub fn start(arguments: &[&str]) -> Lessons {
        let home = Home::new();
        let process = home.spawn(&[&["learn"], arguments].concat());
        let url = process.line();
        Lessons { home, process, url }
    }

    pub fn open(&self) -> Browser {
        let mut page = Browser::open(&self.url, (1280, 720));
        resize(&mut page, (1280, 720));
        page.until("document.querySelector('main:not([hidden])')");
        page
    }
}

pub fn resize(page: &mut Browser, (width, height): (u32, u32)) {
    let size = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
    page.command("Emulation.setDeviceMetricsOverride", size);
    page.until(&format!("innerWidth === {width} && innerHeight === {height}"));
}

pub fn reduce_motion(page: &mut Browser) {
    let still = json!({ "features": [{ "name": "prefers-reduced-motion", "value": "reduce" }] });
    page.command("Emulation.setEmulatedMedia", still);
    page.until("matchMedia('(prefers-reduced-motion: reduce)').matches");
}

/// Drags the slider to a step.
pub fn seek(page: &mut Browser, step: u64) {
    page.evaluate(&format!("slider.value = {step}; slider.dispatchEvent(new Event('input'))"));
}

pub fn press(page: &mut Browser, key: &str) {
    page.command("Input.dispatchKeyEvent", json!({ "type": "keyDown", "key": key }));
}

pub fn text(page: &mut Browser, id: &str) -> Value {
    page.evaluate(&format!("document.getElementById('{id}').textContent"))
}

pub fn wait_for(page: &mut Browser, id: &str, part: &str) {
    page.until(&format!("document.getElementById('{id}').textContent.includes({part:?})"));
}

/// Clicks the button for a line of a script, and waits for the new step.
pub fn make_move(page: &mut Browser, line: &str) {
    let before = text(page, "position");
    if let [_, node] = line.split(' ').collect::<Vec<_>>()[..] {
        page.click(&format!("#node-{node}"));
    }
    page.click(&format!("button[title='{line}']"));
    page.until(&format!("document.getElementById('position').textContent !== {before}"));
}

/// Opens the challenge `two-leaders` from the list, and solves it in seven moves.
pub fn solve(page: &mut Browser) {
    page.follow("#challenges a[href*=two-leaders]");
    wait_for(page, "position", "step 1 of 1");
    for line in ["campaign 2", "deliver 2 3 nth=1", "restart 3", "campaign 1"] {
        make_move(page, line);
    }
    for link in ["1 3", "3 1", "3 2"] {
        assert_eq!(text(page, "verdict"), "");
        make_move(page, &format!("deliver {link} nth=1"));
    }
    wait_for(page, "verdict", "Solved");
}

#[test]
#[ignore = "needs Chromium"]
fn figure_8_runs_both_ways_and_can_be_left_saved_and_opened() {
    let lessons = Lessons::start(&["figure-8"]);
    let page = &mut lessons.open();
    let mut pictures = Vec::new();
    while page.evaluate("document.getElementById('forward').ariaDisabled") == "false" {
        pictures.push(text(page, "stepper"));
        page.click("#forward");
    }
    wait_for(page, "verdict", "Yes, it can.");
    assert!(!text(page, "nodes").to_string().contains("x=1"));
    // The exercise takes room from the sequence diagram.
    page.click("#end-exercise");
    for picture in pictures.iter().rev() {
        press(page, "ArrowLeft");
        assert_eq!(text(page, "stepper"), *picture);
    }

    (0..22).for_each(|_| press(page, "ArrowRight"));
    wait_for(page, "why", "does not commit entry 3, although a majority (nodes 1, 2 and 3) has it");
    page.click("#why li:last-child .chapter");
    wait_for(page, "chapter", "The rule for committing entries");
    page.click("#chapter .close button");

    // Case (e) of the figure: the leader's own entry reaches a majority.
    make_move(page, "deliver 1 2 nth=1");
    make_move(page, "deliver 2 1 nth=1");
    wait_for(page, "why", "Node 1 commits entries 1–4");
    let (own, directory) = (text(page, "nodes"), lessons.home.path());
    let download = json!({ "behavior": "allow", "downloadPath": directory });
    page.command("Browser.setDownloadBehavior", download);
    ["#edit", "#save", "#editor .close button", "#return"].iter().for_each(|it| page.click(it));
    assert_eq!(text(page, "stepper"), pictures[22]);

    let saved = directory.join("lesson.txt");
    wait_until("nothing is saved", || saved.metadata().is_ok_and(|file| file.len() > 0));
    let input = page.command("Runtime.evaluate", json!({ "expression": "window.file" }));
    let files = json!({ "objectId": input["result"]["objectId"], "files": [saved] });
    page.command("DOM.setFileInputFiles", files);
    wait_for(page, "position", "step 0 of 24");
    press(page, "End");
    assert_eq!(text(page, "nodes"), own);
}

/// Returns the ids of the panels on the screen.
fn panels(page: &mut Browser) -> Value {
    let all = "[...document.querySelectorAll('#stepper section, #reasons')]";
    page.evaluate(&format!("{all}.filter((it) => it.checkVisibility()).map((it) => it.id)"))
}

#[test]
#[ignore = "needs Chromium"]
fn the_first_lesson_shows_no_word_panel_or_move_before_its_note() {
    let lessons = Lessons::start(&["first-steps"]);
    let page = &mut lessons.open();
    reduce_motion(page);
    assert_eq!(panels(page), json!(["story", "ring-panel"]));
    assert_eq!(page.evaluate("document.querySelectorAll('#ring [role=button]').length"), 0);
    seek(page, 2);
    page.click("#ring-node-1");
    let moves = "[...document.querySelectorAll('#choice-body button')].map((it) => it.textContent)";
    assert_eq!(page.evaluate(moves), json!(["Write", "Read"]));

    let mut notes = String::new();
    for step in 0..=page.evaluate("Number(slider.max)").as_u64().unwrap() {
        seek(page, step);
        notes += text(page, "note").as_str().unwrap();
        let shown = page.evaluate("stepper.innerText + ring.textContent").to_string();
        for word in ["leader", "vote", "election", "term", "commit", "index", "no-op", "match"] {
            assert!(!shown.contains(word) || notes.contains(word), "step {step}: {word}");
        }
    }
    assert_eq!(panels(page).as_array().unwrap().len(), 6);

    // A saved script hides the same parts.
    page.click("#edit");
    page.click("#run");
    wait_for(page, "position", "step 0 of");
    assert_eq!(panels(page), json!(["story", "ring-panel"]));
}

#[test]
#[ignore = "needs Chromium"]
fn an_exercise_stays_with_its_moves_until_it_is_closed() {
    let lessons = Lessons::start(&["first-steps"]);
    let page = &mut lessons.open();
    reduce_motion(page);
    let is_shown = |page: &mut Browser| page.evaluate("exercise.checkVisibility()") == true;
    assert!(!is_shown(page));
    press(page, "End");
    wait_for(page, "exercise", "Try it: click node 1");
    make_move(page, "crash 1");
    assert!(is_shown(page));

    page.evaluate("document.getElementById('why').textContent = ''");
    page.command("Page.reload", json!({}));
    page.until("document.getElementById('why')?.textContent.includes('Node 1 crashes')");
    press(page, "Home");
    assert!(is_shown(page));
    assert_eq!(page.evaluate("line.checkVisibility()"), true);
    page.click("#end-exercise");
    assert!(!is_shown(page));
    assert_eq!(page.evaluate("line.checkVisibility()"), false);
}

#[test]
#[ignore = "needs Chromium"]
fn a_challenge_is_solved_by_clicks_and_fails_with_the_rule_on() {
    let lessons = Lessons::start(&[]);
    let page = &mut lessons.open();
    // These are not the moves of the built-in solution.
    solve(page);
    wait_for(page, "properties", "✗ Election Safety");
    page.click("#compare");
    wait_for(page, "verdict", "The rule helps here, and no property breaks.");
    wait_for(page, "why", "Node 3 restarts with its log up to entry 1, and its vote for node 2");
    assert_eq!(text(page, "play"), "Play");
    press(page, "End");
    wait_for(page, "properties", "✓ Election Safety");
}

#[test]
#[ignore = "needs Chromium"]
fn clients_and_values_are_drawn_and_a_reload_keeps_the_moves() {
    let lessons = Lessons::start(&["retries"]);
    let page = &mut lessons.open();
    (0..6).for_each(|_| press(page, "ArrowRight"));
    wait_for(page, "clients", "Client A writes x+=1 to node 1: no answer");
    wait_for(page, "node-2", "x=1");
    page.click("#node-2");
    make_move(page, "retry 2 A");
    make_move(page, "deliver 2 3 nth=1");
    make_move(page, "deliver 3 2 nth=1");
    wait_for(page, "clients", "Client A writes x+=1 to node 2: done");
    wait_for(page, "node-2", "x=2");
    wait_for(page, "properties", "✗ At Most Once");

    page.evaluate("document.getElementById('position').textContent = ''");
    page.command("Page.reload", json!({}));
    page.until("document.getElementById('position')?.textContent.includes('step 9 of 9')");
    wait_for(page, "node-2", "x=2");
    page.click("#return");
    wait_for(page, "position", "step 6 of 17");
}

#[test]
#[ignore = "needs Chromium"]
fn an_export_works_offline_and_shows_markup_as_text() {
    let (home, markup) = (Home::new(), "</script><img src=x>");
    let [script, file] = ["a.txt", "a.html"].map(|it| home.file(it));
    let lines = "# Title: @\n# @?\ncluster 3\nquietly campaign 1; deliver\npropose 1 '@'";
    fs::write(&script, lines.replace('@', markup)).unwrap();
    home.ok(&["learn", &script, "--export", &file]);
    let page = &mut Browser::open("about:blank", (1280, 720));
    let offline =
        json!({ "offline": true, "latency": 0, "downloadThroughput": 0, "uploadThroughput": 0 });
    page.command("Network.enable", json!({}));
    page.command("Network.emulateNetworkConditions", offline);
    page.command("Page.navigate", json!({ "url": format!("file://{file}") }));
    wait_for(page, "position", "step 0 of 2");
    page.click("#slider");
    wait_for(page, "position", "step 1 of 2");
    press(page, " ");
    for id in ["title", "question", "note", "why", "nodes", "messages"] {
        wait_for(page, id, markup);
    }
    assert_eq!(page.evaluate("document.images.length"), 0);
    page.click("#why .chapter");
    wait_for(page, "chapter", "Log replication");
}

#[test]
fn the_server_checks_host_origin_and_token_and_ends_on_ctrl_c() {
    let lessons = Lessons::start(&[]);
    let (address, token) = lessons.url["http://".len()..].split_once("/learn/#token=").unwrap();
    let server = Console { address: address.into(), token: token.into() };
    let bearer = format!("Bearer {token}");
    let (host, token) = (("Host", address), ("Authorization", &bearer[..]));
    let status = |headers: &[_], name| server.request("POST /learn/lesson", headers, name).0;
    assert_eq!(status(&[host, token], "election"), 200);
    assert_eq!(status(&[host], "election"), 401);
    assert_eq!(status(&[host, token, ("Sec-Fetch-Site", "cross-site")], "election"), 403);
    assert!([403, 421].contains(&status(&[("Host", "other.example"), token], "election")));
    assert_eq!(status(&[host, token], "tests/consensus/raft/scripts/figure_8"), 400);

    let (_, port) = address.split_once(':').unwrap();
    lessons.home.fails(1, &["learn", "--port", port], "another --port");
    assert_eq!(lessons.process.interrupt().code, 0);
}
