use super::*;

#[test]
fn learners_do_not_count_toward_the_quorum() {
    let rule = |running: &[u64], voters: &[NodeId]| {
        let state = |id| if running.contains(&id) { State::Running } else { State::Stopped };
        quorum_rule(&[1, 2, 3, 4, 5].map(|id| (NodeId(id), state(id))), voters, FaultModel::Crash)
    };
    let all = [1, 2, 3, 4, 5].map(NodeId);
    assert_eq!(rule(&[1, 4, 5], &all[..3]), "2 of 3 voters must be running");
    assert_eq!(rule(&[1, 2], &all[..3]), "2 of 3 voters are running, which is enough");
    assert_eq!(rule(&[1, 4, 5], &all), "3 of 5 are running, which is enough");
    assert_eq!(rule(&[], &[]), "3 of 5 nodes must be running");
}

#[test]
fn the_error_for_an_unknown_node_lists_the_existing_nodes() {
    let all = [(NodeId(1), "unix:/1"), (NodeId(2), "unix:/2")];
    assert_eq!(select_addresses(&all, Some(NodeId(2))).unwrap(), ["unix:/2"]);
    assert_eq!(select_addresses(&all, None).unwrap().len(), 2);
    let failure = select_addresses(&all, Some(NodeId(3))).unwrap_err();
    assert!(failure.message.contains("the nodes are 1, 2"), "{}", failure.message);
}
