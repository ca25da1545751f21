//! Sends the same requests about users and rights to etcd and to kvraft, and compares the answers.
//!
//! `differences.toml` lists where Debian's etcd 3.4 deviates from the rules in `docs/security.md`.

mod request;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Deserialize;

use crate::support::etcd_client::{Client, addresses, connect};
use crate::support::{Kind, TestCluster, block_on};

/// Each line is one or more callers, a colon, and a request that each of them sends.
const SCRIPT: &str = include_str!("script.txt");

const STEP_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Deserialize)]
struct Differences {
    difference: Vec<Difference>,
}

/// Requests whose answers differ for each of the callers.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Difference {
    callers: Vec<String>,
    requests: Vec<String>,
    /// Beginnings of the two answers.
    etcd: String,
    kvraft: String,
    /// Quotation from `docs/security.md`.
    rule: String,
}

fn steps() -> Vec<(&'static str, &'static str)> {
    let lines = SCRIPT.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let of_line = |line: &'static str| {
        let (callers, request) = line.split_once(": ").expect(line);
        let callers = if callers == "*" { "nobody forged carol bob alice root" } else { callers };
        callers.split(' ').map(move |caller| (caller, request))
    };
    lines.flat_map(of_line).collect()
}

/// Returns the answers to the script. Step `n` goes to the node `n + shift`.
async fn play(nodes: &[Client], shift: usize) -> Vec<String> {
    let forged = ("forged".to_owned(), "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA.1".to_owned());
    let (mut tokens, mut answers) = (BTreeMap::from([forged]), Vec::new());
    for (number, (caller, line)) in steps().into_iter().enumerate() {
        let token = tokens.get(caller).map(String::as_str);
        let client = nodes[(number + shift) % nodes.len()].with_token(token);
        let words: Vec<_> =
            line.split(' ').map(|word| if word == "''" { "" } else { word }).collect();
        let send = async {
            let ["login", user, password] = words[..] else {
                return request::send(&client, &words).await;
            };
            tokens.insert(user.to_owned(), client.authenticate(user, password).await?);
            Ok(String::new())
        };
        let answer = tokio::time::timeout(STEP_TIMEOUT, send).await;
        let answer = answer.unwrap_or_else(|_| panic!("no answer to `{caller}: {line}`"));
        answers.push(match answer {
            Ok(content) => format!("OK {content}"),
            Err(status) => format!("{:?}: {}", status.code(), status.message()),
        });
    }
    answers
}

#[test]
#[ignore = "needs etcd"]
fn every_node_decides_on_users_and_rights_as_etcd_does() {
    let Differences { difference: known } =
        toml::from_str(include_str!("differences.toml")).unwrap();
    let etcd = TestCluster::builder(Kind::ExternalEtcd, 1).etcd("3.6").start();
    let theirs = block_on(async { play(&connect(&etcd.endpoints()).await, 0).await });
    for shift in 0..kvraft_sweep::size(1, 3) {
        let cluster = TestCluster::builder(Kind::Local, 3).in_memory().start();
        let addresses = addresses(&cluster);
        let ours = block_on(async { play(&connect(&addresses).await, shift).await });
        let (mut same, mut seen, mut unexpected) = (0, BTreeSet::new(), String::new());
        for (((caller, request), ours), theirs) in steps().into_iter().zip(ours).zip(&theirs) {
            let explains = |it: &Difference| {
                it.callers.iter().any(|it| it == caller)
                    && it.requests.iter().any(|it| it == request)
                    && theirs.starts_with(&it.etcd)
                    && ours.starts_with(&it.kvraft)
            };
            match known.iter().position(explains) {
                _ if ours == *theirs => same += 1,
                Some(position) => drop(seen.insert((position, caller, request))),
                None => {
                    unexpected += &format!("{caller}: {request}\n  etcd {theirs}\n  ours {ours}\n")
                }
            }
        }
        assert!(unexpected.is_empty(), "answers differ:\n{unexpected}");
        let listed: usize = known.iter().map(|it| it.callers.len() * it.requests.len()).sum();
        assert_eq!(seen.len(), listed, "some listed differences do not occur: {seen:#?}");
        assert!(same >= 300, "only {same} answers are the same");
    }
}

#[test]
fn each_difference_cites_a_rule() {
    let Differences { difference: known } =
        toml::from_str(include_str!("differences.toml")).unwrap();
    let rules = include_str!("../../../../docs/security.md")
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    known.iter().for_each(|it| assert!(it.rule.len() > 10 && rules.contains(&it.rule), "{it:?}"));
}
