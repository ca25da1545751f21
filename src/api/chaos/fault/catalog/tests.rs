use super::*;
use crate::{ClusterView, FaultId, Injection};
use kvraft_core_api::FaultModel;
use kvraft_types::{NodeId, Random};

#[test]
fn every_kind_has_one_description_and_is_named_after_its_command() {
    for kind in FaultKind::ALL.iter().filter(|kind| **kind != FaultKind::Hidden) {
        let lists_it = |fault: &&&FaultDescription| fault.kinds.iter().any(|it| it.0 == *kind);
        assert_eq!(FAULTS.iter().filter(lists_it).count(), 1, "{kind}");
        let command = &kind.description().unwrap().command;
        let mut names = vec![command.name.to_owned()];
        if let Body::Group(verbs) = command.body {
            names.extend(verbs.iter().map(|verb| format!("{}-{}", command.name, verb.name)));
        }
        assert!(names.contains(&kind.to_string()), "no command injects {kind}");
    }
}

#[test]
fn every_random_fault_can_be_injected_and_survives_its_json() {
    let portable = random_faults().filter_map(|source| source.portable);
    for source in random_faults().chain(portable) {
        for count in source.min_nodes.max(3) as u64..=7 {
            let nodes: Vec<NodeId> = (1..=count).map(NodeId).collect();
            let all = BTreeSet::from_iter(nodes.clone());
            let leader = Some(NodeId(2));
            let view = ClusterView { voters: all.clone(), all, leader, ..ClusterView::default() };
            let mut random = Random::from_seed(count);
            for _ in 0..100 {
                let prerequisite = source.draw_prerequisite(&mut random);
                for spec in prerequisite.into_iter().chain([source.draw(&mut random, &nodes)]) {
                    let json = serde_json::to_value(&spec).unwrap();
                    assert_eq!(FaultSpec::deserialize(&json).unwrap(), spec);
                    let by = String::new();
                    let injection =
                        Injection { spec, flap: None, duration_millis: None, by, blind: false };
                    let started = injection.start(FaultId(1), &view, FaultModel::Crash, 0);
                    assert!(started.is_ok(), "{json} on {count} nodes: {started:?}");
                }
            }
        }
    }
}

#[test]
fn the_faults_of_nodes_keep_their_json() {
    for json in [
        r#""pause""#,
        r#""kill""#,
        r#""terminate""#,
        r#"{"crash-loop":{"every_millis":500}}"#,
        r#"{"slow-cpu":{"share":0.25}}"#,
        r#"{"memory":{"bytes":4096}}"#,
        r#"{"corrupt":{"segment":null}}"#,
    ] {
        let fault: NodeFault = serde_json::from_str(json).unwrap();
        assert_eq!(serde_json::to_string(&fault).unwrap(), json);
    }
    assert!(serde_json::from_str::<NodeFault>(r#"{"memory":{"bytes":1,"swap":1}}"#).is_err());
}

#[test]
fn a_disk_policy_has_the_kind_of_each_of_its_faults() {
    let policy = DiskFaultPolicy {
        delay_millis: 1,
        full: true,
        lose_unsynced: true,
        torn: true,
        ..DiskFaultPolicy::default()
    };
    let spec = FaultSpec::Node { nodes: Vec::new(), fault: NodeFault::Disk(policy) };
    assert_eq!(spec.kinds(), [FaultKind::DiskSlow, FaultKind::DiskFull, FaultKind::DiskTear]);
}
