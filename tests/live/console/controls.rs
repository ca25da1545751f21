//! The page's controls for keys and splits, in a real browser.

use crate::console::browser::Browser;
use crate::support::wait::wait_until;
use crate::support::{Kind, TestCluster};

const NEWEST: &str = "document.querySelector('#outcomes li')";

fn open(cluster: &TestCluster) -> Browser {
    let mut page = Browser::attach(cluster);
    page.until("document.querySelector('#data-node option')");
    page
}

/// Chooses `node` in its menu, presses a button, and returns the text of the outcome.
fn request(page: &mut Browser, node: u64, button: &str) -> String {
    page.click(&format!("#node-{node}"));
    page.click("[data-use=key]");
    page.click(button);
    page.until(&format!("{NEWEST}.dataset.outcome !== 'waiting'"));
    page.text("#outcomes li p")
}

/// Repeats a request until its outcome contains `wanted`. Returns all outcomes.
fn request_until(page: &mut Browser, node: u64, button: &str, wanted: &str) -> Vec<String> {
    let mut outcomes: Vec<String> = Vec::new();
    while !outcomes.last().is_some_and(|last| last.contains(wanted)) {
        assert!(outcomes.len() < 10, "no outcome has `{wanted}`: {outcomes:#?}");
        outcomes.push(request(page, node, button));
    }
    outcomes
}

fn split(page: &mut Browser, letters: &str) {
    page.click("#split-open:enabled");
    for (node, letter) in (1..).zip(letters.chars()) {
        page.click(&format!("#split-node-{node} [data-group={letter}]"));
    }
}

#[test]
#[ignore = "needs Chromium"]
fn the_minority_cannot_write() {
    let cluster = TestCluster::local(5);
    let mut page = open(&cluster);
    request_until(&mut page, 1, "#data-write", "written at revision");
    // A follower may pass the leader's answer on before it has applied the write itself.
    wait_until("node 1 lacks the value", || {
        cluster.run("get greeting --stale --node 1").out == "hello\n"
    });
    split(&mut page, "AABBB");
    assert!(page.text("#split-summary").contains("only the group of 3, 4, 5 is large enough"));
    cluster.enforce(|| page.click("#split-yes"));
    page.until("document.querySelectorAll('.link[data-fault=cut]').length === 6");

    page.type_into("#data-value", "minority");
    // A node that still believes in its leader accepts the write, and cannot tell its outcome.
    for outcome in request_until(&mut page, 1, "#data-write", "refused, with no effect") {
        assert!(outcome.contains("refused") || outcome.contains("outcome unknown"), "{outcome}");
    }
    page.type_into("#data-value", "majority");
    request_until(&mut page, 4, "#data-write", "written at revision");
    assert!(request(&mut page, 1, "#data-read").starts_with("node 1, read greeting: refused"));
    let stale = request(&mut page, 1, "#data-stale");
    assert!(stale.contains(": hello at revision") && stale.contains("outdated"), "{stale}");
    assert_eq!(page.text("#outcome-live"), stale);

    page.click("#heal-all");
    request_until(&mut page, 1, "#data-read", ": majority at revision");
    assert_eq!(cluster.ok("get greeting"), "majority\n");
    assert_eq!(page.evaluate("document.querySelector('#failure').hidden"), true);
    assert_eq!(page.evaluate("document.querySelector('#engine').hidden"), true);
}

#[test]
#[ignore = "needs Chromium"]
fn the_nodes_are_split_into_any_groups_unless_the_guard_objects() {
    let cluster = TestCluster::builder(Kind::Local, 4).setting("protected = true").start();
    let mut page = open(&cluster);
    split(&mut page, "AAAA");
    assert_eq!(page.evaluate("document.querySelector('#split-yes').disabled"), true);
    page.click("#split-no");
    split(&mut page, "ABCA");
    let summary = page.text("#split-summary");
    assert!(summary.starts_with("1, 4 | 2 | 3:") && summary.contains("no group"), "{summary}");
    page.evaluate("document.querySelector('#split-duration').value = '30000'");
    page.click("#split-yes");
    page.click("#refused[open] #refused-yes");
    page.until("document.querySelectorAll('.link[data-fault=cut]').length === 5");
    assert_eq!(page.evaluate("document.querySelector('#link-1-4').dataset.fault"), "none");
    assert!(page.text("#faults").contains("left"), "the fault must end by itself");
}

#[test]
#[ignore = "needs Chromium"]
fn typed_text_is_neither_markup_nor_a_shortcut() {
    let cluster = TestCluster::local(1);
    cluster.ok("chaos disk slow 1 1ms");
    let mut page = open(&cluster);
    let key = "<b id=bold>";
    let value = "<img src=x> this is 1?";
    page.type_into("#data-key", key);
    page.type_into("#data-value", &format!("{value}\r"));
    page.until(&format!("{NEWEST}.dataset.outcome === 'written'"));
    assert_eq!(cluster.ok(&["get", key]), format!("{value}\n"));
    page.type_into("#data-key", &format!("{key}\r"));
    page.until(&format!("{NEWEST}.dataset.outcome === 'read'"));
    assert!(page.text("#outcomes li").contains(&format!("{key}: {value}")));
    assert_eq!(page.evaluate("document.querySelectorAll('#bold, img, dialog[open]').length"), 0);
    assert_ne!(cluster.ok("chaos status -o name"), "", "the letter h must not heal");

    page.evaluate("document.querySelector('#data-value').value = 'x'.repeat(20000)");
    assert!(request(&mut page, 1, "#data-write").contains("at most 16 KiB"));
    assert_eq!(page.evaluate("document.documentElement.scrollWidth <= innerWidth"), true);
}

#[test]
#[ignore = "needs Chromium"]
fn the_certificate_of_the_supervisor_is_no_login() {
    let cluster = TestCluster::start(Kind::Tls, 1);
    let mut page = open(&cluster);
    request_until(&mut page, 1, "#data-write", "written at revision");
    let cluster = cluster.with_users();
    // kvctl is root by its certificate.
    assert_eq!(cluster.ok("get greeting"), "hello\n");
    for button in ["#data-write", "#data-read", "#data-stale"] {
        let outcome = request(&mut page, 1, button);
        assert!(outcome.contains("refused") && outcome.contains("has users"), "{outcome}");
    }
    assert_eq!(page.evaluate("document.activeElement.id"), "data-user");
    page.type_into("#data-user", "alice");
    page.type_into("#data-password", "alice-password");
    assert!(request(&mut page, 1, "#data-read").contains("permission denied"));
    page.type_into("#data-key", "app/greeting");
    assert!(request(&mut page, 1, "#data-write").contains("written at revision"));
    page.type_into("#data-password", "wrong");
    assert!(request(&mut page, 1, "#data-read").contains("authentication failed"));
}

#[test]
#[ignore = "needs Chromium"]
fn a_write_whose_response_is_lost_has_an_unknown_outcome() {
    let cluster = TestCluster::local(1);
    let mut page = open(&cluster);
    page.evaluate(
        "const send = fetch; \
         window.fetch = async (path, options) => { \
           const response = await send(path, options); \
           if (path === '/console/put') throw new TypeError('the connection broke'); \
           return response; };",
    );
    assert!(request(&mut page, 1, "#data-write").contains("outcome unknown"));
    assert_eq!(cluster.ok("get greeting"), "hello\n");
}

#[test]
#[ignore = "needs Chromium"]
fn the_answer_of_one_byzantine_node_is_marked_as_its_word() {
    let cluster = TestCluster::start(Kind::Byzantine, 4);
    let mut page = open(&cluster);
    request_until(&mut page, 2, "#data-write", "if this node is honest");
}

#[test]
#[ignore = "needs Chromium and etcd"]
fn the_page_and_the_status_name_the_engine_etcd() {
    let cluster = TestCluster::start(Kind::Etcd, 1);
    let mut page = open(&cluster);
    page.until("document.querySelector('#engine').innerText.startsWith('engine etcd 3.')");
    // Without a running node, there is no version.
    cluster.ok("node stop 1");
    page.until("document.querySelector('#engine').innerText === 'engine etcd'");
    wait_until("the status does not name etcd", || {
        cluster.ok("cluster status").lines().next().unwrap().ends_with(", etcd")
    });
}
