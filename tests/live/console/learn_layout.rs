//! The layout of `kvctl learn` on a laptop and on a phone. `learn_layout.js` has the checks.

use serde_json::json;

use crate::console::browser::Browser;
use crate::console::learn::{Lessons, reduce_motion, resize, seek};

const CHECKS: &str = include_str!("learn_layout.js");

const LAPTOP: (u32, u32) = (1366, 768);
const PHONE: (u32, u32) = (390, 844);

/// Distance between the checked steps. With 1, the test takes about three times as long.
const STRIDE: usize = 4;

fn add_checks(page: &mut Browser) {
    // The block keeps the names of the checks apart from those of the page.
    page.evaluate(&format!("{{ {CHECKS} }}"));
}

fn assert_no_problems(page: &mut Browser, place: &str) {
    assert_eq!(page.evaluate("layoutProblems()"), json!([]), "{place}");
}

#[test]
#[ignore = "needs Chromium"]
fn no_lesson_or_challenge_is_clipped() {
    let lessons = Lessons::start(&[]);
    let page = &mut lessons.open();
    reduce_motion(page);
    add_checks(page);
    for screen in [LAPTOP, PHONE] {
        resize(page, screen);
        assert_no_problems(page, &format!("the list of lessons at {screen:?}"));
    }
    let links = "[...document.querySelectorAll('#lessons a, #challenges a')].map((it) => it.href)";
    let links = page.evaluate(links);
    let links = links.as_array().unwrap();
    assert!(links.len() >= 18, "{links:?}");
    for url in links {
        // Until the next lesson has replaced this page, the wait must not succeed.
        page.evaluate("document.getElementById('stepper').hidden = true");
        page.command("Page.navigate", json!({ "url": url }));
        page.until("document.querySelector('#stepper:not([hidden])')");
        add_checks(page);
        page.evaluate("document.getElementById('solution')?.click()");
        let last = page.evaluate("Number(slider.max)").as_u64().unwrap();
        for screen in [LAPTOP, PHONE] {
            resize(page, screen);
            // The last step has the most text.
            for step in (0..=last).rev().step_by(STRIDE) {
                seek(page, step);
                assert_no_problems(page, &format!("step {step} of {url} at {screen:?}"));
            }
        }
    }
}

#[test]
#[ignore = "needs Chromium"]
fn a_phone_shows_all_logs_of_figure_8_without_scrolling() {
    let lessons = Lessons::start(&["figure-8"]);
    let page = &mut lessons.open();
    resize(page, PHONE);
    let fits = "nodes.getBoundingClientRect().bottom <= transport.getBoundingClientRect().top";
    // The last step adds the conclusion and the exercise.
    for step in 0..page.evaluate("Number(slider.max)").as_u64().unwrap() {
        seek(page, step);
        assert_eq!(page.evaluate(fits), true, "step {step}");
    }
}

#[test]
#[ignore = "needs Chromium"]
fn no_dialog_covers_the_logs() {
    let lessons = Lessons::start(&["figure-8"]);
    let page = &mut lessons.open();
    reduce_motion(page);
    add_checks(page);
    let openers = [
        "#ring-node-1",
        "#node-1",
        "#node-5",
        "#ring .envelope",
        "#messages .route",
        "#network",
        "#why .chapter",
        "#keys",
        "#edit",
    ];
    for screen in [LAPTOP, PHONE] {
        resize(page, screen);
        seek(page, 22);
        for opener in openers {
            page.click(opener);
            page.until("document.querySelector('dialog[open]')");
            assert_no_problems(page, &format!("{opener} at {screen:?}"));
            page.click("dialog[open] .close button");
            page.until("!document.querySelector('dialog[open]')");
        }
    }
}
