//! A page whose script fails says so, and a locked page opens again.

use serde_json::json;

use crate::console::browser::Browser;
use crate::support::TestCluster;

const HAS_FAILED: &str = "document.body.innerText.includes('The script of this page has failed')";
const SHOWS_LEADER: &str = "document.querySelector('[data-role=leader]')";

/// Opens the console in a browser that cannot load the `blocked` files.
fn open(cluster: &TestCluster, blocked: &[&str]) -> Browser {
    let mut page = Browser::open("about:blank", (1400, 900));
    page.block(blocked);
    page.command("Page.navigate", json!({ "url": cluster.json("console")["url"] }));
    page
}

#[test]
#[ignore = "needs Chromium"]
fn a_module_that_cannot_be_loaded_is_reported_until_a_reload() {
    let cluster = TestCluster::local(1);
    let mut page = open(&cluster, &["*/ring.js"]);
    page.until(HAS_FAILED);
    page.block(&[]);
    page.click("#reload");
    page.until(SHOWS_LEADER);
    assert_eq!(page.evaluate("document.body.innerText.includes('script of this page')"), false);
}

#[test]
#[ignore = "needs Chromium"]
fn a_page_without_any_script_says_so() {
    let cluster = TestCluster::local(1);
    let mut page = open(&cluster, &["*.js"]);
    page.until("document.body.innerText.includes('The script of this page has not started')");
}

#[test]
#[ignore = "needs Chromium"]
fn an_error_in_a_running_page_is_reported_and_not_blamed_on_the_supervisor() {
    let cluster = TestCluster::local(1);
    // One error while drawing, and one while taking an update from the stream.
    for broken in ["String.prototype.replaceAll", "window.requestAnimationFrame"] {
        let mut page = open(&cluster, &[]);
        page.until(SHOWS_LEADER);
        page.evaluate(&format!("{broken} = () => {{ throw new Error('<b>broken</b>'); }}"));
        page.until(HAS_FAILED);
        assert!(page.text("#failure-cause").contains("<b>broken</b>"));
        assert_eq!(page.evaluate("document.querySelector('#banner').hidden"), true);
    }
}

#[test]
#[ignore = "needs Chromium"]
fn a_locked_page_takes_a_valid_address_and_a_reload_keeps_the_fields() {
    let cluster = TestCluster::local(1);
    let url = cluster.json("console")["url"].as_str().unwrap().to_owned();
    let (without_token, _) = url.split_once('#').unwrap();
    let mut page = Browser::open(without_token, (1400, 900));
    page.until("document.querySelector('#locked').checkVisibility()");
    page.leave("Page.navigate", json!({ "url": url }));
    page.until(SHOWS_LEADER);
    assert_eq!(page.evaluate("location.hash"), "");

    page.type_into("#data-value", "typed");
    page.reload();
    page.until("document.querySelector('#data-value').value === 'typed'");
}
