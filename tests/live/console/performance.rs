//! Page cost: `cargo test --release --test live console::performance -- --ignored --nocapture`.

use std::time::Duration;

use serde_json::{Value, json};

use crate::console::browser::Browser;
use crate::support::TestCluster;

/// Number of times the page is opened.
const PAGE_LOADS: usize = 7;

/// Duration of the measurement.
const MEASUREMENT_TIME: Duration = Duration::from_secs(15);

/// Returns the browser's performance counters, by name.
fn performance_counters(page: &mut Browser) -> impl Fn(&str) -> f64 + use<> {
    let metrics = page.command("Performance.getMetrics", json!({}));
    move |name| {
        let metrics = metrics["metrics"].as_array().unwrap();
        let metric = metrics.iter().find(|metric| metric["name"] == name);
        metric.and_then(|metric| metric["value"].as_f64()).unwrap()
    }
}

#[test]
#[ignore = "on request: see the top of this file"]
fn measure_page_performance() {
    let cluster = TestCluster::local(5);
    let paint = "performance.getEntriesByName('first-contentful-paint')[0]?.startTime ?? null";
    let mut paints = Vec::new();
    for _ in 1..PAGE_LOADS {
        let mut page = Browser::attach(&cluster);
        page.wait_for_leader();
        page.until(&format!("({paint}) !== null"));
        paints.push(page.evaluate(paint).as_f64().unwrap());
    }
    paints.sort_by(f64::total_cmp);
    println!("first paint, milliseconds: {paints:.0?}");

    let _load = cluster.spawn("bench --op mixed --clients 4 --duration 90s");
    let mut page = Browser::attach(&cluster);
    page.wait_for_leader();
    page.command("Performance.enable", json!({}));
    // Count the frames drawn, and find the longest task that blocked the page.
    page.evaluate(
        "window.frames_ = 0; window.long_ = 0;
         (function frame() { window.frames_ += 1; requestAnimationFrame(frame); })();
         new PerformanceObserver((list) => list.getEntries().forEach((entry) => {
           window.long_ = Math.max(window.long_, entry.duration);
         })).observe({ type: 'longtask' });",
    );
    let before = performance_counters(&mut page);
    let frames: Value = page.evaluate("window.frames_");
    std::thread::sleep(MEASUREMENT_TIME);
    let after = performance_counters(&mut page);
    let frames = page.evaluate("window.frames_").as_f64().unwrap() - frames.as_f64().unwrap();
    let a_frame = |name: &str| (after(name) - before(name)) * 1e3 / frames;
    println!(
        "{frames} frames in {MEASUREMENT_TIME:?}; of each, \
         script {:.3} ms, style {:.3} ms, layout {:.3} ms, \
         all tasks {:.3} ms; the longest task over 50 ms: {} ms; heap {:.1} MiB",
        a_frame("ScriptDuration"),
        a_frame("RecalcStyleDuration"),
        a_frame("LayoutDuration"),
        a_frame("TaskDuration"),
        page.evaluate("window.long_"),
        after("JSHeapUsedSize") / f64::from(1 << 20),
    );
}
