//! The report of a stale read explains it to a newcomer.

use serde_json::json;

use crate::console::browser::Browser;
use crate::console::learn::resize;
use crate::support::TestCluster;

/// Collects the texts of the next drawing of the timeline.
const DRAWN_TEXTS: &str = "(() => {
    const texts = [];
    const { fillText } = CanvasRenderingContext2D.prototype;
    CanvasRenderingContext2D.prototype.fillText = function (text, ...place) {
        texts.push(`${text}`);
        fillText.call(this, text, ...place);
    };
    document.querySelector('.story button').click();
    return texts;
})()";

/// The lowest contrast of a note with its card, as WCAG defines it.
const CONTRAST: &str = "(() => {
    const luminance = (color) => color.match(/\\d+/g).slice(0, 3)
        .map((part) => ((part / 255 + 0.055) / 1.055) ** 2.4)
        .reduce((sum, part, at) => sum + part * [0.2126, 0.7152, 0.0722][at], 0.05);
    return Math.min(...[...document.querySelectorAll('.note')].map((note) => {
        const ratio = luminance(getComputedStyle(note).color) /
            luminance(getComputedStyle(note.closest('.card')).backgroundColor);
        return Math.max(ratio, 1 / ratio);
    }));
})()";

#[test]
#[ignore = "needs Chromium"]
fn a_stale_read_has_its_cause_and_numbered_steps() {
    let cluster = TestCluster::local(3);
    // The other nodes acknowledge each write long before node 3 has it.
    cluster.ok("leader transfer 1");
    cluster.ok("chaos delay 200ms --links 1:3");
    let ended = cluster
        .run("verify --duration 3s --faults none --workloads register --reads stale -o json");
    assert_eq!(ended.code, 4, "{}", ended.err);
    let run: serde_json::Value = serde_json::from_str(&ended.out).unwrap();
    let url = format!("file://{}", run["report"].as_str().unwrap());
    let page = &mut Browser::open(&url, (1366, 768));
    page.until("document.querySelector('#plot')");

    let count = run["check"]["keys_violated"].as_u64().unwrap();
    assert!(page.text(".verdict").contains(&format!("{count} violation")));
    let story = page.text(".story");
    for part in ["asked for stale reads", "The fault delay 200ms", "history.jsonl"] {
        assert!(story.contains(part), "{story}");
    }
    assert!(!page.text("main").contains('`'));

    let drawn = page.evaluate(DRAWN_TEXTS);
    let drawn = Vec::from_iter(drawn.as_array().unwrap().iter().map(|text| text.as_str().unwrap()));
    let steps = "[...document.querySelector('.story ol').children].map((step) => \
                 step.textContent.match(/^(\\d+)\\..*?process (\\d+)/).slice(1))";
    for step in page.evaluate(steps).as_array().unwrap() {
        let is_its_lane = |text: &&str| {
            let processes = text.strip_prefix("process ").unwrap_or_default();
            processes.split(", ").any(|process| step[1] == process)
        };
        assert!(drawn.contains(&step[0].as_str().unwrap()), "{step}: {drawn:?}");
        assert!(drawn.iter().any(is_its_lane), "{step}: {drawn:?}");
    }

    for theme in ["light", "dark"] {
        let theme = json!({ "features": [{ "name": "prefers-color-scheme", "value": theme }] });
        page.command("Emulation.setEmulatedMedia", theme);
        assert!(page.evaluate(CONTRAST).as_f64() >= Some(4.5));
    }
    assert!(page.evaluate("document.querySelectorAll('.untested').length").as_u64() <= Some(2));
    page.evaluate("document.querySelectorAll('details').forEach((part) => (part.open = true))");
    resize(page, (390, 844));
    page.until("document.documentElement.scrollWidth <= 390");
}
