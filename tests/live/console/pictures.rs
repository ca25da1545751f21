//! The pictures of the README and the manual, which `make pictures` takes.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;

use crate::console::browser::Browser;
use crate::console::http::url;
use crate::console::learn::{Lessons, resize, seek};
use crate::console::slow_motion::slow_cluster;
use crate::support::{Kind, TestCluster};

const OUTPUT_DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/dashboards/console");

fn screenshot(page: &mut Browser, name: &str, theme: &str) {
    let theme = json!({ "features": [{ "name": "prefers-color-scheme", "value": theme }] });
    page.command("Emulation.setEmulatedMedia", theme);
    page.evaluate("scrollTo(0, 0)");
    // Wait for parts that are drawn once per frame, and for fades.
    std::thread::sleep(Duration::from_millis(600));
    let shot = page.command("Page.captureScreenshot", json!({ "format": "png" }));
    let bytes = STANDARD.decode(shot["data"].as_str().unwrap()).unwrap();
    std::fs::create_dir_all(OUTPUT_DIRECTORY).unwrap();
    std::fs::write(format!("{OUTPUT_DIRECTORY}/{name}.png"), bytes).unwrap();
}

#[test]
#[ignore = "on request: make pictures"]
fn partition() {
    let cluster = TestCluster::builder(Kind::Local, 5).default_timings().start();
    // The partition should cost an election.
    cluster.ok("leader transfer 1");
    let mut page = Browser::open(&url(&cluster), (1366, 768));
    resize(&mut page, (1366, 768));
    page.click("#traffic:enabled");
    // These times are the lengths of the charts' lines before and after the partition.
    std::thread::sleep(Duration::from_secs(60));
    cluster.ok("chaos partition 1,2|3,4,5 --by you");
    std::thread::sleep(Duration::from_secs(40));
    page.until("document.querySelectorAll('[data-clients=failing]').length === 2");
    screenshot(&mut page, "wide-dark", "dark");
    screenshot(&mut page, "wide-light", "light");
    let narrow = json!({ "width": 390, "height": 844, "deviceScaleFactor": 1, "mobile": true });
    page.command("Emulation.setDeviceMetricsOverride", narrow);
    screenshot(&mut page, "narrow-light", "light");
    screenshot(&mut page, "narrow-dark", "dark");
}

#[test]
#[ignore = "on request: make pictures"]
fn slow_motion() {
    let cluster = slow_cluster(5);
    let mut page = Browser::attach(&cluster);
    page.wait_for_leader();
    cluster.ok("node kill leader");
    page.until("document.querySelector('#steps [data-step=leads]')");
    // Wait until the new leader has stored its own first entry.
    std::thread::sleep(Duration::from_secs(8));
    let put = cluster.spawn("put greeting hello");
    page.until("document.querySelector('#steps li').dataset.step === 'stores'");
    screenshot(&mut page, "slow-dark", "dark");
    put.wait_for_exit();
}

#[test]
#[ignore = "on request: make pictures"]
fn lesson() {
    let lessons = Lessons::start(&["figure-8"]);
    let mut page = lessons.open();
    resize(&mut page, (1366, 768));
    seek(&mut page, 22);
    screenshot(&mut page, "learn-light", "light");
}

#[test]
#[ignore = "on request: make pictures"]
fn report() {
    let cluster = TestCluster::builder(Kind::Local, 3).default_timings().start();
    let report = cluster.file("report.html");
    let options = "--duration 10s --clients 5 --workloads register --reads stale --seed 1";
    let verified = cluster.run(&format!("verify {options} --report {report}"));
    assert_eq!(verified.code, 4, "{}{}", verified.out, verified.err);
    let mut page = Browser::open(&format!("file://{report}"), (1200, 1120));
    page.until("document.querySelector('#plot')");
    resize(&mut page, (1200, 1120));
    screenshot(&mut page, "report", "light");
}

#[test]
#[ignore = "on request: make pictures"]
fn game_day() {
    let cluster = TestCluster::builder(Kind::Local, 1).start();
    let report = cluster.file("report.html");
    cluster.ok(&format!("chaos run game-day --up --report {report}"));
    let mut page = Browser::open(&format!("file://{report}"), (1300, 1700));
    page.until("document.querySelector('#plot')");
    resize(&mut page, (1300, 1700));
    screenshot(&mut page, "game-day", "light");
}
