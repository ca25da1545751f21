//! The console says why clients fail, in the words of `kvctl status`.

use crate::console::browser::Browser;
use crate::support::TestCluster;
use crate::support::wait::wait_for;

/// Waits until the caption has the first line of the diagnosis, and then `rule`.
fn wait_for_caption(cluster: &TestCluster, page: &mut Browser, problem: &str, rule: &str) {
    wait_for(|| {
        let diagnosis = cluster.run("status -o json").out;
        let diagnosis: serde_json::Value = serde_json::from_str(&diagnosis).unwrap();
        let headline = diagnosis["diagnosis"][0].as_str().unwrap();
        let caption = page.text("#teach");
        let agrees = caption.to_lowercase().starts_with(headline) && headline.contains(problem);
        if agrees && caption.contains(rule) {
            Ok(())
        } else {
            Err(format!("{headline}: {caption}"))
        }
    });
}

#[test]
#[ignore = "needs Chromium"]
fn a_minority_is_explained_in_the_caption_and_in_the_menu() {
    let cluster = TestCluster::local(5);
    let page = &mut Browser::attach(&cluster);
    page.click("#traffic:enabled");
    cluster.ok("chaos partition 1,2|3,4,5");
    wait_for_caption(&cluster, page, "nodes 1 and 2 are cut off", "fewer than 3 of 5 nodes");
    page.click("#node-1[data-clients=failing] .clients");
    let title = page.text("#menu .menu-title small");
    assert!(title.strip_prefix("Its clients fail: ").is_some_and(|why| why.len() > 10), "{title}");
}

#[test]
#[ignore = "needs Chromium"]
fn full_and_slow_disks_are_explained() {
    let cluster = TestCluster::local(3);
    let page = &mut Browser::attach(&cluster);
    page.click("#traffic:enabled");
    cluster.ok("chaos disk full all --yes");
    wait_for_caption(&cluster, page, "disk", "have it on disk");
    cluster.ok("chaos heal");
    cluster.ok("chaos disk slow all 3s");
    wait_for_caption(&cluster, page, "stalled", "slow disks");
}
