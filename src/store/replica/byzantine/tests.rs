use super::*;
use kvraft_kv::auth::Caller;
use kvraft_kv::version::LATEST_VERSION;
use kvraft_kv::{SessionId, SessionStamp};
use kvraft_types::{LeaseId, LogIndex, NodeId, Revision};

fn command(has_session: bool, operation: Operation) -> Bytes {
    let stamp =
        SessionStamp { id: SessionId(1), sequence: 1, acknowledged: 0, opened_at: LogIndex(0) };
    let command = Command { session: has_session.then_some(stamp), operation }.encode();
    if has_session { signed_for_session(1, &command) } else { command }
}

fn signed_for_session(session: u8, command: &[u8]) -> Bytes {
    let key = std::array::from_fn(|at| if at == 0 { session } else { 0 });
    SignedCommand { key, signature: [0; 64], command }.encode()
}

fn put() -> Operation {
    Operation::Put { key: "k".into(), value: "v".into() }
}

#[test]
fn commands_that_a_liar_could_abuse_are_refused_by_name() {
    let (lease, signed) = (LeaseId(1), command(true, put()));
    let unsigned = signed.slice_ref(SignedCommand::strip(&signed));
    for (bytes, reason) in [
        (command(false, put()), "without a session"),
        (command(false, Operation::RaiseVersion { to: LATEST_VERSION + 1 }), "upgrades"),
        (command(false, Operation::Enlist { node: NodeId(5) }), "members"),
        (command(true, Operation::LeaseGrant { id: lease, ttl: 10 }), "leases"),
        (command(true, Operation::LeaseRevoke { id: lease }), "leases"),
        (unsigned.clone(), "not signed with the key of its session"),
        (signed_for_session(2, &unsigned), "not signed with the key of its session"),
        (signed_for_session(1, &Caller::System.wrap(&unsigned)), "users"),
        (Caller::System.wrap(&command(true, put())), "users"),
    ] {
        let why = check_command(&bytes).unwrap_err();
        assert!(why.contains(reason), "{why}");
    }
    assert!(check_command(&"no command".into()).is_err());
}

#[test]
fn writes_with_a_session_and_compactions_pass() {
    assert_eq!(check_command(&command(true, put())), Ok(()));
    assert_eq!(
        check_command(&command(false, Operation::Compact { revision: Revision(3) })),
        Ok(())
    );
}
