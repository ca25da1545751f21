//! Access to the console.

use crate::console::http::Console;
use crate::support::TestCluster;

/// Expected status, description of the caller, and headers.
type Case<'c> = (u16, &'c str, &'c [(&'c str, &'c str)]);

#[test]
fn the_console_requires_its_own_origin_and_token() {
    let cluster = TestCluster::local(1);
    let console = Console::of(&cluster);
    let own = console.address.as_str();
    let port = own.rsplit_once(':').unwrap().1;
    let right = format!("Bearer {}", console.token);
    let (origin, by_name) = (format!("http://{own}"), format!("localhost:{port}"));
    let (evil, neighbour) = (format!("evil.example:{port}"), "http://127.0.0.1:1".to_owned());
    let pause = r#"{"node":1,"action":"pause"}"#;
    let act = "POST /console/act";
    let cases: &[Case<'_>] = &[
        (401, "no token", &[("Host", own)]),
        (401, "another token", &[("Host", own), ("Authorization", "Bearer 00")]),
        (403, "another name of this machine", &[("Host", &evil), ("Authorization", &right)]),
        (403, "no name", &[("Authorization", &right)]),
        (
            403,
            "another site",
            &[("Host", own), ("Authorization", &right), ("Origin", "http://evil.example")],
        ),
        (
            403,
            "another port of this machine",
            &[("Host", own), ("Authorization", &right), ("Origin", &neighbour)],
        ),
        (
            403,
            "a page of another site, as the browser says",
            &[("Host", own), ("Authorization", &right), ("Sec-Fetch-Site", "cross-site")],
        ),
    ];
    for (status, who, headers) in cases {
        let reads = ["GET /console/stream", "GET /console/history?before=9", "POST /console/get"];
        for line in [act, "POST /console/put"].into_iter().chain(reads) {
            let (got, body) = console.request(line, headers, pause);
            // HTTP/1.1 requires a Host header, so a request without one may also be malformed.
            assert!(got == *status || (got == 400 && *who == "no name"), "{who}: {got} {body}");
        }
    }
    let status = cluster.json("cluster status");
    assert_eq!(status["nodes"][0]["state"], "running", "nothing was done");

    // The page itself holds no secret, so anyone who uses a local name of this machine may load it.
    for host in [own, &by_name] {
        let (status, page) = console.request("GET /console", &[("Host", host)], "");
        assert_eq!(status, 200);
        assert!(page.contains("/console/console.js") && !page.contains(&console.token));
    }
    assert_eq!(console.request("GET /console", &[("Host", &evil)], "").0, 403);
    assert_eq!(console.request("POST /console", &[("Host", own)], "").0, 405);
    let right = [("Host", own), ("Authorization", right.as_str()), ("Origin", &origin)];
    assert_eq!(console.request("GET /console/act", &right, "").0, 405);
    assert_eq!(console.request("GET /console/nothing", &right, "").0, 404);
    for nonsense in ["", "{}", "[1]", r#"{"node":1,"action":"explode"}"#, &"x".repeat(20_000)] {
        assert_eq!(console.request(act, &right, nonsense).0, 400, "{nonsense:.40}");
    }
    assert_eq!(console.request("GET /console/history?before=x", &right, "").0, 400);
    // The same port always serves metrics.
    assert_eq!(console.request("GET /metrics", &[("Host", own)], "").0, 200);
}

#[test]
fn an_expired_token_is_replaced() {
    use std::time::{Duration, SystemTime};
    let cluster = TestCluster::local(1);
    let before = Console::of(&cluster);
    cluster.ok("cluster down");
    let file = std::fs::File::open(cluster.path().join("default/console.token")).unwrap();
    file.set_modified(SystemTime::now() - Duration::from_hours(8 * 24)).unwrap();
    cluster.ok("cluster up");
    let after = Console::of(&cluster);
    let status = |token: &str| {
        let headers = [("Host", "localhost"), ("Authorization", &format!("Bearer {token}"))];
        after.request("GET /console/throughput", &headers, "").0
    };
    assert_eq!([status(&before.token), status(&after.token)], [401, 200]);
}
