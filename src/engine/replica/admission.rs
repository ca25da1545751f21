//! Checks of a request before it is accepted. An invalid request is never proposed.

use bytes::Bytes;

use super::byzantine::{self, is_byzantine};
use super::member_requests::is_member;
use super::serve::RETRY_AFTER_MILLIS;
use super::{ActiveReplica, RefusalReason, Request, Response};
use crate::kv::auth::{Envelope, Requirement};
use crate::kv::version::{CLUSTER_INFO_VERSION, MEMBER_URLS_VERSION};
use crate::kv::{Command, Operation, Query};
use crate::storage::Disk;
use kvraft_consensus::Consensus;
use kvraft_consensus::types::{LeaseId, LogIndex, NodeId};

impl<C: Consensus, D: Disk> ActiveReplica<C, D> {
    /// Checks a request of a local client, or one relayed by `from`. Returns the lease that it
    /// revokes, if any.
    pub(super) fn admit(
        &mut self,
        request: &Request,
        from: Option<NodeId>,
    ) -> Result<Option<LeaseId>, Response> {
        let refused = |why, message: String| Err(Response::Refused { why, message });
        if self.stopping {
            return refused(
                RefusalReason::Stopping,
                "this node is stopping; try another node".into(),
            );
        }
        if self.pending.count() >= self.max_requests {
            let message = format!("this node has {} requests in flight", self.pending.count());
            return refused(
                RefusalReason::Busy { retry_after_millis: RETRY_AFTER_MILLIS },
                message,
            );
        }
        let checked = match request {
            _ if is_byzantine::<C>()
                && let Err(why) = byzantine::check_request(request) =>
            {
                Err(why)
            }
            Request::Write { command } => self.check_write(command, from),
            Request::Read { query, .. } => Query::decode(query)
                .map_err(|error| error.to_string())
                .and_then(|query| query.validate().map_err(|error| error.to_string()))
                .map(|()| None),
            Request::Lease { .. } => Ok(None),
            Request::Member(_) if self.machine.version() < CLUSTER_INFO_VERSION => {
                Err("a member's program is too old for membership changes by clients".into())
            }
            Request::Member(change)
                if change.has_urls() && self.machine.version() < MEMBER_URLS_VERSION =>
            {
                Err("a member's program is too old for URLs with host names".into())
            }
            Request::Member(_) => Ok(None),
        };
        let mut revokes = None;
        match checked {
            Err(message) => return refused(RefusalReason::Invalid, message),
            Ok(Some(operation)) => {
                self.check_quota(&operation)?;
                if let Operation::LeaseRevoke { id } = operation {
                    revokes = Some(id);
                }
            }
            Ok(None) => {}
        }
        match request {
            Request::Write { .. } if let Some(index) = self.divergence.disagreed_at() => {
                refused(RefusalReason::Disagreement, disagreement(index))
            }
            Request::Write { command }
                if command.len() as u64 + self.log_reserve > self.log.room() =>
            {
                Err(self.no_room())
            }
            _ => Ok(revokes),
        }
    }

    /// Validates a write. Returns its operation if that concerns the store and its caller has the
    /// right to it now. Any other valid write is decided when it is applied, and until then must
    /// neither raise the quota's alarm nor delay the keep-alives of a lease.
    fn check_write(
        &self,
        entry: &Bytes,
        from: Option<NodeId>,
    ) -> Result<Option<Operation>, String> {
        let Envelope { caller, operation, command } =
            self.machine.open(byzantine::unsigned::<C>(entry));
        if operation.is_some() {
            return Ok(None);
        }
        let command = Command::decode_shared(&entry.slice_ref(command));
        let command = command.map_err(|error| error.to_string())?;
        command.validate().map_err(|error| error.to_string())?;
        let operation = self.may_write(command, from)?;
        let is_allowed =
            self.machine.authorize(&caller, Requirement::Operation(&operation)).is_ok();
        Ok(is_allowed.then_some(operation))
    }

    /// Returns the operation of a command if a local client, or the node `from`, may write it.
    fn may_write(&self, command: Command, from: Option<NodeId>) -> Result<Operation, String> {
        let why = match &command.operation {
            Operation::RaiseVersion { .. } => "only the cluster itself may raise its version",
            Operation::LeaseCheckpoint(_) => "only the cluster itself may checkpoint leases",
            Operation::Enlist { .. } => "only the cluster itself may mark a future voter",
            Operation::Announce(announcement) => {
                let node = announcement.node;
                if from == Some(node) && is_member(&self.configuration, node) {
                    return Ok(command.operation);
                }
                "only a member itself may publish its attributes"
            }
            _ => return Ok(command.operation),
        };
        Err(why.into())
    }

    /// Returns the refusal of a write that the log has no room for. The disk is full, or the log is
    /// being extended.
    fn no_room(&self) -> Response {
        if self.log.status().full {
            let message = format!(
                "the disk of node {} is full: the node refuses writes until there is space again",
                self.id
            );
            return Response::Refused { why: RefusalReason::NoSpace, message };
        }
        let why = RefusalReason::Busy { retry_after_millis: RETRY_AFTER_MILLIS };
        let message = format!("the log of node {} is being extended", self.id);
        Response::Refused { why, message }
    }
}

fn disagreement(index: LogIndex) -> String {
    format!(
        "at index {index} the replicas' states differed and no majority agreed: writes are \
         refused until an operator has compared them"
    )
}
