//! Admin requests to a node: leadership transfers, membership changes and snapshots.
//!
//! The outcome of a request is *done*, *refused*, or *unknown*, if the leader loses leadership
//! before the request is finished. Operators' tools must distinguish these cases. A refused request
//! had no effect and may be sent to another node. After an unknown outcome, the tool must check the
//! configuration before it repeats the request. The replica reports the outcome ([`AdminResult`]),
//! and every layer must preserve it. If the connection breaks after a request was sent, the outcome
//! is also *unknown*.
//!
//! This module also reads snapshots. The node holds the snapshot's file open, so a newer snapshot
//! does not disturb the reader.

use std::time::Duration;

use bytes::Bytes;

use super::client::{NodeClient, wire_millis};
use super::error::{ControlError, not_in_schema, optional_node, text};
use kvraft_core_api::MembershipChange;
use kvraft_kv::protocol::{AdminRequest, AdminResult, new_voter};
use kvraft_schema::control_capnp as schema;
use kvraft_types::{LogIndex, Term};

/// Maximum number of changes in one request.
pub const MAX_CHANGES: usize = 64;

/// Maximum number of bytes in one chunk of a snapshot.
pub const MAX_CHUNK: usize = 1 << 20;

/// Timeout of a request that does not specify one.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum timeout of a request.
const MAX_TIMEOUT: Duration = Duration::from_secs(3600);

/// Extra time for the response after the request's own timeout.
const GRACE: Duration = Duration::from_secs(2);

/// Timeout for a chunk of a snapshot or its description.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the timeout in a request, limited to the allowed range.
pub fn admin_timeout(millis: u32) -> Duration {
    match millis {
        0 => DEFAULT_TIMEOUT,
        millis => Duration::from_millis(millis.into()).min(MAX_TIMEOUT),
    }
}

/// Writes the outcome of a request.
pub fn write_outcome(result: &AdminResult, mut to: schema::outcome::Builder<'_>) {
    use schema::outcome::Kind;
    let (kind, message) = match result {
        AdminResult::Done(message) => (Kind::Done, message),
        AdminResult::Refused { leader, message } => {
            to.set_leader(leader.map_or(0, |id| id.0));
            (Kind::Refused, message)
        }
        AdminResult::Unknown(message) => (Kind::Unknown, message),
    };
    to.set_kind(kind);
    to.set_message(message.as_str());
}

fn read_outcome(from: schema::outcome::Reader<'_>) -> Result<AdminResult, ControlError> {
    use schema::outcome::Kind;
    let message = text("outcome", from.get_message())?;
    Ok(match from.get_kind().map_err(not_in_schema("outcome"))? {
        Kind::Done => AdminResult::Done(message),
        Kind::Refused => AdminResult::Refused { leader: optional_node(from.get_leader()), message },
        Kind::Unknown => AdminResult::Unknown(message),
    })
}

fn write_changes(
    changes: &[MembershipChange],
    to: schema::node::change_membership_params::Builder<'_>,
) {
    use schema::change::Kind;
    let is_new_voter = new_voter(changes).is_some();
    let changes = if is_new_voter { &changes[..1] } else { changes };
    let mut list = to.init_changes(changes.len() as u32);
    for (at, change) in (0..).zip(changes) {
        let mut to = list.reborrow().get(at);
        to.set_promote(is_new_voter);
        let (node, kind) = match change {
            MembershipChange::AddLearner { node, address } => {
                to.set_address(address.as_str());
                (node, Kind::AddLearner)
            }
            MembershipChange::Promote { node } => (node, Kind::Promote),
            MembershipChange::Demote { node } => (node, Kind::Demote),
            MembershipChange::Remove { node } => (node, Kind::Remove),
            MembershipChange::Relocate { node, address } => {
                to.set_address(address.as_str());
                (node, Kind::Relocate)
            }
        };
        to.set_node(node.0);
        to.set_kind(kind);
    }
}

/// Reads the changes of a request. Fails if there are more than [`MAX_CHANGES`].
pub fn read_changes(
    from: capnp::struct_list::Reader<'_, schema::change::Owned>,
) -> Result<Vec<MembershipChange>, ControlError> {
    use schema::change::Kind;
    if from.len() as usize > MAX_CHANGES {
        let why = format!("got {} at once, but the limit is {MAX_CHANGES}", from.len());
        return Err(ControlError::Malformed { field: "changes", why });
    }
    let change = |change: schema::change::Reader<'_>| {
        let node = optional_node(change.get_node()).ok_or_else(|| ControlError::Malformed {
            field: "changes",
            why: "0 is not a valid node id".into(),
        })?;
        Ok(match change.get_kind().map_err(not_in_schema("changes"))? {
            Kind::AddLearner => MembershipChange::AddLearner {
                node,
                address: text("address", change.get_address())?,
            },
            Kind::Promote => MembershipChange::Promote { node },
            Kind::Demote => MembershipChange::Demote { node },
            Kind::Remove => MembershipChange::Remove { node },
            Kind::Relocate => {
                MembershipChange::Relocate { node, address: text("address", change.get_address())? }
            }
        })
    };
    let mut changes = from.iter().map(change).collect::<Result<Vec<_>, ControlError>>()?;
    if let [MembershipChange::AddLearner { node, .. }] = changes[..]
        && from.get(0).get_promote()
    {
        changes.push(MembershipChange::Promote { node });
    }
    Ok(changes)
}

/// Description of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotDescription {
    /// Index of the last entry that the snapshot covers…
    pub index: LogIndex,
    /// …and the term of that entry.
    pub term: Term,
    /// Size of the file.
    pub bytes: u64,
}

/// Makes a node take a snapshot, and keep none of the entries that it covers.
pub async fn discard_log(
    node: &NodeClient,
    timeout: Duration,
) -> Result<AdminResult, ControlError> {
    node.take_snapshot(timeout, true).await
}

impl NodeClient {
    async fn take_snapshot(
        &self,
        timeout: Duration,
        discards_log: bool,
    ) -> Result<AdminResult, ControlError> {
        let mut request = self.client().take_snapshot_request();
        request.get().set_timeout_millis(wire_millis(timeout));
        request.get().set_discard_log(discards_log);
        let response = self.call(timeout + GRACE, request.send().promise).await?;
        let outcome = response.get().and_then(|it| it.get_outcome());
        read_outcome(outcome.map_err(ControlError::malformed("outcome"))?)
    }

    /// Sends a request to the node. If the connection breaks meanwhile, the outcome is unknown.
    pub async fn order(
        &self,
        admin_request: &AdminRequest,
        timeout: Duration,
    ) -> Result<AdminResult, ControlError> {
        let millis = wire_millis(timeout);
        let deadline = timeout + GRACE;
        let malformed = ControlError::malformed("outcome");
        match admin_request {
            AdminRequest::Transfer { to } => {
                let mut request = self.client().transfer_request();
                request.get().set_to(to.map_or(0, |id| id.0));
                request.get().set_timeout_millis(millis);
                let response = self.call(deadline, request.send().promise).await?;
                read_outcome(response.get().and_then(|it| it.get_outcome()).map_err(&malformed)?)
            }
            AdminRequest::ChangeMembership { changes } => {
                let mut request = self.client().change_membership_request();
                write_changes(changes, request.get());
                request.get().set_timeout_millis(millis);
                let response = self.call(deadline, request.send().promise).await?;
                read_outcome(response.get().and_then(|it| it.get_outcome()).map_err(&malformed)?)
            }
            AdminRequest::TakeSnapshot => self.take_snapshot(timeout, false).await,
        }
    }

    /// Opens the node's newest snapshot. Fails with [`ControlError::Refused`] if there is none.
    pub async fn open_snapshot(
        &self,
    ) -> Result<(SnapshotClient<'_>, SnapshotDescription), ControlError> {
        let request = self.client().open_snapshot_request();
        let response = self.call(CHUNK_TIMEOUT, request.send().promise).await?;
        let malformed = ControlError::malformed("snapshot");
        let answer = response.get().map_err(&malformed)?;
        let refused = text("refused", answer.get_refused())?;
        if !refused.is_empty() {
            return Err(ControlError::Refused(refused.into()));
        }
        let client = answer.get_snapshot().map_err(&malformed)?;
        let snapshot = SnapshotClient { node: self, client };
        let request = snapshot.client.describe_request();
        let response = self.call(CHUNK_TIMEOUT, request.send().promise).await?;
        let facts = response.get().map_err(&malformed)?;
        let facts = SnapshotDescription {
            index: LogIndex(facts.get_index()),
            term: Term(facts.get_term()),
            bytes: facts.get_bytes(),
        };
        Ok((snapshot, facts))
    }
}

/// Snapshot file that the node holds open.
pub struct SnapshotClient<'a> {
    node: &'a NodeClient,
    client: schema::snapshot::Client,
}

impl SnapshotClient<'_> {
    /// Returns up to [`MAX_CHUNK`] bytes from `offset` on. Returns no bytes at the end.
    pub async fn read(&self, offset: u64) -> Result<Bytes, ControlError> {
        let mut request = self.client.read_request();
        request.get().set_offset(offset);
        request.get().set_max_bytes(MAX_CHUNK as u32);
        let response = self.node.call(CHUNK_TIMEOUT, request.send().promise).await?;
        let malformed = ControlError::malformed("data");
        let data = response.get().and_then(|it| it.get_data()).map_err(&malformed)?;
        Ok(Bytes::copy_from_slice(data))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_types::NodeId;

    #[test]
    fn outcomes_round_trip() {
        for result in [
            AdminResult::Done("node 2 leads".into()),
            AdminResult::Refused { leader: Some(NodeId(3)), message: "not me".into() },
            AdminResult::Refused { leader: None, message: String::new() },
            AdminResult::Unknown("begun".into()),
        ] {
            let mut message = capnp::message::Builder::new_default();
            write_outcome(&result, message.init_root());
            let read = message.get_root_as_reader::<schema::outcome::Reader<'_>>().unwrap();
            assert_eq!(read_outcome(read).unwrap(), result);
        }
    }

    #[test]
    fn changes_round_trip_and_invalid_ones_are_refused() {
        let all = vec![
            MembershipChange::AddLearner { node: NodeId(4), address: "unix:/4".into() },
            MembershipChange::Promote { node: NodeId(3) },
            MembershipChange::Demote { node: NodeId(2) },
            MembershipChange::Remove { node: NodeId(1) },
            MembershipChange::Relocate { node: NodeId(5), address: "unix:/5".into() },
        ];
        let round = |changes: &[MembershipChange]| {
            let mut message = capnp::message::Builder::new_default();
            let mut root =
                message.init_root::<schema::node::change_membership_params::Builder<'_>>();
            write_changes(changes, root.reborrow());
            read_changes(root.into_reader().get_changes().unwrap())
        };
        assert_eq!(round(&all).unwrap(), all);
        let voter = [all[0].clone(), MembershipChange::Promote { node: NodeId(4) }];
        assert_eq!(round(&voter).unwrap(), voter);
        let nobody = round(&[MembershipChange::Remove { node: NodeId(0) }]).unwrap_err();
        assert!(nobody.to_string().contains("not a valid node id"), "{nobody}");
        let many = vec![MembershipChange::Promote { node: NodeId(1) }; MAX_CHANGES + 1];
        assert!(round(&many).unwrap_err().to_string().contains("65 at once"));
    }

    #[test]
    fn timeouts_are_clamped() {
        assert_eq!(admin_timeout(0), DEFAULT_TIMEOUT);
        assert_eq!(admin_timeout(u32::MAX), MAX_TIMEOUT);
        assert_eq!(wire_millis(Duration::ZERO), 1);
        assert_eq!(wire_millis(Duration::MAX), u32::MAX);
    }
}
