//! On a small screen, the news stays in sight.

use crate::console::browser::Browser;
use crate::console::learn::{Lessons, reduce_motion, resize, seek, solve};
use crate::support::TestCluster;
use crate::support::wait::wait_until;

const PHONE: (u32, u32) = (390, 844);

#[test]
#[ignore = "needs Chromium"]
fn the_last_move_of_a_challenge_shows_the_verdict() {
    let lessons = Lessons::start(&[]);
    let page = &mut lessons.open();
    resize(page, PHONE);
    reduce_motion(page);
    solve(page);
    wait_until("the verdict is off the screen", || page.shows("#verdict"));
}

#[test]
#[ignore = "needs Chromium"]
fn the_first_lesson_shows_each_panel_that_it_introduces() {
    let lessons = Lessons::start(&["first-steps"]);
    let page = &mut lessons.open();
    resize(page, PHONE);
    for (step, panel) in [(21, "#history"), (22, "#messages-panel"), (23, "#reasons")] {
        seek(page, step);
        assert!(page.shows("#note") && page.shows(panel), "step {step}");
    }
}

#[test]
#[ignore = "needs Chromium"]
fn the_console_keeps_its_ring_clear_and_its_receipt_whole() {
    let cluster = TestCluster::local(5);
    let page = &mut Browser::attach(&cluster);
    resize(page, PHONE);
    page.wait_for_leader();
    cluster.ok("chaos partition 1,2|3,4,5");
    cluster.ok("chaos delay 1ms");
    page.until("document.querySelectorAll('#faults li').length === 2");
    cluster.ok("chaos heal");
    page.until("document.querySelectorAll('#receipt:not([hidden]) li').length === 2");
    let list = "document.querySelector('#receipt ul')";
    assert_eq!(page.evaluate(&format!("{list}.scrollHeight - {list}.clientHeight")), 0);

    page.click("#node-1");
    page.click("[data-act=pause]");
    page.until("document.querySelector('#node-1').dataset.state === 'paused'");
    assert_eq!(page.evaluate("document.querySelector('#receipt').hidden"), true);
    // The node has four links. Unlike a finger, the mouse may rest on one of them.
    let labels = page.evaluate("document.querySelectorAll('.label[visibility=visible]').length");
    assert!(labels.as_u64() <= Some(1), "{labels}");
}

#[test]
#[ignore = "needs Chromium"]
fn the_title_of_a_chart_leaves_room_for_its_value() {
    let cluster = TestCluster::local(1);
    let page = &mut Browser::attach(&cluster);
    resize(page, (1280, 720));
    page.wait_for_leader();
    let gaps =
        "[...document.querySelectorAll('figcaption')].map(({ children: [title, value] }) => {
        value.textContent = '0.85 ms';
        const text = document.createRange();
        text.selectNodeContents(title);
        return value.getBoundingClientRect().left - text.getBoundingClientRect().right;
    })";
    let gaps = page.evaluate(gaps);
    assert!(gaps.as_array().unwrap().iter().all(|gap| gap.as_f64() >= Some(3.0)), "{gaps}");
}
