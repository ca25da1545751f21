//! The lessons keep a student's moves, and come back after a failure.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::json;

use crate::console::learn::{Lessons, make_move, solve, wait_for};

fn port_of(lessons: &Lessons) -> String {
    lessons.url.split([':', '/']).nth(4).unwrap().to_owned()
}

#[test]
#[ignore = "needs Chromium"]
fn moves_survive_back_a_failed_request_and_a_replay() {
    let lessons = Lessons::start(&[]);
    let page = &mut lessons.open();
    solve(page);
    let url = page.evaluate("document.getElementById('home').href");
    page.leave("Page.navigate", json!({ "url": url }));
    page.until("document.querySelector('#catalog:not([hidden])')");
    page.evaluate("setTimeout(() => history.back())");
    wait_for(page, "position", "step 8 of 8");

    page.block(&["*/script"]);
    page.reload();
    wait_for(page, "banner", "This tab keeps your work");
    page.click("#edit");
    page.until("document.getElementById('script').value.includes('restart 3')");
    page.block(&[]);
    page.reload();
    wait_for(page, "verdict", "Solved");

    page.click("#compare");
    wait_for(page, "verdict", "The rule helps here");
    page.reload();
    wait_for(page, "verdict", "The rule helps here");
}

#[test]
#[ignore = "needs Chromium"]
fn a_restarted_server_continues_the_run_with_its_hints() {
    let lessons = Lessons::start(&["two-leaders"]);
    let page = &mut lessons.open();
    page.click("#offers button");
    make_move(page, "campaign 2");
    let port = port_of(&lessons);
    assert_eq!(lessons.process.interrupt().code, 0);
    page.click("[data-line=next]");
    wait_for(page, "banner", "does not answer");

    let restarted = Lessons::start(&["two-leaders", "--port", &port]);
    page.reload();
    wait_for(page, "banner", "the token is missing or old");
    page.leave("Page.navigate", json!({ "url": restarted.url }));
    wait_for(page, "position", "step 2 of 2");
    wait_for(page, "note", "Hint:");
    assert_eq!(page.evaluate("document.getElementById('banner').hidden"), true);
    make_move(page, "campaign 1");
}

#[test]
#[ignore = "needs Chromium"]
fn a_script_that_does_not_load_is_reported() {
    let lessons = Lessons::start(&["election"]);
    let page = &mut lessons.open();
    for (blocked, notice) in [("*.js", "has not started"), ("*/player.js", "has failed")] {
        page.block(&[blocked]);
        page.reload();
        page.until(&format!("document.body.innerText.includes('of this page {notice}')"));
    }
    page.block(&[]);
    page.click("#reload");
    wait_for(page, "position", "step 0 of");
}

#[test]
#[ignore = "slow"]
fn a_busy_browser_may_send_its_request_late() {
    let lessons = Lessons::start(&[]);
    let address = format!("127.0.0.1:{}", port_of(&lessons));
    let mut connection = TcpStream::connect(&address).unwrap();
    // The wait is the subject: a server for metrics closes a connection after two seconds.
    connection.set_read_timeout(Some(Duration::from_secs(3))).unwrap();
    assert!(connection.read(&mut [0]).is_err());
    connection.set_read_timeout(None).unwrap();
    write!(connection, "GET /learn/learn.js HTTP/1.1\r\nHost: {address}\r\n\r\n").unwrap();
    let mut status = [0; 12];
    connection.read_exact(&mut status).unwrap();
    assert_eq!(&status, b"HTTP/1.1 200");
}
