//! A connection's way to the replica.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::{AccessControl, AccessError, LocalReplica};
use kvraft_kv::StateMachine;
use kvraft_kv::auth::{Caller, Receipt};
use kvraft_kv::protocol::{RefusalReason, Response};
use kvraft_net::local_users::OtherUser;
use kvraft_net::tls::Remote;
use kvraft_types::LogIndex;

/// Access control of one connection.
pub struct ConnectionAccess {
    pub(super) control: Arc<AccessControl>,
    pub(super) replica: Box<dyn LocalReplica>,
    /// Protocol and address, for the audit log.
    pub(super) api: &'static str,
    pub(super) address: String,
    /// Caller of requests without a token.
    pub(crate) default_caller: Arc<Caller>,
    /// Set if the connection belongs to a user of the machine who needs a login.
    other_user: Option<OtherUser>,
}

impl ConnectionAccess {
    pub fn new(
        control: Arc<AccessControl>,
        replica: impl LocalReplica + 'static,
        api: &'static str,
        remote: Remote,
    ) -> Rc<ConnectionAccess> {
        let user = remote.certificate.and_then(|certificate| certificate.user.clone());
        Rc::new(ConnectionAccess {
            other_user: remote.plain.and_then(|ends| control.local_users.check_client(ends).err()),
            address: remote.address,
            ..ConnectionAccess::of_user(control, replica, api, user)
        })
    }

    /// Returns the access of a connection whose certificate names `user`.
    pub fn of_user(
        control: Arc<AccessControl>,
        replica: impl LocalReplica + 'static,
        api: &'static str,
        user: Option<String>,
    ) -> ConnectionAccess {
        let caller = user.map_or(Caller::Anonymous, |user| Caller::Certificate { user });
        ConnectionAccess {
            control,
            replica: Box::new(replica),
            api,
            address: String::new(),
            default_caller: Arc::new(caller),
            other_user: None,
        }
    }

    /// Refuses another user of the machine, unless the local state has authentication enabled.
    pub fn check_local_user(&self) -> Result<(), AccessError> {
        if self.other_user.is_none() {
            return Ok(());
        }
        self.inspect(|machine| self.check_local_user_in(machine))?
    }

    pub(super) fn check_local_user_in(&self, machine: &StateMachine) -> Result<(), AccessError> {
        match self.other_user {
            Some(user) if !machine.auth().is_enabled() => Err(AccessError::OtherUser(user)),
            _ => Ok(()),
        }
    }

    /// Waits until the local state contains every acknowledged write.
    pub async fn catch_up(&self, timeout: Duration) -> Result<(), AccessError> {
        self.replica.catch_up(timeout).await.map_err(AccessError::Replica)
    }

    /// True once the replica has caught up after its start.
    pub fn may_serve(&self) -> bool {
        self.replica.may_serve()
    }

    /// Waits until the node [may serve](Self::may_serve).
    pub async fn wait_to_serve(&self, timeout: Duration) -> Result<(), AccessError> {
        if self.may_serve() {
            return Ok(());
        }
        let mut result = self.replica.catch_up(timeout).await;
        if let Err(Response::Refused { message, .. }) = &mut result {
            message.push_str("; this node has not caught up since its start");
        }
        result.map_err(AccessError::Replica)
    }

    /// Calls `look` with the current state. Fails while the node repairs its log.
    pub fn inspect<T>(&self, look: impl FnOnce(&StateMachine) -> T) -> Result<T, AccessError> {
        let (mut look, mut seen) = (Some(look), None);
        self.replica.inspect(&mut |machine| seen = look.take().map(|look| look(machine)));
        seen.ok_or_else(|| {
            let message = "this node is repairing its log; try another".to_owned();
            AccessError::Replica(Response::Refused { why: RefusalReason::Repairing, message })
        })
    }

    /// True if authentication is enabled in the local state.
    pub fn is_enabled(&self) -> bool {
        let mut is_enabled = false;
        self.replica.inspect(&mut |machine| is_enabled = machine.auth().is_enabled());
        is_enabled
    }
}

/// Returns the index of a write's entry, if known, and its encoded outcome.
pub(super) fn open_receipt(response: Response) -> (Option<LogIndex>, Result<Bytes, AccessError>) {
    let Response::Written(bytes) = response else {
        return (None, Err(AccessError::Replica(response)));
    };
    match Receipt::decode(bytes) {
        Ok(Receipt { index, outcome }) => (index, outcome.map_err(AccessError::Denied)),
        Err(error) => (None, Err(AccessError::Replica(Response::Unknown(error.to_string())))),
    }
}

pub(super) fn invalid(message: &str) -> AccessError {
    let (why, message) = (RefusalReason::Invalid, message.to_owned());
    AccessError::Replica(Response::Refused { why, message })
}
