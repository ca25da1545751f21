//! Runs with users: the clients write with different rights, while root keeps changing them.
//!
//! The schedule selects this workload, so these runs are replayed, shrunk and saved like any
//! other. The [model](super::properties::access_control) judges each entry on each replica. The
//! `readers` read and watch through etcd's API. Passwords and the expiry of tokens need the
//! machine's clock, and are not simulated.

use bytes::Bytes;

use super::response::ClientOutcome;
use kvraft_kv::auth::{
    AuthError, AuthOperation, Caller, Envelope, Permission, PermissionKind, ROOT, Receipt,
};
use kvraft_kv::protocol::{RefusalReason, Request, Response};
use kvraft_kv::{
    Alarm, AlarmKind, AlarmUpdate, Command, Operation, PutRequest, RequestOp, Transaction,
};
use kvraft_types::{NodeId, Random};

/// Users other than root. A role of the same name exists for each.
pub(crate) const TENANTS: [&str; 2] = ["alice", "bob"];
const KEYS: u64 = 3;
/// Number of changes that create the users and roles, and enable authentication.
const SETUP_STEPS: u64 = 7;

/// Returns the log entry for operation number `count` of a client. `command` encodes an operation
/// in the client's session.
pub(super) fn next_entry(
    client: usize,
    count: u64,
    random: &mut Random,
    command: impl FnOnce(Operation) -> Bytes,
) -> Bytes {
    let (root, user) = (Caller::Certificate { user: ROOT.into() }, TENANTS[client % 2].to_owned());
    let own = match random.chance(0.5) {
        true => Caller::Certificate { user },
        // Some of these revisions are too old for the user, or still to come.
        false => Caller::Token { user, revision: random.below(count / 4 + 2 * SETUP_STEPS) },
    };
    let alarm = |is_on| {
        let alarm = Alarm { member: NodeId(1), kind: AlarmKind::NoSpace };
        Operation::Alarm(AlarmUpdate { alarm, is_on })
    };
    let without_session = |operation| Command { session: None, operation }.encode();
    match random.below(40) {
        _ if count <= SETUP_STEPS => root.wrap_operation(&setup_step(count - 1)),
        0..4 => root.wrap_operation(&setup_step(random.below(SETUP_STEPS))),
        4..14 => root.wrap_operation(&change_of_rights(random)),
        14 => root.wrap(&without_session(alarm(random.chance(0.3)))),
        15 => own.wrap_operation(&change_of_rights(random)),
        16 => own.wrap_operation(&AuthOperation::Disable),
        17 => own.wrap(&command(alarm(false))),
        _ => own.wrap(&command(write(random))),
    }
}

fn setup_step(step: u64) -> AuthOperation {
    match step as usize {
        0 => AuthOperation::AddUser { name: ROOT.into(), password: None },
        1 => AuthOperation::GrantRole { user: ROOT.into(), role: ROOT.into() },
        2 => AuthOperation::Enable,
        step @ 3..5 => AuthOperation::AddRole { name: TENANTS[step % 2].into() },
        step => AuthOperation::AddUser { name: TENANTS[step % 2].into(), password: None },
    }
}

fn change_of_rights(random: &mut Random) -> AuthOperation {
    let [user, role] = [(); 2].map(|()| TENANTS[random.below(2) as usize].to_owned());
    let (key, range_end) = (any_key(random), Bytes::new());
    let kinds = [PermissionKind::Read, PermissionKind::Write, PermissionKind::ReadWrite];
    match random.below(20) {
        0 => AuthOperation::DeleteUser { name: user },
        1 => AuthOperation::DeleteRole { name: role },
        2..4 => AuthOperation::RevokeRole { user, role },
        4..6 => AuthOperation::RevokePermission { role, key, range_end },
        6..12 => AuthOperation::GrantRole { user, role },
        _ => {
            let kind = kinds[random.below(3) as usize];
            AuthOperation::GrantPermission { role, permission: Permission { key, range_end, kind } }
        }
    }
}

fn write(random: &mut Random) -> Operation {
    let (key, value, prev_kv) = (any_key(random), Bytes::from("tenant"), random.chance(0.5));
    let around = |inner| Transaction { success: vec![inner], ..Transaction::default() };
    let put = PutRequest { key: key.clone(), value: value.clone(), prev_kv, ..Default::default() };
    match random.below(3) {
        0 => Operation::Put { key, value },
        1 => Operation::Transaction(around(RequestOp::Put(put))),
        _ => Operation::Transaction(around(RequestOp::Transaction(around(RequestOp::Put(put))))),
    }
}

pub(crate) fn any_key(random: &mut Random) -> Bytes {
    format!("k{}", random.below(KEYS)).into()
}

/// Returns the write that shows progress at the end. Unlike a put, it is allowed during an alarm.
pub(super) fn probe() -> Operation {
    Operation::Delete { key: "probe".into() }
}

/// True if a client may retry the request. Changes of users, roles and alarms have no session, so
/// each retry would be a new entry.
pub(super) fn has_session(request: &Request) -> bool {
    let Request::Write { command } = request else { return false };
    let Envelope { operation, command, .. } = Envelope::open(command);
    operation.is_none() && Command::decode(command).is_ok_and(|it| it.session.is_some())
}

/// Interprets a response. The model has judged the decision already.
pub(super) fn interpret(response: &Response) -> ClientOutcome {
    match response {
        Response::Written(bytes) => match Receipt::decode(bytes.clone()).map(|it| it.outcome) {
            // A node that lags behind the raise sent the probe without a caller.
            Ok(Err(AuthError::NoUser)) => ClientOutcome::NoEffect,
            _ => ClientOutcome::Decided,
        },
        // The cluster has not reached the version with users.
        Response::Refused { why: RefusalReason::Invalid, .. } => ClientOutcome::Unsupported,
        Response::Refused { .. } => ClientOutcome::NoEffect,
        _ => ClientOutcome::Unknown,
    }
}
