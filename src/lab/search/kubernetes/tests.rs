//! Plans, findings and classification for made-up runs of controllers.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};

use super::record::KubernetesRecord;
use crate::catalogue::Setting;
use crate::classification::{FailureKind, classify};
use crate::findings::{EndState, find};
use crate::planner::Planner;
use crate::record::{Change, FaultRecord, RunRecord};
use crate::scenarios::{assert_reads_back, describe, empty_scenario, with_steps};
use kvraft_chaos::FaultId;
use kvraft_chaos::client::Method;
use kvraft_control::call_record::CallRecord;
use kvraft_kube_apiserver::audit::{ApiRequest, Target};

/// Run in which each step takes ten milliseconds. The command's user is `app`.
struct Run(RunRecord);

impl Run {
    fn new() -> Run {
        let kubernetes = Some(KubernetesRecord::new("app"));
        Run(RunRecord { exit_code: Some(0), kubernetes, ..RunRecord::default() })
    }

    fn now(&self) -> u64 {
        self.0.ended_micros()
    }

    fn revision(&self) -> i64 {
        self.0.changes.len() as i64
    }

    fn request(&mut self, user: &str, verb: &str, resource: &str, status: u16) -> &mut Run {
        self.0.lasted += Duration::from_millis(10);
        let request = ApiRequest {
            user: user.to_owned(),
            verb: serde_json::from_value(verb.into()).unwrap(),
            target: Target { resource: resource.to_owned(), ..Target::default() },
            uses_cache: verb == "watch",
            status,
            began_micros: self.now(),
            ended_micros: self.now(),
        };
        self.0.kubernetes.as_mut().unwrap().requests.push(request);
        self
    }

    fn call(&mut self, method: Method, key: String) -> &mut CallRecord {
        self.0.calls.push(CallRecord {
            method,
            keys: vec![key],
            began_micros: self.now(),
            ended_micros: self.now(),
            revision: self.revision(),
            ..CallRecord::default()
        });
        self.0.calls.last_mut().unwrap()
    }

    /// Writes the object at `path`, such as `secrets/default/a`, without delivering the event.
    fn store(&mut self, user: &str, verb: &str, path: &str, object: Value) -> &mut Run {
        self.request(user, verb, path.split('/').next().unwrap(), 200);
        let key = format!("/registry/{path}");
        let value = (verb != "delete").then(|| object.to_string().into());
        self.0.kubernetes.as_mut().unwrap().note(&key, value.as_ref());
        self.0.changes.push(Change {
            micros: self.now(),
            revision: self.revision() + 1,
            key: key.clone(),
            is_create: verb == "create",
            is_delete: verb == "delete",
            ..Change::default()
        });
        let call = self.call(Method::Txn, key);
        call.is_write = true;
        call.is_applied = true;
        self
    }

    fn write(&mut self, user: &str, verb: &str, path: &str, object: Value) -> &mut Run {
        let prefix = format!("/registry/{}/", path.split('/').next().unwrap());
        self.store(user, verb, path, object).call(Method::WatchEvents, prefix);
        self
    }

    fn findings(&self, reference: &Run) -> Vec<String> {
        find(&self.0, &reference.0).into_iter().map(|finding| finding.text).collect()
    }
}

/// Returns an object with a generated name, and with a UID that differs from call to call.
fn child(colour: &str) -> Value {
    let metadata = json!({ "generateName": "web-", "uid": rand::random::<u64>() });
    json!({ "metadata": metadata, "data": { "colour": colour } })
}

fn plans(services: &[&str]) -> Vec<String> {
    let mut run = Run::new();
    run.request("operator", "watch", "secrets", 200).request("app", "watch", "pods", 200);
    run.write("app", "create", "pods/default/web", json!({}));
    run.write("operator", "create", "secrets/default/web-a", child("red"));
    run.write("operator", "patch", "pods/default/web", json!({}));
    run.write("app", "delete", "secrets/default/web-a", Value::Null);
    let services = services.iter().map(ToString::to_string).collect();
    let setting = Setting { nodes: 3, election: None, services, with_failover: BTreeSet::new() };
    let mut planner = Planner::new(&run.0, setting, 1, &[]);
    let described = std::iter::from_fn(|| planner.next_alone()).map(|plan| {
        let scenario = with_steps(&empty_scenario(3), plan.steps()).unwrap();
        assert_reads_back(&scenario);
        Vec::from_iter(scenario.steps.iter().map(describe)).join("; ")
    });
    described.map(|text| text.replace(" kube-apiserver", "").replace("/registry/", "")).collect()
}

#[test]
fn faults_aim_at_the_caches_and_writes_of_the_services() {
    let plans = plans(&["operator"]);
    let first = BTreeSet::from_iter(plans[..3].iter().map(String::as_str));
    let expected = [
        "client compact-watch --deletions --prefix secrets/",
        "client lag-watch 1s --prefix secrets/ --count all --for 30m0s",
        "client lose-response --reset --method Txn --prefix secrets/",
    ];
    assert_eq!(first, expected.into());
    let crash = "client lose-request --method Txn --prefix pods/ --skip 1; \
                 service kill operator --for 500.0ms, after 2 Txn calls by";
    assert!(plans.iter().any(|plan| plan == crash), "{plans:#?}");
    // Only the test watches pods, and the first write of one is its own.
    let is_spared =
        |plan: &String| !plan.contains("pods/") || plan.contains("Txn --prefix pods/ --");
    assert!(plans.iter().all(is_spared), "{plans:#?}");
}

#[test]
fn without_services_the_command_is_the_controller() {
    let plans = plans(&[]);
    for start in ["client lag-watch 1s --prefix pods/", "client lose-response"] {
        assert!(plans.iter().any(|plan| plan.starts_with(start)), "{plans:#?}");
    }
    assert!(plans.iter().all(|plan| !plan.contains("service")));
}

#[test]
fn only_the_events_between_a_compaction_and_the_next_watch_are_missed() {
    let mut run = Run::new();
    run.write("app", "create", "secrets/default/web", json!({}));
    run.store("app", "delete", "secrets/default/web", Value::Null);
    run.write("app", "create", "pods/default/web", json!({}));
    run.call(Method::WatchCancel, "/registry/secrets/".into()).fault = Some(FaultId(1));
    run.call(Method::Watch, "/registry/secrets/".into());
    run.write("app", "create", "secrets/default/other", json!({}));
    let expected = "the deletion of default/web was never delivered to the watches of secrets";
    assert_eq!(run.findings(&Run::new()), [expected]);
}

#[test]
fn a_lag_and_its_duplicate_are_named() {
    let mut reference = Run::new();
    reference.write("operator", "create", "secrets/default/web-a", child("red"));
    let mut run = Run::new();
    run.store("operator", "create", "secrets/default/web-b", child("red"));
    run.store("operator", "create", "secrets/default/web-c", child("red"));
    run.0.lasted += Duration::from_secs(3);
    run.call(Method::WatchEvents, "/registry/secrets/".into()).fault = Some(FaultId(1));
    let expected = [
        "the watch of secrets was 3.0s behind",
        "2 secrets default/web-* were created, and 1 without faults",
    ];
    assert_eq!(run.findings(&reference), expected);
}

/// Returns a run that leaves children with these colours in a namespace with a generated name.
fn leaving(colours: &[&str]) -> Run {
    let random = rand::random::<u64>;
    let namespace = format!("test-{}", random());
    let mut run = Run::new();
    let object = json!({ "metadata": { "generateName": "test-" } });
    run.write("app", "create", &format!("namespaces/{namespace}"), object);
    run.write("app", "create", &format!("pods/default/named-by-the-test-{}", random()), json!({}));
    for colour in colours {
        let path = format!("secrets/{namespace}/web-{}", random());
        run.write("operator", "create", &path, child(colour));
    }
    run
}

#[test]
fn objects_are_compared_without_what_differs_in_every_run() {
    let mut usual = EndState::of(&leaving(&["red", "blue"]).0);
    usual.keep_common(&leaving(&["blue", "red"]).0);
    let difference = |run: &Run| usual.compare(&run.0).map(|finding| finding.text);
    assert_eq!(difference(&leaving(&["red", "blue"])), None);
    let mut with_orphan = leaving(&["red", "blue"]);
    with_orphan.write("operator", "create", "secrets/default/orphan", json!({}));
    for (run, expected) in [
        (leaving(&["red", "red"]), "secrets test-*/web-* had another `.data.colour`"),
        (leaving(&["red", "blue", "red"]), "secrets test-*/web-* numbered 3 instead of 2"),
        (leaving(&[]), "secrets test-*/web-* was missing"),
        (with_orphan, "secrets default/orphan existed"),
    ] {
        let text = difference(&run).unwrap();
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn only_a_command_that_ends_at_its_own_failed_request_has_given_up() {
    for (user, is_repeated, expected) in [
        ("app", false, FailureKind::GaveUp),
        ("app", true, FailureKind::WrongResult),
        ("operator", false, FailureKind::WrongResult),
    ] {
        let mut run = Run::new();
        run.request(user, "create", "secrets", 500);
        run.request("app", if is_repeated { "create" } else { "delete" }, "secrets", 200);
        run.0.exit_code = Some(1);
        run.0.faults.push(FaultRecord { fired: true, span: Some((0, 1)), ..Default::default() });
        assert_eq!(
            classify(&run.0, &RunRecord::default()),
            Some(expected),
            "{user}, {is_repeated}"
        );
    }
}
