//! Plans, findings and classification for made-up runs of controllers.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};

use super::record::KubernetesRecord;
use crate::search::catalogue::Setting;
use crate::search::findings::{EndState, cause, find};
use crate::search::plan::PlannedKind;
use crate::search::planner::Planner;
use crate::search::questions::{Advice, Answer, Excuses, FailureKind};
use crate::search::record::{Change, FaultRecord, RunRecord};
use crate::search::scenarios::{assert_reads_back, describe, empty_scenario, with_steps};
use kvraft_chaos::FaultId;
use kvraft_chaos::client::{ClientFaultKind as Kind, ClientFaultSpec, Method, Verb};
use kvraft_control::call_record::{CallRecord, ObjectChange};

const FAULT: Option<FaultId> = Some(FaultId(1));
const LEASE: &str = "leases/default/leader";

/// Run in which each request takes ten milliseconds. The command's client is `app`.
struct Run(RunRecord);

impl Run {
    fn new() -> Run {
        Run::with(&["operator"])
    }

    fn with(services: &[&str]) -> Run {
        let kubernetes = Some(KubernetesRecord::default());
        let services = services.iter().map(ToString::to_string).collect();
        Run(RunRecord { exit_code: Some(0), kubernetes, services, ..RunRecord::default() })
    }

    fn now(&self) -> u64 {
        self.0.ended_micros()
    }

    fn wait(&mut self, seconds: u64) {
        self.0.lasted += Duration::from_secs(seconds);
    }

    fn call(&mut self, client: &str, method: Method, key: &str) -> &mut CallRecord {
        if !self.0.clients.iter().any(|it| it == client) {
            self.0.clients.push(client.to_owned());
        }
        self.0.lasted += Duration::from_millis(10);
        self.0.calls.push(CallRecord {
            client: client.to_owned(),
            is_write: Verb::of(&method).is_some_and(Verb::is_write),
            is_deletion: Verb::of(&method) == Some(Verb::Delete),
            fingerprint: method.name().bytes().map(u64::from).sum(),
            method,
            keys: vec![key.to_owned()],
            began_micros: self.now(),
            ended_micros: self.now(),
            revision: self.0.changes.len() as i64,
            ..CallRecord::default()
        });
        self.0.calls.last_mut().unwrap()
    }

    fn request(&mut self, client: &str, verb: &str, key: &str, status: u16) -> &mut CallRecord {
        let call = self.call(client, verb.parse::<Verb>().unwrap().method(), key);
        call.status = Some(status);
        call.error = (status >= 400).then(|| status.to_string());
        call.is_applied = call.is_write && status < 400;
        call.has_start_revision = verb == "watch";
        call
    }

    /// Writes the object at `key`, such as `secrets/default/a`, without delivering the event.
    fn store(&mut self, client: &str, verb: &str, key: &str, object: Value) {
        self.request(client, verb, key, 200);
        let key = format!("/registry/{key}");
        let value = (verb != "delete").then(|| object.to_string().into());
        self.0.kubernetes.as_mut().unwrap().note(&key, value.as_ref());
        self.0.changes.push(Change {
            micros: self.now(),
            revision: self.0.changes.len() as i64 + 1,
            key,
            is_create: verb == "create",
            is_delete: verb == "delete",
            ..Change::default()
        });
    }

    /// Writes an object, and returns the event that the operator gets.
    fn write(&mut self, client: &str, verb: &str, key: &str, object: Value) -> &mut CallRecord {
        self.store(client, verb, key, object);
        let event = self.call("operator", Method::WatchEvents, key);
        event.change = Some(match verb {
            "create" => ObjectChange::Added,
            "delete" => ObjectChange::Deleted,
            _ => ObjectChange::Modified,
        });
        event
    }

    /// Fails the command under a fault that has lasted until now.
    fn fail_under(&mut self, client: &str, kind: Kind) {
        self.0.exit_code = Some(1);
        let of_client = Some(ClientFaultSpec::new(client, kind));
        let span = Some((0, self.now() + 1));
        self.0.faults.push(FaultRecord { fired: true, span, of_client, ..Default::default() });
    }

    fn findings(&self, reference: &Run) -> Vec<String> {
        find(&self.0, &reference.0).into_iter().map(|finding| finding.text).collect()
    }

    fn planner(&self, allowed: &[PlannedKind]) -> Planner {
        let services = self.0.services.clone();
        let setting = Setting {
            nodes: 3,
            election: None,
            services,
            is_of_suite: false,
            with_failover: BTreeSet::new(),
        };
        Planner::new(&self.0, setting, 1, allowed)
    }

    fn plans(&self, allowed: &[PlannedKind]) -> Vec<String> {
        let mut planner = self.planner(allowed);
        let described =
            (0..planner.rounds().count()).filter_map(|_| planner.take_next()).map(|plan| {
                let scenario = with_steps(&empty_scenario(3), plan.steps()).unwrap();
                assert_reads_back(&scenario);
                Vec::from_iter(scenario.steps.iter().map(describe)).join("; ")
            });
        described.collect()
    }
}

fn lose(event: &mut CallRecord) {
    event.fault = FAULT;
    event.is_lost = true;
}

/// Returns an object with a generated name, and with a UID that differs from call to call.
fn child(colour: &str) -> Value {
    let metadata = json!({ "generateName": "web-", "uid": rand::random::<u64>() });
    json!({ "metadata": metadata, "data": { "colour": colour } })
}

fn reconciliation(services: &[&str]) -> Run {
    let mut run = Run::with(services);
    run.request("operator", "watch", "secrets/", 200);
    run.request("operator", "watch", "pods/", 200);
    run.write("app", "create", "pods/default/web", json!({}));
    run.write("operator", "create", "secrets/default/web-a", child("red"));
    run.write("operator", "patch", "pods/default/web", json!({}));
    run.write("app", "delete", "secrets/default/web-a", Value::Null);
    run
}

#[test]
fn faults_aim_at_the_caches_and_writes_of_the_services() {
    let plans = reconciliation(&["operator"]).plans(&[]);
    let expected = [
        "client compact-watch operator --deletions --prefix secrets/",
        "client compact-watch operator --prefix pods/",
        "client half-open operator --prefix pods/",
        "client lag-watch operator 1s --prefix secrets/ --count all --for 30m0s",
        "client lose-response operator --reset --prefix pods/",
        "client lose-response operator --reset --prefix secrets/",
    ];
    assert_eq!(Vec::from_iter(BTreeSet::from_iter(&plans[..6])), expected);
    let crash = "client lose-request operator --prefix pods/; \
                 service kill operator --for 500.0ms, after 1 create call by operator";
    assert!(plans.iter().any(|plan| plan == crash), "{plans:#?}");
    for part in ["half-open", "restart-server", "too-many-requests", "unavailable", "timeout"] {
        assert!(plans.iter().any(|plan| plan.contains(part)), "{part}: {plans:#?}");
    }
    assert!(plans.iter().all(|plan| plan.split(' ').nth(2) == Some("operator")), "{plans:#?}");
}

#[test]
fn without_services_the_command_is_the_controller() {
    let plans = reconciliation(&[]).plans(&[]);
    assert!(plans.iter().any(|plan| plan.starts_with("client lose-response app")), "{plans:#?}");
    assert!(plans.iter().all(|plan| !plan.contains("service") && !plan.contains("half-open")));
}

#[test]
fn a_token_expires_only_on_request_and_in_a_test_that_outlasts_it() {
    let kinds = Vec::from_iter(PlannedKind::all().filter(|kind| kind.name() == "expire-token"));
    let mut run = reconciliation(&["operator"]);
    assert!(run.plans(&kinds).is_empty());
    run.wait(100);
    assert_eq!(run.plans(&kinds), ["client expire-token operator"]);
    assert!(run.plans(&[]).iter().all(|plan| !plan.contains("expire-token")));
}

/// Returns a run in which `a` leads and works, and `b` waits.
fn election(lock: &str) -> Run {
    let mut run = Run::with(&["a", "b"]);
    run.request("a", "create", lock, 201);
    for _ in 0..3 {
        run.request("b", "get", lock, 200);
        run.request("a", "update", lock, 200);
    }
    run.request("a", "patch", "pods/default/web", 200);
    run
}

#[test]
fn a_leader_starts_first_and_its_renewal_hangs_whatever_its_lock_is() {
    for lock in [LEASE, "configmaps/default/leader"] {
        let run = election(lock);
        let hang = format!("client lose-request a --key {lock}");
        let plans = run.plans(&[]);
        assert_eq!(plans[0], format!("{hang}, after 1 get call by b"));
        assert!(plans.contains(&format!("{hang} --skip 2")), "{plans:#?}");
        let mut planner = run.planner(&[]);
        let plan = planner.take_next().unwrap();
        assert!(planner.needs_to_lead(&plan));
    }
    let mut planner = reconciliation(&["operator"]).planner(&[]);
    let plan = planner.take_next().unwrap();
    assert!(!planner.needs_to_lead(&plan));
}

#[test]
fn an_outage_of_the_leader_first_waits_for_its_rival() {
    let plans = election(LEASE).plans(&[]);
    assert_eq!(plans[1], "client cut a --for 7.0s, after 1 get call by b");
}

#[test]
fn a_former_leader_that_waits_or_writes_is_a_second_leader() {
    let taken_over = |has_given_up: bool| {
        let mut run = election(LEASE);
        let renewal = run.request("a", "update", LEASE, 504);
        renewal.fault = FAULT;
        renewal.ended_micros += if has_given_up { 1 } else { 7_000_000 };
        run.wait(4);
        run.request("b", "update", LEASE, 200);
        run
    };
    let cause_of = |run: &Run| {
        let found = cause(&find(&run.0, &election(LEASE).0)).unwrap().clone();
        (found.text, found.suspicious)
    };
    let start = "two leaders at once: b took over the lock default/leader while a";
    assert_eq!(
        cause_of(&taken_over(false)),
        (format!("{start} still waited for its renewal"), false)
    );

    let mut run = taken_over(true);
    run.request("a", "create", "events/default/stopped-leading", 201);
    assert!(cause_of(&run).0.starts_with("a got 504"));
    run.request("a", "patch", "pods/default/web", 200);
    assert_eq!(cause_of(&run), (format!("{start} went on to patch pods default/web"), true));
    run.fail_under("a", Kind::Cut);
    assert!(cause_of(&run).0.starts_with("a got 504"));
}

#[test]
fn a_deletion_is_missed_at_the_end_of_a_watch_or_between_two() {
    let missed = "the deletion of default/web-a was never delivered to operator's watch of secrets";
    let reference = reconciliation(&["operator"]);
    let mut compacted = reconciliation(&["operator"]);
    lose(compacted.0.calls.last_mut().unwrap());
    compacted.call("operator", Method::WatchCancel, "secrets/").fault = FAULT;
    assert_eq!(compacted.findings(&reference), [missed]);

    let mut restarted = reconciliation(&["operator"]);
    restarted.0.calls.pop();
    restarted.fail_under("operator", Kind::RestartServer);
    assert!(restarted.findings(&reference).is_empty());
    restarted.request("operator", "watch", "secrets/", 200);
    assert_eq!(restarted.findings(&reference), [missed]);
}

#[test]
fn a_lag_and_its_duplicate_are_named() {
    let mut reference = Run::new();
    reference.write("operator", "create", "secrets/default/web-a", child("red"));
    let mut run = Run::new();
    let event = run.write("operator", "create", "secrets/default/web-b", child("red"));
    event.fault = FAULT;
    event.ended_micros += 3_000_000;
    run.store("operator", "create", "secrets/default/web-c", child("red"));
    let expected = [
        "the watch of secrets was 3.0s behind for operator",
        "2 secrets default/web-* were created, and 1 without faults",
    ];
    assert_eq!(run.findings(&reference), expected);
}

#[test]
fn a_held_write_is_named_once_with_its_late_effect() {
    let mut run = Run::new();
    run.request("operator", "create", "secrets/default/web", 504).fault = FAULT;
    let failed = "operator got 504 for its request to create secrets default/web";
    assert_eq!(run.findings(&Run::new()), [format!("{failed}, and it had no effect")]);
    lose(run.request("operator", "create", "secrets/default/web", 201));
    assert_eq!(run.findings(&Run::new()), [format!("{failed}, and it took effect later")]);
}

#[test]
fn a_silent_watch_is_a_bug_only_if_the_service_had_time_to_notice() {
    let silenced = |noticed: bool, observed: u64| {
        let mut run = Run::new();
        run.request("operator", "watch", "secrets/", 200);
        lose(run.write("app", "create", "secrets/default/web", json!({})));
        run.wait(observed);
        if noticed {
            run.request("operator", "watch", "secrets/", 200);
        }
        run.fail_under("operator", Kind::HalfOpen);
        run.0.lasted = Duration::from_secs(20);
        let [finding] = &find(&run.0, &Run::new().0)[..] else { panic!("not one finding") };
        let answer = Answer::of(&run.0, &Run::new().0, Excuses::default()).unwrap();
        let is_slow = matches!(answer, Answer::Advice(Advice::SlowRecovery { .. }));
        (is_slow, finding.kind.as_str(), finding.suspicious)
    };
    assert_eq!(silenced(true, 45), (true, "watch-behind", false));
    assert_eq!(silenced(true, 3), (false, "watch-behind", false));
    assert_eq!(silenced(false, 65), (false, "watch-never-resumed", true));
}

#[test]
fn a_watch_that_is_not_repeated_after_an_error_never_resumes() {
    let mut run = Run::new();
    run.request("operator", "watch", "secrets/", 429).fault = FAULT;
    run.wait(20);
    run.fail_under("operator", Kind::Reset);
    let reference = reconciliation(&["operator"]);
    assert_eq!(run.findings(&reference), ["operator's watch of secrets never resumed after 429"]);
    run.request("operator", "list", "secrets/", 200);
    assert!(run.findings(&reference).is_empty());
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
    let mut reference = Run::new();
    reference.request("app", "create", "secrets/default/a", 201);
    for (user, is_repeated, expected) in [
        ("app", false, FailureKind::GaveUp),
        ("app", true, FailureKind::WrongResult),
        ("operator", false, FailureKind::WrongResult),
    ] {
        let mut run = Run::new();
        run.request(user, "create", "secrets/default/a", 500);
        run.request("app", if is_repeated { "create" } else { "delete" }, "secrets/default/a", 200);
        run.0.exit_code = Some(1);
        let span = Some((0, run.now()));
        run.0.faults.push(FaultRecord { fired: true, span, ..Default::default() });
        let answer = Answer::of(&run.0, &reference.0, Excuses::default()).unwrap();
        assert_eq!(answer.kind(&run.0), expected, "{user}, {is_repeated}");
    }
}
