use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use capnp::message::TypedBuilder;

use super::*;
use crate::AlertWindows;
use crate::released::Event;
use kvraft_chaos::ClockFault;
use kvraft_chaos::link::Policy;
use kvraft_chaos::released::{FaultSpec, Links, NodeFault, NodeSelector};
use kvraft_config::DiskFaultPolicy;
use kvraft_rpc::Limits;
use kvraft_types::NodeId;
use node::set_faults_params;
use supervisor::*;

/// Checks that each value is written as JSON, and read back from both fields and from either.
macro_rules! assert_round_trips {
    ($payload:ident, $message:ident, $get_json:ident, $set_json:ident, $values:expr) => {
        for value in $values {
            let json = serde_json::to_string(&value).unwrap();
            let mut message = TypedBuilder::<$message::Owned>::new_default();
            let mut root = message.init_root();
            $payload::write(&value, root.reborrow());
            assert_eq!(root.reborrow_as_reader().$get_json().unwrap().to_str().unwrap(), json);
            assert_eq!($payload::read(root.reborrow_as_reader()).unwrap(), value, "both fields");
            root.$set_json("");
            assert_eq!($payload::read(root.into_reader()).unwrap(), value, "typed only");

            let mut message = TypedBuilder::<$message::Owned>::new_default();
            let mut root = message.init_root();
            assert!($payload::read(root.reborrow_as_reader()).is_err(), "neither field");
            root.$set_json(&json);
            assert_eq!($payload::read(root.into_reader()).unwrap(), value, "JSON only");
        }
    };
}

#[test]
fn fault_tables_round_trip() {
    let tables = [samples::table(), FaultTable::default()];
    assert_round_trips!(fault_table, set_faults_params, get_table, set_table, tables);
}

#[test]
fn injections_round_trip() {
    let injections = samples::injections();
    assert_round_trips!(injection, inject_params, get_injection, set_injection, injections);
}

#[test]
fn active_faults_round_trip() {
    assert_round_trips!(injected_fault, inject_results, get_fault, set_fault, samples::faults());
    assert_round_trips!(event_fault, event, get_fault, set_fault, samples::faults());
    let lists = [samples::faults(), vec![]];
    assert_round_trips!(active_faults, faults_results, get_faults, set_faults, lists);
}

#[test]
fn healed_faults_round_trip() {
    assert_round_trips!(healed, heal_results, get_healed, set_healed, [samples::healed(), vec![]]);
}

#[test]
fn verdicts_round_trip() {
    assert_round_trips!(verdict, judged_params, get_verdict, set_verdict, samples::verdicts());
}

#[test]
fn monitoring_messages_round_trip() {
    let requests = samples::monitoring_requests();
    assert_round_trips!(monitoring_request, ops_params, get_order, set_order, requests);
    let statuses = [samples::monitoring_status(), MonitoringStatus::default()];
    assert_round_trips!(monitoring_status, ops_results, get_status, set_status, statuses);
}

#[test]
fn throughput_round_trips() {
    let lists = [samples::throughput(), vec![]];
    assert_round_trips!(throughput, throughput_results, get_moments, set_moments, lists);
}

#[test]
fn an_event_has_a_fault_if_either_field_is_set() {
    let fault = samples::fault(FaultSpec::Rings);
    for (typed, json) in [(false, false), (true, false), (false, true)] {
        let mut message = TypedBuilder::<event::Owned>::new_default();
        let mut root = message.init_root();
        if typed {
            fault.write(root.reborrow().init_typed_fault());
        }
        if json {
            root.set_fault(serde_json::to_string(&fault).unwrap());
        }
        let event = Event::read(root.into_reader()).unwrap();
        assert_eq!(event.fault.as_deref(), (typed || json).then_some(&fault));
    }
}

const RINGS: &str = r#"{"wish":{"kind":"rings"},"by":""}"#;

fn read_injection(typed: FaultSpec, json: &str) -> Result<FaultSpec, InvalidPayload> {
    let mut message = TypedBuilder::<inject_params::Owned>::new_default();
    let mut root = message.init_root();
    samples::injection(typed).write(root.reborrow().init_typed_injection());
    root.set_injection(json);
    injection::read(root.into_reader()).map(|injection| injection.wish)
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T, InvalidPayload>, reason: &str) {
    let error = result.unwrap_err().to_string();
    assert!(error.contains(reason), "{error}");
}

#[test]
fn the_typed_field_takes_precedence() {
    for json in [RINGS, "not JSON"] {
        assert_eq!(read_injection(FaultSpec::Hidden, json).unwrap(), FaultSpec::Hidden);
    }
}

#[test]
fn a_request_with_a_field_of_a_newer_version_is_refused() {
    let json = r#"{"wish":{"kind":"link","links":"all","policy":{"garble":1}},"by":""}"#;
    let known_part = FaultSpec::Link { links: Links::All, policy: Policy::default() };
    assert_refused(read_injection(known_part, json), "unknown field `garble`");
}

#[test]
fn invalid_typed_values_are_refused_even_beside_valid_json() {
    let link = |policy| FaultSpec::Link { links: Links::All, policy };
    let node = |fault| FaultSpec::Node { nodes: vec![NodeSelector::All], fault };
    let disk = DiskFaultPolicy { read_errors: f64::NAN, ..DiskFaultPolicy::default() };
    for (spec, reason) in [
        (FaultSpec::Bridge { node: NodeSelector::Node(NodeId(0)) }, "numbered from 1"),
        (link(Policy { loss: f64::NAN, ..Policy::default() }), "loss must be a finite"),
        (link(Policy { delay: Duration::MAX, ..Policy::default() }), "too long"),
        (node(NodeFault::SlowCpu { share: f64::INFINITY }), "cpuShare"),
        (node(NodeFault::Clock(ClockFault::Drift { rate: f64::NAN })), "clockRate"),
        (node(NodeFault::Disk(disk)), "readErrors"),
    ] {
        assert_refused(read_injection(spec, RINGS), reason);
    }
}

#[test]
fn an_incomplete_injection_is_refused() {
    let mut message = TypedBuilder::<inject_params::Owned>::new_default();
    let mut root = message.init_root();
    root.reborrow().init_typed_injection();
    assert_refused(injection::read(root.reborrow_as_reader()), "missing field `spec`");
    let mut incomplete = root.reborrow().init_typed_injection();
    incomplete.set_owner("test");
    incomplete.init_spec();
    assert_refused(injection::read(root.reborrow_as_reader()), "kind of fault is missing");
    root.reborrow().init_typed_injection().init_spec().set_rings(());
    assert_refused(injection::read(root.into_reader()), "missing field `owner`");
}

#[test]
fn the_text_of_a_fault_table_fills_both_fields() {
    let table = samples::table();
    let mut message = TypedBuilder::<set_faults_params::Owned>::new_default();
    write_fault_table_text(&table.to_json(), message.init_root());
    let root = message.get_root_as_reader().unwrap();
    assert_eq!(root.get_table().unwrap().to_str().unwrap(), table.to_json());
    assert_eq!(FaultTable::read(root.get_typed_table().unwrap()).unwrap(), table);
}

#[test]
fn an_invalid_fault_table_is_refused_in_either_field() {
    let mut tables = [samples::table(), samples::table()];
    tables[0].faults[0].policy.loss = 2.0;
    tables[1].faults[1].own = Some(NodeFault::Memory { bytes: 0 });
    for table in tables {
        let reason = FaultTable::from_json(&table.to_json()).unwrap_err();
        let mut typed = TypedBuilder::<set_faults_params::Owned>::new_default();
        table.write(typed.init_root().init_typed_table());
        let mut json = TypedBuilder::<set_faults_params::Owned>::new_default();
        write_fault_table_text(&table.to_json(), json.init_root());
        for message in [typed, json] {
            assert_refused(fault_table::read(message.get_root_as_reader().unwrap()), &reason);
        }
    }
}

#[test]
fn a_path_that_is_not_utf8_is_refused() {
    let prometheus = OsStr::from_bytes(b"/bin/\xff").into();
    let request = MonitoringRequest::Up { prometheus, grafana: None, windows: AlertWindows::Usual };
    let mut message = TypedBuilder::<ops_params::Owned>::new_default();
    monitoring_request::write(&request, message.init_root());
    assert_refused(monitoring_request::read(message.get_root_as_reader().unwrap()), "utf-8");
}

#[test]
fn a_link_matrix_of_the_wrong_size_is_refused() {
    let mut message = TypedBuilder::<inject_results::Owned>::new_default();
    let mut root = message.init_root();
    injected_fault::write(&samples::fault(FaultSpec::Rings), root.reborrow());
    root.reborrow().get_typed_fault().unwrap().get_links().unwrap().init_nodes(2);
    assert_refused(injected_fault::read(root.into_reader()), "one element per pair");
}

#[test]
fn the_faults_of_the_largest_cluster_fit_in_one_message() {
    // The supervisor allows 31 nodes and 256 faults.
    let links = (1..=31).flat_map(|a| (1..=31).map(move |b| (NodeId(a), NodeId(b)))).collect();
    let faults = vec![Fault { links, ..samples::fault(FaultSpec::Rings) }; 256];
    let mut message = TypedBuilder::<faults_results::Owned>::new_default();
    active_faults::write(&faults, message.init_root());
    let bytes = message.borrow_inner().size_in_words() * 8;
    assert!(bytes < Limits::default().max_message_bytes, "{bytes} bytes");
}
