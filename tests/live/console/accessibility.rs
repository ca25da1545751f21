//! Accessibility of the page: screen readers, keyboard use, and small screens.

use serde_json::{Value, json};

use crate::console::browser::Browser;
use crate::console::http::url;
use crate::support::TestCluster;

fn open(cluster: &TestCluster, size: (u32, u32)) -> Browser {
    let mut page = Browser::open(&url(cluster), size);
    page.wait_for_leader();
    page
}

/// Returns the names of all elements with a role, as a screen reader gets them.
fn accessible_names(page: &mut Browser, role: &str) -> Vec<String> {
    let tree = page.command("Accessibility.getFullAXTree", json!({}));
    let nodes = tree["nodes"].as_array().unwrap().iter();
    let nodes = nodes.filter(|it| it["ignored"] == false && it["role"]["value"] == role);
    nodes.map(|it| it["name"]["value"].as_str().unwrap_or_default().to_owned()).collect()
}

fn press(page: &mut Browser, key: &str, code: u32) {
    for kind in ["rawKeyDown", "keyUp"] {
        let event = json!({ "type": kind, "key": key, "code": key, "windowsVirtualKeyCode": code });
        page.command("Input.dispatchKeyEvent", event);
    }
}

/// Returns the focused element, and true if the focus is visible.
fn focused(page: &mut Browser) -> (String, bool) {
    let found = page.evaluate(
        "(() => { const it = document.activeElement; const style = getComputedStyle(it); \
         const wide = (name) => it.querySelector(name) && \
           parseFloat(getComputedStyle(it.querySelector(name)).strokeWidth); \
         const ringed = style.outlineStyle !== 'none' && parseFloat(style.outlineWidth) >= 2; \
         return [it.id || it.textContent.trim(), \
           ringed || wide('.frame') === 4 || wide('.wire') === 6]; })()",
    );
    (found[0].as_str().unwrap().to_owned(), found[1] == true)
}

#[test]
#[ignore = "needs Chromium"]
fn a_screen_reader_gets_roles_states_and_the_leader() {
    let cluster = TestCluster::local(3);
    let mut page = open(&cluster, (1400, 900));
    page.command("Accessibility.enable", json!({}));
    let old = cluster.leader();
    let term = cluster.json("cluster status")["term"].clone();
    let buttons = accessible_names(&mut page, "button");
    let one = |start: &str| buttons.iter().filter(|name| name.starts_with(start)).count();
    let leads = format!("node {old}, leader, term {term}, running, committed ");
    assert_eq!(one(&leads), 1, "{buttons:?}");
    assert_eq!((one("node "), one("link between node ")), (3, 3), "{buttons:?}");
    assert_eq!(one("link between node 1 and 2: no fault"), 1, "{buttons:?}");
    assert!(buttons.iter().all(|name| !name.is_empty()), "{buttons:?}");
    for (role, name) in [
        ("region", "the cluster"),
        ("region", "active faults"),
        ("region", "write and read a key"),
        ("combobox", "Through"),
        ("textbox", "Key"),
        ("textbox", "Value"),
        ("group", "event filters"),
        ("main", ""),
        ("heading", "What happened"),
        ("table", ""),
    ] {
        assert!(accessible_names(&mut page, role).iter().any(|it| it == name), "{role} {name}");
    }

    cluster.ok("chaos cut 1-2");
    page.until("document.querySelector('#link-1-2').dataset.fault === 'cut'");
    let buttons = accessible_names(&mut page, "button");
    assert!(buttons.contains(&"link between node 1 and 2: cut".to_owned()), "{buttons:?}");
    assert!(buttons.iter().any(|name| name.starts_with("heal fault ")), "{buttons:?}");
    cluster.ok("chaos heal");

    cluster.ok(&["chaos", "pause", &old.to_string()]);
    page.until(&format!(
        "/^node [^{old}] leads in term/.test(document.querySelector('#live').textContent)"
    ));
    let announcement = page.evaluate("document.querySelector('#live').textContent");
    let tree = page.command("Accessibility.getFullAXTree", json!({}));
    let nodes = tree["nodes"].as_array().unwrap();
    let is_live = |it: &&Value| {
        let properties = it["properties"].as_array().into_iter().flatten();
        let live = properties.clone().any(|it| it["name"] == "live" && it["value"]["value"] != "");
        it["role"]["value"] == "status" && live
    };
    let children = nodes.iter().filter(is_live).flat_map(|it| it["childIds"].as_array().unwrap());
    let spoken = children.filter_map(|id| nodes.iter().find(|it| it["nodeId"] == *id));
    let spoken: Vec<_> = spoken.map(|it| it["name"]["value"].clone()).collect();
    assert!(spoken.contains(&announcement), "{spoken:?}");
    let buttons = accessible_names(&mut page, "button");
    let paused = format!("node {old}, paused, unknown since ");
    assert!(buttons.iter().any(|it| it.starts_with(&paused) && it.ends_with(", paused")));
}

#[test]
#[ignore = "needs Chromium"]
fn the_keyboard_reaches_everything_with_visible_focus() {
    let cluster = TestCluster::local(3);
    let mut page = open(&cluster, (1400, 900));
    cluster.ok("chaos cut 1-2");
    page.until("!document.querySelector('#heal-all').disabled");
    let mut reached = Vec::new();
    for _ in 0..40 {
        press(&mut page, "Tab", 9);
        let (what, is_seen) = focused(&mut page);
        // After a full round, the focus leaves the page or returns to the first link.
        if reached.contains(&what)
            || page.evaluate("document.activeElement === document.body") == true
        {
            break;
        }
        assert!(is_seen, "{what} has the focus but no focus indicator");
        reached.push(what);
    }
    let wanted = [
        "Skip to the ring of nodes",
        "split-open",
        "heal-all",
        "theme",
        "keys",
        "✕",
        "node-1",
        "data-node",
        "data-key",
        "data-value",
        "data-write",
        "data-read",
        "data-stale",
        "outcomes-box",
        "all",
        "elections",
        "members",
        "timeline-box",
    ];
    for what in wanted {
        assert!(reached.iter().any(|it| it == what), "{what} is not among {reached:?}");
    }

    // In the ring, arrow keys move between nodes, then between their links. The same works in a
    // menu.
    page.evaluate("document.querySelector('#node-2').focus()");
    for node in ["node-3", "node-1", "node-2"] {
        press(&mut page, "ArrowRight", 39);
        assert_eq!(focused(&mut page), (node.to_owned(), true));
    }
    press(&mut page, "ArrowDown", 40);
    assert_eq!(focused(&mut page), ("link-1-2".to_owned(), true));
    press(&mut page, "ArrowRight", 39);
    assert_eq!(focused(&mut page), ("link-2-3".to_owned(), true));
    press(&mut page, "Enter", 13);
    page.until("!document.querySelector('#menu').hidden");
    assert!(focused(&mut page).1);
    let items = accessible_names(&mut page, "menuitem");
    assert!(items.iter().any(|name| name.starts_with("Cut")), "{items:?}");
    press(&mut page, "Escape", 27);
    assert_eq!(focused(&mut page), ("link-2-3".to_owned(), true));

    // In the dialog for a split, arrow keys move a node to another group.
    press(&mut page, "s", 83);
    page.until("document.querySelector('#split').open");
    assert!(focused(&mut page).1);
    assert_eq!(accessible_names(&mut page, "radiogroup"), ["node 1", "node 2", "node 3"]);
    press(&mut page, "Tab", 9);
    press(&mut page, "ArrowRight", 39);
    page.until("document.querySelector('#split-summary').textContent.startsWith('1 | 3 | 2')");
    press(&mut page, "Escape", 27);
    page.until("document.activeElement.id === 'link-2-3'");
    press(&mut page, "w", 87);
    assert_eq!(focused(&mut page), ("data-key".to_owned(), true));
}

/// Finds text smaller than 12 px, and touch targets smaller than 40 px.
const TOO_SMALL: &str = "(() => { \
    const found = []; \
    const walk = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT); \
    while (walk.nextNode()) { \
      const text = walk.currentNode.textContent.trim(); \
      const it = walk.currentNode.parentElement; \
      const style = getComputedStyle(it); \
      const scale = it.ownerSVGElement ? it.getScreenCTM().a : 1; \
      if (text === '' || it.closest('.unseen, noscript') || !it.getClientRects().length) continue; \
      if (parseFloat(style.fontSize) * scale < 11.99) found.push(`${text}: ${style.fontSize}`); \
    } \
    for (const it of document.querySelectorAll( \
        'button, .node, select, .fields input, #split-nodes label')) { \
      const box = it.getBoundingClientRect(); \
      if (box.width && Math.min(box.width, box.height) < 39.9) \
        found.push(`${it.id || it.textContent}: ${box.width} x ${box.height}`); \
    } \
    for (const it of document.querySelectorAll('.touch')) \
      if (parseFloat(getComputedStyle(it).strokeWidth) * it.getScreenCTM().a < 39.9) \
        found.push(it.parentElement.id); \
    return found; })()";

#[test]
#[ignore = "needs Chromium"]
fn on_a_phone_nothing_is_too_small_to_read_or_to_touch() {
    let cluster = TestCluster::local(5);
    let mut page = open(&cluster, (390, 844));
    let narrow = json!({ "width": 390, "height": 844, "deviceScaleFactor": 1, "mobile": true });
    page.command("Emulation.setDeviceMetricsOverride", narrow);
    cluster.ok("chaos pause 1");
    cluster.ok("chaos delay 20ms --links 2-3");
    page.until("document.querySelectorAll('#faults [data-fault-id]').length === 2");
    page.until("document.querySelector('#node-1').dataset.unknown === 'true'");
    assert_eq!(page.evaluate(TOO_SMALL), json!([]));
    page.click("#node-2");
    page.until("!document.querySelector('#menu').hidden");
    assert_eq!(page.evaluate(TOO_SMALL), json!([]));
    page.click("#menu [data-act=pause]");
    page.until("document.querySelector('#node-2').dataset.state === 'paused'");
    page.click("#heal-all");
    page.until("!document.querySelector('#receipt').hidden");
    assert_eq!(page.evaluate(TOO_SMALL), json!([]));
    page.click("#data-write");
    page.until("document.querySelector('#outcomes .result b')");
    page.click("#split-open");
    page.until("document.querySelector('#split').open");
    assert_eq!(page.evaluate(TOO_SMALL), json!([]));
    let right_edge = "document.querySelector('#split').getBoundingClientRect().right";
    assert_eq!(page.evaluate(&format!("{right_edge} <= 390")), true);
    page.click("#split-no");
    page.click("#keys");
    page.until("document.querySelector('#help').open");
    assert_eq!(page.evaluate(TOO_SMALL), json!([]));
    assert_eq!(page.evaluate("document.documentElement.scrollWidth <= innerWidth"), true);
}

#[test]
#[ignore = "needs Chromium"]
fn reduced_motion_disables_all_animations() {
    let cluster = TestCluster::local(3);
    let mut page = open(&cluster, (1400, 900));
    page.until("document.getAnimations().length > 0");
    let still = json!({ "features": [{ "name": "prefers-reduced-motion", "value": "reduce" }] });
    page.command("Emulation.setEmulatedMedia", still);
    page.until("document.getAnimations().length === 0");
}
