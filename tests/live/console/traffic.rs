//! The console's traffic and headline, compared with what kvctl's own requests find.

use serde_json::{Value, json};

use crate::console::browser::Browser;
use crate::console::http::{Console, Stream, url};
use crate::support::wait::wait_until;
use crate::support::{Kind, TestCluster};

const PREFIX: &str = "kvraft-console/traffic/";

fn keys_through(cluster: &TestCluster, node: u64) -> usize {
    cluster.ok(&["scan", PREFIX, "-o", "name", "--node", &node.to_string()]).lines().count()
}

fn wait_for_clients(traffic: &mut Stream, wanted: &[&str]) {
    traffic.until("the clients are in other states", |it| {
        let clients = it.state.as_object().into_iter().flat_map(|it| it.values());
        clients.map(|client| client["state"].as_str().unwrap()).eq(wanted.iter().copied())
    });
}

fn wait_for_headline(console: &Console, nodes: &str, writes: &str) {
    console.stream().until("the headline is another one", |it| {
        it.state["headline"]["nodes"] == nodes && it.state["headline"]["writes"] == writes
    });
}

crate::on_kinds!(the_clients_of_a_node_that_is_cut_off_fail:
    local, byzantine = "slow", etcd = "needs etcd");
/// Cuts node 1 off under traffic, and ends the traffic meanwhile.
fn the_clients_of_a_node_that_is_cut_off_fail(kind: Kind) {
    let cluster = &TestCluster::start(kind, 3);
    let nodes = cluster.endpoints().len();
    cluster.ok("put kvraft-console/mine stays");
    let console = Console::of(cluster);
    let mut traffic = console.traffic(&Value::Null);
    let mut states = vec!["succeeding"; nodes];
    wait_for_clients(&mut traffic, &states);
    assert_eq!(keys_through(cluster, 2), nodes);

    cluster.ok("chaos isolate 1");
    states[0] = "failing";
    wait_for_clients(&mut traffic, &states);
    wait_for_headline(&console, "node 1 is cut off", "writes continue");
    cluster.ok("put k v");

    drop(traffic);
    wait_until("the keys stay", || keys_through(cluster, 2) == 0);
    assert_eq!(cluster.ok("get kvraft-console/mine"), "stays\n");
}

#[test]
#[ignore = "slow"]
fn a_write_that_arrives_after_the_removal_is_removed_too() {
    let cluster = TestCluster::builder(Kind::Local, 3).steady_leader().start();
    let late = cluster.leader() % 3 + 1;
    let other = cluster.leader();
    let mut traffic = Console::of(&cluster).traffic(&Value::Null);
    wait_for_clients(&mut traffic, &["succeeding"; 3]);
    cluster.ok(&["chaos", "stall", "--links", &format!("{late}:all")]);
    traffic.until("no write is held", |it| it.state[late.to_string()]["state"] == "failing");
    drop(traffic);
    wait_until("the keys stay", || keys_through(&cluster, other) == 0);

    cluster.ok("chaos heal");
    // This write follows the held ones on the same link.
    cluster.ok(&["put", "k", "v", "--node", &late.to_string()]);
    wait_until("the late write stays", || keys_through(&cluster, other) == 0);
}

#[test]
fn only_a_user_with_rights_has_traffic_and_the_end_of_the_cluster_removes_it() {
    let cluster = TestCluster::local(1);
    cluster.add_user("bob");
    cluster.ok("role add traffic");
    cluster.ok(&["role", "grant-permission", "traffic", "readwrite", PREFIX, "--prefix"]);
    cluster.ok("user grant-role bob traffic");
    let cluster = cluster.with_users();
    let console = Console::of(&cluster);
    let alice = json!({ "user": "alice", "password": "alice-password" });
    for (login, reason) in [(&Value::Null, "enter a name"), (&alice, PREFIX)] {
        console.traffic(login).until("the user is not denied", |it| {
            it.state["reason"].as_str().is_some_and(|it| it.contains(reason))
        });
    }

    let bob = json!({ "user": "bob", "password": "bob-password" });
    let mut pages = Vec::from_iter((0..4).map(|_| console.traffic(&bob)));
    pages.iter_mut().for_each(|page| wait_for_clients(page, &["succeeding"]));
    assert_eq!(console.post("/traffic", &json!({ "login": bob })).0, 409);
    cluster.ok("cluster down");
    cluster.ok("cluster up");
    assert_eq!(cluster.ok(&["scan", PREFIX, "--user", "bob:bob-password"]), "");
}

#[test]
#[ignore = "needs Chromium"]
fn the_page_tells_the_story_of_a_partition() {
    let cluster = TestCluster::local(5);
    let mut page = Browser::open(&url(&cluster), (1366, 768));
    let clients = "[...document.querySelectorAll('.node')].map((it) => it.dataset.clients).join()";
    page.click("#traffic:enabled");
    page.until(&format!("{clients} === Array(5).fill('succeeding').join()"));
    page.until("parseFloat(document.querySelector('#chart-writes .figure').textContent) > 0");

    cluster.ok("chaos partition 1,2|3,4,5");
    page.until(&format!("{clients} === 'failing,failing,succeeding,succeeding,succeeding'"));
    let headline = "document.querySelector('#status-line').textContent";
    page.until(&format!("{headline} === 'nodes 1 and 2 are cut off; writes continue'"));

    // Both the receipt and a notice appear together with new events.
    page.click("#heal-all");
    page.until("!document.querySelector('#receipt').hidden");
    page.click("#node-5");
    page.click("[data-act=kill]");
    page.until(
        "(() => { const box = document.querySelector('#timeline-box').getBoundingClientRect(); \
         const last = document.querySelector('#timeline li:last-child').getBoundingClientRect(); \
         return document.querySelector('#timeline [data-kind=node-killed]') && \
         last.bottom <= box.bottom + 1 && box.height >= 7 * 22; })()",
    );
    assert_eq!(page.evaluate("document.querySelector('#newer').hidden"), true);

    drop(page);
    wait_until("the keys outlast the page", || keys_through(&cluster, 3) == 0);
}
