//! Descriptions of requests for the audit log. They name keys, but never values or passwords.

use bytes::Bytes;

use kvraft_config::AuditLevel;
use kvraft_kv::auth::{AuthOperation, PermissionKind};
use kvraft_kv::{Command, Operation, Query, RequestOp, Transaction, is_one_key};
use kvraft_types::LeaseId;

/// Maximum bytes of a key or name in a record, before escaping.
const MAX_TARGET_BYTES: usize = 256;
/// Maximum number of a transaction's keys in a record.
const MAX_TARGETS: usize = 16;

/// Request that may be recorded.
#[derive(Clone, Copy, Debug)]
pub enum Action<'a> {
    /// Encoded command.
    Command(&'a Bytes),
    Query(&'a Query),
    Auth(&'a AuthOperation),
    Watch {
        start: &'a [u8],
        end: &'a [u8],
    },
    /// Call of this name about a lease, which only the leader answers.
    Lease(&'a str, LeaseId),
    /// Administrative call of this name, with its target if it has one.
    Admin(&'a str, Option<&'a str>),
    /// Any other call of this name.
    Call(&'a str),
}

/// Level from which an action is recorded, its name, and its targets.
type Description = (AuditLevel, String, Vec<String>);

impl Action<'_> {
    /// Returns a level below which the action is certainly not recorded. Costs nothing.
    pub(super) fn lowest_level(self) -> AuditLevel {
        match self {
            Action::Command(_) | Action::Auth(_) | Action::Admin(..) => AuditLevel::Admin,
            _ => AuditLevel::All,
        }
    }

    pub(super) fn describe(self) -> Description {
        let (name, targets) = match self {
            Action::Command(command) => return describe_command(command),
            Action::Query(Query::Get { key }) => ("Range", vec![text(key)]),
            Action::Query(Query::Range(it)) => ("Range", vec![range(&it.start, &it.end)]),
            Action::Query(Query::Transaction(it)) => ("Txn", keys_of(it)),
            Action::Query(Query::Lease { id, .. }) => ("LeaseTimeToLive", vec![lease(*id)]),
            Action::Query(Query::Leases { .. }) => ("LeaseLeases", Vec::new()),
            Action::Query(Query::Revision) => ("Range", Vec::new()),
            Action::Auth(operation) => describe_auth(operation),
            Action::Watch { start, end } => ("Watch", vec![range(start, end)]),
            Action::Lease(name, id) => (name, vec![lease(id)]),
            Action::Admin(name, target) => (name, target.into_iter().map(text).collect()),
            Action::Call(name) => (name, Vec::new()),
        };
        (self.lowest_level(), text(name), targets)
    }
}

fn describe_command(command: &Bytes) -> Description {
    use AuditLevel::{Admin, Writes};
    let (level, name, targets) = match Command::decode_shared(command).map(|it| it.operation) {
        Ok(Operation::Put { key, .. }) => (Writes, "Put", vec![text(key)]),
        Ok(Operation::Delete { key }) => (Writes, "DeleteRange", vec![text(key)]),
        Ok(Operation::CompareAndSwap { key, .. }) => (Writes, "Txn", vec![text(key)]),
        Ok(Operation::Transaction(it)) => (Writes, name_of(&it), keys_of(&it)),
        Ok(Operation::LeaseGrant { id, .. }) => (Writes, "LeaseGrant", vec![lease(id)]),
        Ok(Operation::LeaseRevoke { id }) => (Writes, "LeaseRevoke", vec![lease(id)]),
        Ok(Operation::Compact { revision }) => (Admin, "Compact", vec![revision.to_string()]),
        Ok(Operation::Alarm(update)) => {
            let state = if update.is_on { "on" } else { "off" };
            (Admin, "Alarm", vec![format!("{:?} {state}", update.alarm.kind)])
        }
        Ok(_) | Err(_) => (Writes, "Invalid", Vec::new()),
    };
    (level, name.to_owned(), targets)
}

fn describe_auth(operation: &AuthOperation) -> (&'static str, Vec<String>) {
    let permitted = |key: &[u8], range_end: &[u8]| match range_end {
        [] => text(key),
        [0] => range(key, &[]),
        end => range(key, end),
    };
    match operation {
        AuthOperation::Enable => ("AuthEnable", Vec::new()),
        AuthOperation::Disable => ("AuthDisable", Vec::new()),
        AuthOperation::AddUser { name, .. } => ("UserAdd", vec![text(name)]),
        AuthOperation::DeleteUser { name } => ("UserDelete", vec![text(name)]),
        AuthOperation::ChangePassword { name, .. } => ("UserChangePassword", vec![text(name)]),
        AuthOperation::GrantRole { user, role } => ("UserGrantRole", vec![text(user), text(role)]),
        AuthOperation::RevokeRole { user, role } => {
            ("UserRevokeRole", vec![text(user), text(role)])
        }
        AuthOperation::AddRole { name } => ("RoleAdd", vec![text(name)]),
        AuthOperation::DeleteRole { name } => ("RoleDelete", vec![text(name)]),
        AuthOperation::GrantPermission { role, permission } => {
            let kind = match permission.kind {
                PermissionKind::Read => "read",
                PermissionKind::Write => "write",
                PermissionKind::ReadWrite => "readwrite",
            };
            let keys = permitted(&permission.key, &permission.range_end);
            ("RoleGrantPermission", vec![text(role), kind.to_owned(), keys])
        }
        AuthOperation::RevokePermission { role, key, range_end } => {
            ("RoleRevokePermission", vec![text(role), permitted(key, range_end)])
        }
        AuthOperation::PutToken { .. } => ("Authenticate", Vec::new()),
    }
}

/// Returns the call that a transaction stands for: nodes send some puts and deletions as one.
fn name_of(transaction: &Transaction) -> &'static str {
    match (&transaction.compare[..], &transaction.success[..], &transaction.failure[..]) {
        ([], [RequestOp::Put(_)], []) => "Put",
        ([], [RequestOp::DeleteRange(_)], []) => "DeleteRange",
        _ => "Txn",
    }
}

/// Returns the first keys that a transaction names, followed by `…` if there are more.
fn keys_of(transaction: &Transaction) -> Vec<String> {
    fn collect(transaction: &Transaction, keys: &mut Vec<String>) {
        for operation in transaction.success.iter().chain(&transaction.failure) {
            match operation {
                RequestOp::Put(put) => add(keys, || text(&put.key)),
                RequestOp::Range(it) => add(keys, || range(&it.start, &it.end)),
                RequestOp::DeleteRange(it) => add(keys, || range(&it.start, &it.end)),
                RequestOp::Transaction(inner) => collect(inner, keys),
            }
        }
        transaction.compare.iter().for_each(|it| add(keys, || range(&it.start, &it.end)));
    }
    fn add(keys: &mut Vec<String>, key: impl FnOnce() -> String) {
        if let Some(key) = (keys.len() <= MAX_TARGETS).then(key).filter(|it| !keys.contains(it)) {
            keys.push(if keys.len() < MAX_TARGETS { key } else { "…".to_owned() });
        }
    }
    let mut keys = Vec::new();
    collect(transaction, &mut keys);
    keys
}

fn range(start: &[u8], end: &[u8]) -> String {
    match is_one_key(start, end) {
        true => text(start),
        false => format!("[{}, {})", text(start), text(end)),
    }
}

fn lease(id: LeaseId) -> String {
    format!("{:016x}", id.0)
}

/// Returns text that is short, and safe to print on a terminal.
pub(super) fn text(bytes: impl AsRef<[u8]>) -> String {
    let bytes = bytes.as_ref();
    let shown = &bytes[..bytes.len().min(MAX_TARGET_BYTES)];
    let mut text = String::with_capacity(shown.len());
    for chunk in shown.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '"' | '\'' => text.push(character),
                _ => text.extend(character.escape_debug()),
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    if shown.len() < bytes.len() {
        text.push('…');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_kv::PutRequest;

    #[test]
    fn keys_are_escaped_and_cut() {
        assert_eq!(text(b"a\n\x1b[2J\xff\"\\"), r#"a\n\u{1b}[2J\xff"\\"#);
        assert_eq!(text("ключ"), "ключ");
        assert_eq!(text([b'k'; 300]), "k".repeat(256) + "…");
    }

    #[test]
    fn a_transaction_is_described_by_its_first_keys_and_no_value() {
        let put = |number| {
            let (key, value) = (format!("k{number}").into(), "secret".into());
            RequestOp::Put(PutRequest { key, value, ..PutRequest::default() })
        };
        let inner = Transaction { failure: (0..100).map(put).collect(), ..Transaction::default() };
        let success = vec![RequestOp::Transaction(inner)];
        let operation = Operation::Transaction(Transaction { success, ..Transaction::default() });
        let command = Command { session: None, operation }.encode();
        let (level, name, targets) = Action::Command(&command).describe();
        assert_eq!((level, &name[..]), (AuditLevel::Writes, "Txn"));
        let expected: Vec<_> = (0..16).map(|it| format!("k{it}")).chain(["…".into()]).collect();
        assert_eq!(targets, expected);
    }
}
