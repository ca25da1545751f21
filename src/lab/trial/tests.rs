//! Tests of the results of a trial: statistics, verdict and report.

use std::time::Duration;

use super::disruptions::Disruptions;
use super::experiment::judgement::Judgement;
use super::exposure::missed_faults;
use super::history_writer::RecordedHistory;
use super::verdict::{ClusterDescription, TrialResult};
use super::{
    InjectedFault, Leadership, Statistics, TrialCheck, TrialRecording, TrialVerdict, Workload,
};
use kvraft_chaos::{FaultId, FaultKind};
use kvraft_checker::generate::{GeneratorOptions, generate};
use kvraft_checker::history::{Event, Reader, Type};
use kvraft_checker::judge::Limits;
use kvraft_types::NodeId;

const SECOND: u64 = 1_000_000_000;

fn event(process: u64, kind: Type, f: &str, time: u64, value: Option<&str>) -> Event {
    Event {
        process,
        kind,
        f: f.to_owned(),
        key: Some("k".to_owned()),
        lease: None,
        value: value.map(|text| text.into()),
        time: Some(time),
        node: Some(1),
        rev: None,
        error: None,
    }
}

/// Returns a write that is acknowledged at this time, one millisecond after its call.
fn write(value: &str, at: u64) -> [Event; 2] {
    [
        event(1, Type::Invoke, "write", at - 1_000_000, Some(value)),
        event(1, Type::Ok, "write", at, None),
    ]
}

pub(crate) fn record(events: &[Event]) -> TrialRecording {
    let mut reader = Reader::default();
    for event in events {
        reader.line(&event.to_line()).unwrap();
    }
    let lines = events.len() as u64;
    TrialRecording {
        seed: 7,
        workload: Workload::default(),
        allowed_faults: vec!["pause".into()],
        versions: Default::default(),
        cluster: ClusterDescription {
            name: "default".into(),
            nodes: 5,
            transport: "unix".into(),
            durability: "fsync".into(),
            build: "0".into(),
        },
        began_unix_millis: 0,
        worked: Duration::from_secs(10),
        lanes: 15,
        watches: None,
        recording: RecordedHistory {
            history: reader.finish(),
            hash: "abc".into(),
            lines,
            trouble: None,
        },
        injected_faults: Vec::new(),
        actions: Vec::new(),
        steps: Vec::new(),
        leaderships: Vec::new(),
        rare_states: Vec::new(),
        first_broken_check: None,
        coverage: Default::default(),
        disruptions: Disruptions::default(),
        checks: vec![TrialCheck::new("recovery", Ok("it was ready".into()))],
    }
}

fn injected_fault(begun: u64, ended: u64, refused: Option<&str>) -> InjectedFault {
    InjectedFault {
        kinds: Vec::new(),
        kind: "pause".into(),
        what: "pause <leader>".into(),
        id: refused.is_none().then_some(FaultId(1)),
        begun,
        ended,
        refused: refused.map(str::to_owned),
        is_users: false,
    }
}

fn judge(record: &TrialRecording, limits: Limits<'_>) -> TrialResult {
    let subjects = kvraft_checker::check_history(record.history(), limits).subjects;
    let verdict = record.verdict(&subjects, &record.checks);
    TrialResult { subjects, verdict }
}

fn html(record: &TrialRecording, result: &TrialResult) -> String {
    let bugs = Default::default();
    let judgement = Judgement::new(record.clone(), result.clone(), bugs, Duration::ZERO);
    super::report::page(&judgement, "kvctl verify", "/h.jsonl")
}

fn page(record: &TrialRecording) -> (TrialVerdict, String) {
    let judgement = judge(record, Limits { steps: 1_000_000, go_on: &mut |_| true });
    (judgement.verdict, html(record, &judgement))
}

#[test]
fn silence_and_recovery_are_measured_by_acknowledged_writes() {
    let seconds = |n: f64| (n * SECOND as f64) as u64;
    let writes = [1.0, 2.0, 5.0, 5.5].map(|at| write(&at.to_string(), seconds(at)));
    let mut record = record(&writes.concat());
    record.injected_faults = vec![
        injected_fault(seconds(2.5), seconds(4.0), None),
        // One fault that ends exactly when a write is acknowledged, and one that no write follows.
        injected_fault(seconds(1.5), seconds(2.0), None),
        injected_fault(seconds(6.0), seconds(7.0), None),
        injected_fault(seconds(8.0), seconds(8.0), Some("nobody leads")),
    ];
    let leader = |at: f64, leader: Option<u64>, term| Leadership {
        since: seconds(at),
        leader: leader.map(NodeId),
        term,
    };
    record.leaderships =
        vec![leader(0.0, Some(1), 2), leader(2.5, None, 2), leader(4.5, Some(3), 4)];
    let statistics = Statistics::of(&record);
    assert_eq!(statistics.longest_gap.seconds, 4.5, "from the last write to the end");
    let [of] = &statistics.faults[..] else { panic!("{:?}", statistics.faults) };
    assert_eq!((of.injected, of.refused), (3, 1));
    assert_eq!((of.silence_seconds.median, of.silence_seconds.max), (Some(3.0), Some(4.5)));
    assert_eq!((of.recovery_seconds.median, of.recovery_seconds.max), (Some(1.0), Some(1.0)));
    let leaders = &statistics.leaders;
    assert_eq!((leaders.leaderships, leaders.first_term, leaders.last_term), (2, 2, 4));
    assert_eq!((leaders.leaderless_seconds, leaders.nodes[0].seconds), (2.0, 2.5));
    assert_eq!(statistics.latency_seconds.max, 0.001);
    let writes: f64 = statistics.curves.writes.iter().sum();
    assert!((writes * statistics.curves.bucket_seconds - 4.0).abs() < 1e-9);
}

#[test]
fn a_power_cut_counts_once_and_only_with_its_kill() {
    let part = |kind, begun, ended| InjectedFault {
        kind: "power-cut".into(),
        kinds: vec![kind],
        ..injected_fault(begun, ended, None)
    };
    let mut record = record(&[]);
    record.injected_faults = vec![
        part(FaultKind::DiskForget, 10, 30),
        part(FaultKind::Kill, 20, 30),
        part(FaultKind::Kill, 25, 35),
        part(FaultKind::DiskForget, 40, 50),
        part(FaultKind::Kill, 45, 50),
        part(FaultKind::DiskTear, 60, 70),
    ];
    assert_eq!(Statistics::of(&record).injected(), 2);
    let missed = missed_faults(&[("power-cut", 1)].into(), &record.injected_faults[5..], 1);
    assert_eq!(missed[0].why, "needs a longer run");
}

#[test]
fn the_report_names_a_stale_read_and_the_time_of_each_step() {
    let read = |at, value| {
        [event(17, Type::Invoke, "read", at, None), event(17, Type::Ok, "read", at, Some(value))]
    };
    let steps =
        [write("a", SECOND), write("b", 2 * SECOND), read(3 * SECOND, "a"), read(4 * SECOND, "b")];
    let (_, page) = page(&record(&steps.concat()));
    assert!(page.contains(r#""common_name":"stale read""#));
    assert!(page.contains(r#"{"number":3,"process":17,"begun":3.0,"ended":3.0}"#));
}

#[test]
fn a_planted_violation_is_found_and_explained_in_the_report() {
    let mut events =
        generate(&GeneratorOptions { keys: 3, unknown_percent: 0, ..GeneratorOptions::default() });
    assert_eq!(page(&record(&events)).0, TrialVerdict::Valid);
    let read = events.iter_mut().rev().find(|it| it.f == "read" && it.kind == Type::Ok).unwrap();
    read.value = Some("</script><b>never & written".into());
    let (verdict, page) = page(&record(&events));
    assert_eq!(verdict, TrialVerdict::Violation);
    assert!(page.contains("No client ever wrote `\\u003c/script>\\u003cb>never & written`."));
    assert!(page.contains("kvctl check /h.jsonl"));
    assert_eq!(page.matches("</script>").count(), 2, "the data must not close an element");
}

#[test]
fn the_report_samples_a_large_history_and_says_so() {
    let plan = GeneratorOptions {
        operations: 100_000,
        keys: 300,
        unknown_percent: 1,
        ..GeneratorOptions::default()
    };
    let mut record = record(&generate(&plan));
    record.injected_faults = vec![injected_fault(1, 2, None)];
    let judgement = judge(&record, Limits { steps: 0, go_on: &mut |_| false });
    assert_eq!(judgement.verdict, TrialVerdict::Unknown);
    let page = html(&record, &judgement);
    assert!(page.contains("\"count\":100000") && page.contains("of the rest, one in "));
    assert!(page.contains("pause \\u003cleader>"));
    assert!(page.len() < 3_000_000, "{}", page.len());
}

#[test]
fn an_empty_history_has_statistics_and_a_report() {
    let record = record(&[]);
    let (verdict, page) = page(&record);
    assert_eq!(verdict, TrialVerdict::Unknown, "nothing was proved");
    assert!(page.contains("\"calls\":0"));
    assert_eq!(Statistics::of(&record).longest_gap.seconds, 10.0);
}
