//! `kvctl env` offers the endpoints that serve clients, with either engine.

use super::engine::engine;
use super::real_etcd::words;
use crate::support::Home;
use crate::support::http::HttpClient;
use crate::support::wait::wait_until;

fn offered(home: &Home, options: &str) -> Vec<String> {
    home.ok(&words(format!("env -o name {options}").trim_end()))
        .lines()
        .map(str::to_owned)
        .collect()
}

/// True if a linearizable read at `endpoint` succeeds.
fn serves(endpoint: &str) -> bool {
    HttpClient::at(endpoint).post("/v3/kv/range", r#"{"key":"YQ=="}"#).status == 200
}

fn a_learner_is_offered_only_after_its_promotion(engine: &str) {
    let home = Home::new();
    home.ok(&format!("cluster up -n 1 {engine}"));
    let own_port = offered(&home, "--client app");
    home.ok("member add --learner");
    let status = home.json("cluster status");
    let [voter, learner] = [0, 1].map(|at| status["nodes"][at]["grpc"].as_str().unwrap());
    let both = format!("--endpoints {learner},{voter}");

    assert!(serves(voter) && !serves(learner));
    assert_eq!(offered(&home, ""), [voter]);
    assert_eq!(offered(&home, "--client app"), own_port);
    // An endpoint that answers too late is offered.
    wait_until("the learner is among the given endpoints", || offered(&home, &both) == [voter]);
    wait_until("no warning says that the only endpoint is a learner", || {
        home.run(&["env", "--endpoints", learner]).err.contains("is a learner")
    });

    home.ok("member promote 2");
    assert_eq!(offered(&home, ""), [voter, learner]);
    assert_eq!(offered(&home, "--client app").len(), 2);
    wait_until("the new voter does not serve", || serves(learner));
    assert_eq!(offered(&home, &both), [learner, voter]);
}

#[test]
fn learners_of_kvraft_are_not_offered() {
    a_learner_is_offered_only_after_its_promotion("--engine kvraft");
}

#[test]
#[ignore = "needs etcd"]
fn learners_of_etcd_are_not_offered() {
    a_learner_is_offered_only_after_its_promotion(&engine());
}
