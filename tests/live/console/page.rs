//! The page in a real browser, on a running cluster.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::time::Instant;

use crate::console::browser::Browser;
use crate::console::http::{Console, url};
use crate::console::learn::resize;
use crate::support::{Kind, TestCluster};

#[test]
#[ignore = "needs Chromium"]
fn the_leader_is_paused_by_a_click_and_another_one_leads() {
    let cluster = TestCluster::local(5);
    let mut page = Browser::attach(&cluster);
    page.until("document.querySelectorAll('[id^=node-]').length === 5");
    page.wait_for_leader();
    let shows = cluster.leader();
    page.until(&format!("document.querySelector('#leader').textContent.includes('{shows}')"));
    // The token is not left where others could see it.
    assert_eq!(page.evaluate("location.hash"), "");

    page.click(&format!("#node-{shows}"));
    page.click("[data-act=pause]");
    let paused = Instant::now();
    page.until(&format!("document.querySelector('#node-{shows}').dataset.state === 'paused'"));
    page.until(&format!("document.querySelector('#node-{shows}').dataset.unknown === 'true'"));
    page.until(&format!(
        "(() => {{ const leader = document.querySelector('[data-role=leader]'); \
         return leader && leader.id !== 'node-{shows}' && leader.dataset.unknown === 'false'; }})()"
    ));
    println!("another one leads in the picture after {:?}", paused.elapsed());
    let headline = "document.querySelector('#status-line').textContent";
    page.until(&format!("{headline} === 'node {shows} is paused; writes continue'"));
    page.click(&format!("#node-{shows}"));
    page.click("[data-act=resume]");
    page.until(&format!("document.querySelector('#node-{shows}').dataset.state === 'running'"));

    // No fault is active, but a paused node can still be healed.
    page.click(&format!("#node-{shows}"));
    page.click("[data-act=pause]");
    page.until("!document.querySelector('#heal-all').disabled");
    page.click("#heal-all");
    page.until(&format!("document.querySelector('#node-{shows}').dataset.state === 'running'"));
}

#[test]
#[ignore = "needs Chromium"]
fn an_isolated_former_leader_keeps_its_commit_index() {
    let cluster = TestCluster::local(3);
    cluster.ok("put k v");
    let former = cluster.leader();
    cluster.ok(&["chaos", "isolate", &former.to_string()]);
    let mut page = Browser::attach(&cluster);
    page.until(&format!(
        "document.querySelector('[data-role=leader]:not(#node-{former})') && \
         /^commit [1-9]/.test(document.querySelector('#node-{former} .figure').textContent) && \
         document.querySelector('#node-{former}').dataset.role === 'pre-candidate'"
    ));
}

#[test]
#[ignore = "needs Chromium"]
fn the_page_shows_the_cluster_and_acts_on_it_with_tls_and_users() {
    let cluster = TestCluster::start(Kind::Tls, 3);
    cluster.ok("user add root --no-password");
    cluster.ok("auth enable");
    let mut page = Browser::attach(&cluster);
    page.wait_for_leader();
    assert_eq!(page.evaluate("location.protocol"), "https:");
    page.click("#node-1");
    page.click("[data-act=pause]");
    page.until("document.querySelector('#node-1').dataset.state === 'paused'");
}

#[test]
#[ignore = "needs Chromium"]
fn the_charts_of_a_new_page_include_earlier_samples() {
    let cluster = TestCluster::local(3);
    cluster.ok("bench --duration 3s --clients 4");
    let mut page = Browser::attach(&cluster);
    // The line has several points, although this page has only seen an idle cluster.
    let line = "document.querySelector('#chart-writes path').getAttribute('d')";
    page.until(&format!("({line} ?? '').split('L').length > 4"));
}

#[test]
#[ignore = "needs Chromium"]
fn an_import_does_not_flatten_the_chart_of_later_writes() {
    let cluster = TestCluster::local(1);
    let mut page = Browser::attach(&cluster);
    page.wait_for_leader();
    page.evaluate(
        "import('/console/charts.js').then(({ Charts }) => {
            const charts = new Charts();
            const rates = [...Array(30).fill(800), 0, ...Array(5).fill(20)];
            charts.remember(rates.map((writes, second) => (
                { at_millis: second * 1000, writes, reads: 0, failed: 0, commit_millis: 1 }
            )));
            charts.update({ now: rates.length * 1000 });
            const { path } = charts.charts[0].parts;
            const last = path.getPointAtLength(path.getTotalLength());
            window.heightOfLast = 1 - last.y / path.ownerSVGElement.viewBox.baseVal.height;
        })",
    );
    page.until("window.heightOfLast");
    let height = page.evaluate("window.heightOfLast").as_f64().unwrap();
    assert!(height > 0.2, "ordinary writes reach only {height} of the chart's height");
}

#[test]
#[ignore = "needs Chromium"]
fn a_fault_is_drawn_and_summarised_when_it_ends() {
    let cluster = TestCluster::local(3);
    let mut page = Browser::attach(&cluster);
    page.wait_for_leader();
    cluster.ok("chaos cut 1-2");
    page.until("document.querySelector('#link-1-2').dataset.fault === 'cut'");
    page.until("document.querySelector('#faults [data-fault-id]')");
    cluster.ok("chaos delay 30ms --links 2-3");
    page.until("document.querySelector('#link-2-3').dataset.fault === 'delay'");
    page.until("document.querySelector('#timeline').textContent.includes('delay 30ms on 2-3')");
    page.click("#heal-all");
    page.until("document.querySelector('#receipt').textContent.includes('committed')");
    page.until("document.querySelector('#link-1-2').dataset.fault === 'none'");
    assert_eq!(cluster.json("chaos status")["faults"], serde_json::json!([]));

    // A fault that ends by itself also gets a receipt.
    cluster.ok("chaos cut 1-3 --for 300ms");
    page.until("document.querySelector('#receipt').textContent.includes('it expired')");
    page.until("document.querySelector('#receipt').textContent.includes('cut on 1-3')");
    page.until("document.querySelector('#receipt').textContent.includes('committed')");
}

#[test]
#[ignore = "needs Chromium"]
fn a_clients_fault_is_shown_and_healed() {
    let cluster = TestCluster::local(1);
    cluster.ok("env --client app");
    cluster.ok("chaos client refuse app");
    let mut page = Browser::attach(&cluster);
    page.until("document.querySelector('#faults')?.textContent.includes('app (fired once)')");
    page.click("#faults button");
    page.until("document.querySelector('#receipt').textContent.includes('client refuse app')");
    assert_eq!(cluster.ok("chaos status -o name"), "");
}

#[test]
#[ignore = "needs Chromium"]
fn a_flapping_fault_is_drawn_in_its_current_state() {
    let cluster = TestCluster::local(3);
    let mut page = Browser::attach(&cluster);
    page.wait_for_leader();
    assert_eq!(page.evaluate("document.querySelector('#flaps').hidden"), true);
    cluster.ok("chaos cut 1-2 --flap 700ms/700ms");
    let link = "document.querySelector('#link-1-2').dataset";
    let chip = "document.querySelector('#faults [data-fault-id]').textContent";
    for _ in 0..2 {
        page.until(&format!("{link}.flaps === 'true' && {link}.fault === 'cut'"));
        page.until(&format!("{link}.fault === 'cut' && {chip}.includes('on now')"));
        page.until(&format!("{link}.fault === 'none' && {chip}.includes('off now')"));
    }
    assert_eq!(page.evaluate("document.querySelector('#flaps').hidden"), false);
    cluster.ok("chaos heal");
    page.until(&format!("{link}.flaps === 'false'"));
    // Too fast to follow, so the page shows it without blinking.
    cluster.ok("chaos cut 1-2 --flap 50ms/50ms");
    page.until(&format!("{link}.flaps === 'true' && {link}.fault === 'cut'"));
}

#[test]
#[ignore = "needs Chromium"]
fn only_refusals_by_the_quorum_guard_can_be_overridden() {
    let cluster = TestCluster::builder(Kind::Local, 1).setting("protected = true").start();
    let mut page = Browser::attach(&cluster);
    page.wait_for_leader();
    // The action was offered while the node ran. It is impossible now, and no confirmation can
    // change that.
    page.click("#node-1");
    page.until("document.querySelector('[data-act=pause]')");
    cluster.ok("node stop 1 --yes");
    page.click("[data-act=pause]");
    page.until("document.querySelector('.notice.failed')");
    assert_eq!(page.evaluate("document.querySelector('#refused').open"), false);
    // Otherwise a sample from before the stop could satisfy the next condition.
    page.until("document.querySelector('#node-1').dataset.state === 'stopped'");
    cluster.ok("node start 1");
    page.until("document.querySelector('#node-1[data-role=leader][data-state=running]')");

    page.click("#node-1");
    page.click("[data-act=stop]");
    page.until("document.querySelector('#refused').open");
    page.until("document.querySelector('#refused-words').textContent.includes('protected')");
    page.click("#refused-no");
    assert_eq!(page.evaluate("document.querySelector('#node-1').dataset.state"), "running");
    page.click("#node-1");
    page.click("[data-act=stop]");
    page.click("#refused[open] #refused-yes");
    page.until("document.querySelector('#node-1').dataset.state === 'stopped'");
}

#[test]
#[ignore = "needs Chromium"]
fn without_its_token_or_its_supervisor_nothing_looks_healthy() {
    let cluster = TestCluster::local(1);
    let url = url(&cluster);
    let (bare, _) = url.split_once('#').unwrap();
    let mut page = Browser::open(bare, (400, 800));
    page.until("document.body?.innerText.includes('kvctl console')");
    assert_eq!(page.evaluate("document.querySelectorAll('[data-role=leader]').length"), 0);
    drop(page);

    let mut page = Browser::open(&url, (400, 800));
    page.wait_for_leader();
    // Nothing is wider than a phone's screen.
    assert_eq!(page.evaluate("document.documentElement.scrollWidth <= innerWidth"), true);
    cluster.ok("cluster down");
    page.until("document.querySelector('#node-1').dataset.unknown === 'true'");
    cluster.ok("cluster up");
    page.until("document.querySelector('#node-1').dataset.unknown === 'false'");
}

#[test]
#[ignore = "needs Chromium"]
fn a_program_that_takes_the_supervisors_port_does_not_get_the_token() {
    let cluster = TestCluster::local(1);
    let console = Console::of(&cluster);
    let mut page = Browser::open(&url(&cluster), (400, 800));
    page.wait_for_leader();
    cluster.ok("cluster down");
    let impostor = TcpListener::bind(&console.address).unwrap();
    // The supervisor returns on another port, so the impostor can relay its valid answers.
    cluster.ok("cluster up");
    let moved = Console::of(&cluster);
    let (seen, requests) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        for mut stream in impostor.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head = lines.take_while(|line| !line.is_empty()).collect::<Vec<_>>().join("\n");
            let Some((request, _)) = head.split_once(" HTTP/") else { continue };
            let (status, body) = moved.request(request, &[("Host", "localhost")], "");
            seen.send(head).unwrap();
            // The page may have given up on this request.
            let _ = write!(stream, "HTTP/1.1 {status} Relayed\r\nConnection: close\r\n\r\n{body}");
        }
    });
    page.until("!document.querySelector('#locked').hidden");
    let requests: String = requests.try_iter().collect();
    assert!(!requests.is_empty() && !requests.contains(&console.token), "{requests}");
    assert_eq!(page.evaluate("sessionStorage.length"), 0);
}

#[test]
#[ignore = "needs Chromium"]
fn a_click_makes_a_node_lie_and_the_page_shows_its_conviction() {
    let cluster = TestCluster::start(Kind::Byzantine, 4);
    let mut page = Browser::attach(&cluster);
    page.until("document.querySelectorAll('[data-role=voter]').length === 4");
    assert_eq!(page.evaluate("document.querySelector('#term-label').textContent"), "view");
    page.click("#node-3");
    page.click("[data-fault=equivocate]");
    page.until("document.querySelector('#refused[open]')?.textContent.includes('for good')");
    page.click("#refused-yes");
    page.until("document.querySelector('#node-3').textContent.includes('lying')");
    cluster.convict(3);
    page.until("document.querySelector('#node-3').textContent.includes('convicted')");
    page.until("document.querySelector('#teach').textContent.includes('Node 3 has signed two')");
}

#[test]
#[ignore = "needs Chromium"]
fn the_report_begins_with_the_verdict_and_the_timeline_and_has_one_count_of_keys() {
    let cluster = TestCluster::local(1);
    let trial = ["verify", "--duration", "1s", "--faults", "none", "--workloads", "lease,watch"];
    let run = cluster.json(&trial);
    let url = format!("file://{}", run["report"].as_str().unwrap());
    let mut page = Browser::open(&url, (1366, 768));
    page.until("document.querySelectorAll('.card')[1].querySelector('#plot')");
    assert!(page.text(".card").starts_with("valid"));
    let counts = page.evaluate(r"document.body.innerText.match(/\d+ keys\b(?! each)/g)");
    assert_eq!(counts, serde_json::json!([format!("{} keys", run["check"]["keys"])]));
}

#[test]
#[ignore = "needs Chromium"]
fn the_report_of_a_byzantine_trial_names_no_leaders() {
    let cluster = TestCluster::start(Kind::Byzantine, 4);
    let run = cluster.json("verify --duration 1s --clients 2 --faults none");
    let mut page =
        Browser::open(&format!("file://{}", run["report"].as_str().unwrap()), (1400, 900));
    page.until("document.body.innerText.includes('faults injected')");
    assert_eq!(page.evaluate("document.body.innerText.includes('leader changes ·')"), false);
}

#[test]
#[ignore = "needs Chromium"]
fn the_report_of_a_scenario_opens_with_its_steps_and_fits_a_phone() {
    let cluster = TestCluster::local(1);
    let file = cluster.file("day.toml");
    let scenario = "name = 'day'\nteaches = 'A pause.'\nnodes = 1\nlasts = '3s'\n[[step]]\n\
                    name = '<b>nap</b>'\ndo = 'pause 1'\nfor = '1s'\nexpect = '2 voters'\n";
    std::fs::write(&file, scenario).unwrap();
    let report = cluster.file("day.html");
    assert_eq!(cluster.run(&format!("chaos run {file} --report {report}")).code, 4);
    let mut page = Browser::open(&format!("file://{report}"), (390, 844));
    page.until("document.querySelectorAll('.card')[2]?.querySelector('#plot')");
    resize(&mut page, (390, 844));
    assert_eq!(page.text("h1"), "day");
    assert!(page.text(".steps").contains("1. <b>nap</b>"));
    assert!(page.text(".steps .broken").starts_with("2 voters: 1"));
    assert_eq!(page.evaluate("document.body.innerText.match(/not tested/g).length"), 1);
    page.until("document.documentElement.scrollWidth <= 390");
}
