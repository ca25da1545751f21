//! The ring of `kvctl learn`: its motion, and the moves that begin in it.
//!
//! No test races an animation. The script that starts one also pauses it, and tests set its time.

use std::fs;

use serde_json::Value;

use crate::console::browser::Browser;
use crate::console::learn::{Lessons, press, reduce_motion, seek, text, wait_for};
use crate::support::Home;

/// Later than the end of every animation.
const END_MILLIS: u32 = 10_000;

const STORY: &str = "cluster 3 pre-vote=off\n\
                     timeout 1\n\
                     deliver 1 2\n\
                     drop 1 3\n\
                     quietly deliver; partition 1,2|3; cut 2 1; crash 3\n\
                     propose 1 x=1";

/// A script, open in a browser.
struct Opened {
    page: Browser,
    _lessons: Lessons,
    _home: Home,
}

fn open(script: &str) -> Opened {
    let home = Home::new();
    let file = home.path().join("script.txt");
    fs::write(&file, script).unwrap();
    let lessons = Lessons::start(&[file.to_str().unwrap()]);
    Opened { page: lessons.open(), _lessons: lessons, _home: home }
}

/// Clicks a button, and pauses the animations that it starts. Returns their number.
fn click_and_pause(page: &mut Browser, id: &str) -> u64 {
    let count = page.evaluate(&format!(
        "document.getElementById('{id}').click(); \
         window.paused = document.getAnimations(); \
         paused.forEach((it) => it.pause()); \
         paused.length"
    ));
    count.as_u64().unwrap()
}

fn set_time(page: &mut Browser, millis: u32) {
    page.evaluate(&format!("paused.forEach((it) => (it.currentTime = {millis}))"));
}

fn count(page: &mut Browser, selector: &str) -> Value {
    page.evaluate(&format!("document.querySelectorAll({selector:?}).length"))
}

fn style(page: &mut Browser, selector: &str, property: &str) -> String {
    let element = format!("document.querySelector({selector:?})");
    page.evaluate(&format!("getComputedStyle({element}).{property}")).as_str().unwrap().to_owned()
}

fn place(page: &mut Browser, selector: &str) -> String {
    style(page, selector, "translate")
}

/// Returns the share of a node's arc that has run down.
fn timer_used(page: &mut Browser, node: u32) -> f64 {
    let offset = style(page, &format!("#ring-node-{node} .arc"), "strokeDashoffset");
    offset.trim_end_matches("px").parse().unwrap()
}

fn ring_markup(page: &mut Browser) -> Value {
    page.evaluate("document.getElementById('ring').innerHTML")
}

#[test]
#[ignore = "needs Chromium"]
fn timers_run_down_and_messages_travel_arrive_and_vanish() {
    let page = &mut open(STORY).page;
    let message = "#ring .envelope[data-link='1 2']";
    let used_before = timer_used(page, 2);
    click_and_pause(page, "forward");
    set_time(page, 0);
    assert!((timer_used(page, 2) - used_before).abs() < 0.001);
    assert_eq!(place(page, message), place(page, "#ring-node-1"));
    set_time(page, END_MILLIS);
    assert!(timer_used(page, 2) > used_before + 0.3);
    let on_link = place(page, message);
    assert_ne!(on_link, place(page, "#ring-node-1"));

    // The request continues from where it was, and the reply waits until it has arrived.
    click_and_pause(page, "forward");
    set_time(page, 0);
    assert_eq!(place(page, "#ring .delivered"), on_link);
    set_time(page, 200);
    assert_ne!(place(page, "#ring .delivered"), on_link);
    assert_eq!(place(page, "#ring .envelope[data-link='2 1']"), place(page, "#ring-node-2"));

    click_and_pause(page, "forward");
    set_time(page, 0);
    assert_eq!(style(page, "#ring .lost", "opacity"), "1");
    assert_eq!(style(page, "#ring .loss", "opacity"), "0");
    page.evaluate("paused.forEach((it) => it.finish())");
    page.until("!document.querySelector('#ring .passing')");
    assert_eq!(style(page, "#ring .loss", "opacity"), "1");
}

#[test]
#[ignore = "needs Chromium"]
fn going_back_or_jumping_ends_the_motion_and_shows_that_step() {
    let page = &mut open(STORY).page;
    seek(page, 2);
    assert_eq!(page.evaluate("document.getAnimations().length"), 0);
    let second = ring_markup(page);
    assert!(click_and_pause(page, "forward") > 0);
    assert_eq!(click_and_pause(page, "back"), 0);
    assert_eq!(ring_markup(page), second);

    assert!(click_and_pause(page, "forward") > 0);
    seek(page, 5);
    assert_eq!(page.evaluate("document.getAnimations().length"), 0);
    for part in [
        "#ring-node-1[data-role=leader] .tag.waiting",
        "#ring-node-3[data-role=down][data-timer=none]",
        "#link-1-2 .arrow",
        "#link-1-3[data-fault=cut]",
        "#ring .envelope",
        "#ring .loss",
    ] {
        assert_eq!(count(page, part), 1, "{part}");
    }
}

#[test]
#[ignore = "needs Chromium"]
fn with_reduced_motion_nothing_moves_and_a_loss_still_shows() {
    let page = &mut open(STORY).page;
    reduce_motion(page);
    for losses in [0, 0, 1] {
        assert_eq!(click_and_pause(page, "forward"), 0);
        assert_eq!(count(page, "#ring .passing"), 0);
        assert_eq!(count(page, "#ring .loss"), losses);
    }
}

#[test]
#[ignore = "needs Chromium"]
fn messages_and_nodes_in_the_ring_take_clicks_and_keys() {
    let page = &mut open("cluster 3 pre-vote=off\ncampaign 1").page;
    // A click could miss a message that moves.
    reduce_motion(page);
    seek(page, 1);
    let moves = [
        ("#ring .envelope[data-link='1 2']", "duplicate 1 2 nth=1", "duplicates"),
        // The copy has the next number after the two requests.
        ("#message-3", "drop 1 2 nth=2", "loses"),
        ("#ring .envelope[data-link='1 3']", "hold 1 3 nth=1", "delays"),
        ("#ring .envelope[aria-label$=delayed]", "release", "in flight again"),
        ("#ring-node-3", "crash 3", "Node 3 crashes"),
    ];
    for (part, line, reason) in moves {
        page.click(part);
        page.click(&format!("#choice[open] button[title='{line}']"));
        wait_for(page, "why", reason);
    }

    page.evaluate("document.querySelector('#ring .envelope').focus()");
    press(page, " ");
    wait_for(page, "choice", "Term 2: Vote for me.");
    assert_eq!(text(page, "choice-title"), "Node 1 to node 2");
    assert_eq!(text(page, "play"), "Play");
    press(page, "Escape");
    page.until("document.activeElement.ariaLabel === 'RequestVote from node 1 to node 2'");
    press(page, "Enter");
    page.click("#choice[open] button[title='deliver 1 2 nth=1']");
    wait_for(page, "arrived", "1 → 2");
    assert_eq!(page.evaluate("document.activeElement.matches('#ring .envelope')"), true);

    // The moves of a dialog belong to its step.
    page.click("#ring-node-1");
    page.until("document.querySelector('#choice[open]')");
    seek(page, 0);
    assert_eq!(count(page, "#choice[open]"), 0);
}

#[test]
#[ignore = "needs Chromium"]
fn hundreds_of_messages_form_one_stack_on_each_link() {
    let campaigns: String = (1..=9).map(|id| format!("campaign {id}\n")).collect();
    let page = &mut open(&format!("cluster 9\n{campaigns}duplicate\nduplicate")).page;
    reduce_motion(page);
    press(page, "End");
    assert_eq!(count(page, "#ring .envelope"), 9 * 8);
    wait_for(page, "messages", "Show all 288");
    page.click("#ring .envelope[data-link='4 8']");
    page.click("#choice[open] button[title='drop 4 8 nth=4']");
    wait_for(page, "messages", "Show all 287");
    let stack = "#ring .envelope[aria-label='3 messages from node 4 to node 8']";
    assert_eq!(count(page, stack), 1);
}
