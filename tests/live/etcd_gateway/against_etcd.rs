//! Sends the same requests to a real etcd and to a node, and compares the responses.

use super::cases::{CASES, MustMatch};
use crate::support::etcd_client::addresses;
use crate::support::http::{HttpClient, HttpResponse};
use crate::support::{Kind, TestCluster};

/// Returns the store's revision.
fn revision(web: &HttpClient) -> u64 {
    let answer = web.post("/v3/kv/range", r#"{"key":"AA=="}"#).json();
    answer["header"]["revision"].as_str().unwrap().parse().unwrap()
}

/// Makes revisions relative to `base`, and masks the values that differ between clusters.
fn normalize(text: &str, base: u64) -> String {
    let mut common = String::new();
    let mut rest = text;
    while let Some(begin) = rest.find("\":\"") {
        let (before, after) = rest.split_at(begin + 3);
        common.push_str(before);
        let (value, after) = after.split_at(after.find('"').unwrap_or(after.len()));
        let name = before[..begin].rsplit('"').next().unwrap_or_default();
        match (name, value.parse::<u64>()) {
            ("cluster_id" | "member_id" | "raft_term", Ok(_)) => common.push('*'),
            ("revision" | "create_revision" | "mod_revision", Ok(revision)) => {
                common.push_str(&format!("@{}", revision - base));
            }
            _ => common.push_str(value),
        }
        rest = after;
    }
    common + rest
}

/// Replaces relative revisions: `@3` becomes the third revision after `base`.
fn resolve_revisions(text: &str, base: u64) -> String {
    (1..=9).fold(text.to_owned(), |text, number: u64| {
        text.replace(&format!("@{number}"), &(base + number).to_string())
    })
}

/// Headers to compare. Framing headers are excluded, because etcd sends its errors in chunks.
const HEADERS: [&str; 5] = [
    "content-type",
    "allow",
    "access-control-allow-origin",
    "access-control-allow-methods",
    "access-control-allow-headers",
];

#[test]
#[ignore = "needs etcd"]
fn a_node_answers_as_an_old_etcd_does() {
    compare("3.4", "3.5");
}

#[test]
#[ignore = "needs etcd"]
fn with_the_errors_of_3_6_a_node_answers_as_a_current_etcd_does() {
    compare("3.6", "3.6");
    compare("3.7", "3.6");
}

/// Compares an etcd of a series with a node that has these `--gateway-errors`.
fn compare(series: &str, errors: &str) {
    let etcd = TestCluster::builder(Kind::ExternalEtcd, 1).etcd(series).start();
    let options = format!("--gateway-errors {errors}");
    let cluster = TestCluster::builder(Kind::Local, 1).options(&options).start();
    let theirs = &HttpClient::at(&etcd.endpoint(1));
    let ours = &HttpClient::at(&addresses(&cluster)[0]);
    let bases = (revision(theirs), revision(ours));
    let is_old = errors == "3.5";
    let mut different = Vec::new();
    for (method, path, body, same) in CASES {
        if *same == if is_old { MustMatch::OnlyCurrent } else { MustMatch::OnlyOld } {
            continue;
        }
        let ask = |web: &HttpClient, base| {
            web.send(method, path, &resolve_revisions(body, base)).unwrap()
        };
        let (theirs, ours) = (ask(theirs, bases.0), ask(ours, bases.1));
        let text = |answer: &HttpResponse, base| {
            if *same == MustMatch::Code || (*same == MustMatch::OldText && !is_old) {
                let answer = answer.json();
                assert!(answer["message"].is_string() && answer["error"].is_string() == is_old);
                return answer["code"].to_string();
            }
            // Some builds of a current etcd put a space after each comma.
            normalize(&answer.body.replace(", \"", ",\"").replace(", {", ",{"), base)
        };
        let (text_of_theirs, text_of_ours) = (text(&theirs, bases.0), text(&ours, bases.1));
        let headers = |answer: &HttpResponse| {
            HEADERS.iter().map(|name| answer.header(name).to_owned()).collect::<Vec<_>>()
        };
        if theirs.status != ours.status
            || text_of_theirs != text_of_ours
            || headers(&theirs) != headers(&ours)
        {
            different.push(format!(
                "{method} {path} {body}\n  etcd: {} {text_of_theirs} {:?}\n  ours: {} \
                 {text_of_ours} {:?}",
                theirs.status,
                headers(&theirs),
                ours.status,
                headers(&ours)
            ));
        }
    }
    assert!(CASES.len() > 60 && different.is_empty(), "{}", different.join("\n"));
}

#[test]
fn the_comparison_detects_differences() {
    let ours =
        r#"{"header":{"cluster_id":"7","revision":"12"},"kvs":[{"key":"7","mod_revision":"11"}]}"#;
    let theirs =
        r#"{"header":{"cluster_id":"9","revision":"3"},"kvs":[{"key":"7","mod_revision":"2"}]}"#;
    let both =
        r#"{"header":{"cluster_id":"*","revision":"@2"},"kvs":[{"key":"7","mod_revision":"@1"}]}"#;
    assert_eq!((normalize(ours, 10), normalize(theirs, 1)), (both.to_owned(), both.to_owned()));
    assert_ne!(normalize(ours, 10), normalize(ours, 9));
    assert_eq!(resolve_revisions(r#"{"revision":"@2"}"#, 40), r#"{"revision":"42"}"#);
}
