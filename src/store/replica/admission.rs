//! Checks of a request before it is accepted. An invalid request is never proposed.

use super::byzantine::check_command;
use super::context::{Context, busy, invalid};
use super::pending::{Origin, PendingRequest};
use super::quota::QuotaGuard;
use kvraft_config::PeerUrls;
use kvraft_core_api::Consensus;
use kvraft_kv::limits::RequestLimits;
use kvraft_kv::protocol::{MemberRequest, RefusalReason, Request, Response, unsupported};
use kvraft_kv::version::{CLUSTER_INFO_VERSION, MEMBER_URLS_VERSION};
use kvraft_kv::{Operation, Query};

/// Checks a request, and notes the lease that it revokes. `is_disk_full` tells a full disk from a
/// log that is being extended.
pub fn admit(
    cx: &mut Context<impl Consensus>,
    quota: &mut QuotaGuard,
    pending: &mut PendingRequest,
    is_disk_full: impl FnOnce() -> bool,
) -> Result<(), Response> {
    let refused = |why, message: String| Err(Response::Refused { why, message });
    if cx.stopping {
        return refused(RefusalReason::Stopping, "this node is stopping; try another node".into());
    }
    let operation = validate(cx, pending).map_err(invalid)?;
    // A flood of puts must not keep out reads, keep-alives and the writes that free something.
    let needs_no_room = operation.as_ref().is_none_or(|operation| operation.cost() == 0);
    let reserve = if needs_no_room { cx.options.max_requests / 8 } else { 0 };
    if cx.pending.count() >= cx.options.max_requests + reserve {
        return Err(busy(format!("this node has {} requests in flight", cx.pending.count())));
    }
    if let Some(operation) = operation {
        quota.check(cx, &operation)?;
        if let Operation::LeaseRevoke { id } = operation {
            pending.revokes = Some(id);
        }
    }
    let (Request::Write { command }, id) = (&pending.request, cx.id) else { return Ok(()) };
    if let Some(index) = cx.disagreed_at {
        let message = format!(
            "at index {index} the replicas' states differed and no majority agreed: writes are \
             refused until an operator has compared them"
        );
        refused(RefusalReason::Disagreement, message)
    } else if cx.ask_for_room(command.len()) {
        Ok(())
    } else if is_disk_full() {
        let effect = "the node refuses writes until there is space again";
        refused(RefusalReason::NoSpace, format!("the disk of node {id} is full: {effect}"))
    } else {
        Err(busy(format!("the log of node {id} is being extended")))
    }
}

/// Returns the operation of a write if that concerns the store and its caller has the right to it
/// now. Any other valid write is decided when it is applied, and until then must neither raise the
/// quota's alarm nor delay the keep-alives of a lease.
fn validate(
    cx: &Context<impl Consensus>,
    pending: &PendingRequest,
) -> Result<Option<Operation>, String> {
    let capabilities = cx.capabilities();
    // As in etcd, the settings of the node that a client asks decide.
    let limits = match pending.origin {
        Origin::Client { .. } => RequestLimits::of_node(cx.state.version(), &cx.limits),
        Origin::Peer { .. } | Origin::Itself => RequestLimits::of_version(cx.state.version()),
    };
    match &pending.request {
        Request::Write { command } => {
            if capabilities.signatures {
                check_command(command)?;
            }
            let Some((operation, is_allowed)) = cx.state.decode_write(command, limits)? else {
                return Ok(None);
            };
            check_origin(cx, &operation, pending.origin)?;
            Ok(is_allowed.then_some(operation))
        }
        Request::Read { query, .. } => {
            let query = Query::decode(query).map_err(|error| error.to_string())?;
            query.validate_for(limits).map(|()| None).map_err(|error| error.to_string())
        }
        Request::Lease { .. } if !capabilities.leases => Err(unsupported("leases")),
        Request::Member(_) if !capabilities.membership_changes => {
            Err(unsupported("changes of the members"))
        }
        Request::Member(_) if cx.state.version() < CLUSTER_INFO_VERSION => {
            Err("a member's program is too old for membership changes by clients".into())
        }
        Request::Member(
            MemberRequest::Add { address, .. } | MemberRequest::Update { address, .. },
        ) if PeerUrls::are_in(address) && cx.state.version() < MEMBER_URLS_VERSION => {
            Err("a member's program is too old for URLs with host names".into())
        }
        Request::Lease { .. } | Request::Member(_) => Ok(None),
    }
}

fn check_origin(cx: &Context<impl Consensus>, it: &Operation, from: Origin) -> Result<(), String> {
    let is_sender =
        |id| matches!(from, Origin::Peer { node, .. } if node == id) && cx.is_member(id);
    Err(String::from(match it {
        Operation::RaiseVersion { .. } => "only the cluster itself may raise its version",
        Operation::LeaseCheckpoint(_) => "only the cluster itself may checkpoint leases",
        Operation::Enlist { .. } => "only the cluster itself may mark a future voter",
        Operation::Announce(announcement) if !is_sender(announcement.node) => {
            "only a member itself may publish its attributes"
        }
        _ => return Ok(()),
    }))
}
