//! `etcdserverpb.Maintenance`: status of the member, alarms, hashes, snapshots and leader transfer.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use tonic::Status;

use super::backend::Backend;
use super::call::Call;
use super::header::{current_header, header};
use super::kv::{Kv, unexpected_response};
use super::response::{Framed, GrpcResponse, Reply};
use super::snapshot::{self, CLUSTER_VERSION};
use super::status::{self, denied};
use crate::access::Action;
use kvraft_control::evidence::keys::split_key;
use kvraft_kv::auth::Requirement;
use kvraft_kv::protocol::etcd::{signed, unsigned};
use kvraft_kv::protocol::{AdminRequest, AdminResult};
use kvraft_kv::{
    Alarm, AlarmKind, AlarmUpdate, CancelCheck, Operation, OperationResult, Outcome, StateMachine,
};
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_schema::pb::etcdserverpb::alarm_request::AlarmAction;
use kvraft_schema::pb::etcdserverpb::downgrade_request::DowngradeAction;
use kvraft_types::{NodeId, Revision};

/// Version of etcd that this server reports. With `RejectOldCluster`, Go's client refuses a server
/// that is more than one minor version older than itself.
pub const ETCD_VERSION: &str = "3.6.17";

/// Timeout for taking a snapshot. A large state takes long, but the server's time limit for calls
/// still applies.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(25);

/// Number of keys to hash before the next check that the client still waits.
const HASH_BATCH_KEYS: usize = 4096;

/// Maintenance service of one call.
pub struct Maintenance {
    pub backend: Rc<dyn Backend>,
    pub kv: Rc<Kv>,
}

impl Maintenance {
    pub async fn route(self: Rc<Self>, method: &str, call: Call) -> Option<GrpcResponse> {
        let it = self;
        Some(match method {
            "Status" => call.unary(async move |message, _| it.status(message).await).await,
            "Alarm" => call.unary(async move |message, time| it.alarm(message, time).await).await,
            "Defragment" => call.unary(async move |message, _| it.defragment(message).await).await,
            "Hash" => call.unary(async move |message, time| it.hash(message, time).await).await,
            "HashKV" => {
                call.unary(async move |message, time| it.hash_kv(message, time).await).await
            }
            "MoveLeader" => {
                call.unary(async move |message, time| it.move_leader(message, time).await).await
            }
            "Downgrade" => call.unary(async move |message, _| it.downgrade(&message)).await,
            "Snapshot" => {
                let backend = Rc::clone(&it.backend);
                call.server_stream(async move |_: pb::SnapshotRequest, replies| {
                    it.take_snapshot().await?;
                    // The snapshot may be of a later state than the one that allowed the call.
                    let (access, action) = (&it.kv.access, Action::Admin("Snapshot", None));
                    access
                        .connection
                        .inspect(|it| access.recheck(it, Requirement::Root, action))
                        .flatten()
                        .map_err(denied)?;
                    snapshot::send(&*backend, &replies).await
                })
                .await
            }
            _ => return None,
        })
    }

    pub async fn status(&self, _: pb::StatusRequest) -> Result<pb::StatusResponse, Status> {
        let status = self.backend.status().await;
        let core = &status.consensus;
        let mut errors = Vec::new();
        if core.leader.is_none() {
            errors.push("etcdserver: no leader".to_owned());
        }
        let state = self.backend.state();
        let alarms = state.iter().flat_map(|state| state.cluster_info().alarms());
        errors.extend(alarms.map(|Alarm { member, kind }| {
            let name = alarm_type(kind).as_str_name();
            format!("memberID:{member} alarm:{name} ")
        }));
        Ok(pb::StatusResponse {
            header: Some(header(&*self.backend, status.revision)),
            version: ETCD_VERSION.to_owned(),
            // etcdctl divides by this since 3.6, because the file of an etcd is never empty.
            db_size: signed(status.size).max(1),
            leader: core.leader.map_or(0, |leader| leader.0),
            raft_index: core.commit_index.0,
            raft_term: core.term.0,
            raft_applied_index: status.machine_applied.0,
            errors,
            db_size_in_use: signed(status.size),
            is_learner: self.backend.is_learner(),
            storage_version: CLUSTER_VERSION.to_owned(),
            db_size_quota: self.backend.quota().bytes().map_or(-1, signed),
            downgrade_info: Some(pb::DowngradeInfo::default()),
        })
    }

    pub async fn alarm(
        &self,
        request: pb::AlarmRequest,
        timeout: Duration,
    ) -> Result<Framed, Status> {
        let kv = &self.kv;
        let kind = match pb::AlarmType::try_from(request.alarm) {
            Ok(pb::AlarmType::Nospace) => Some(AlarmKind::NoSpace),
            Ok(pb::AlarmType::Corrupt) => Some(AlarmKind::Corrupt),
            Ok(pb::AlarmType::None) | Err(_) => None,
        };
        let is_on = match AlarmAction::try_from(request.action) {
            Ok(AlarmAction::Activate) => Some(true),
            Ok(AlarmAction::Deactivate) => Some(false),
            Ok(AlarmAction::Get) | Err(_) => None,
        };
        let alarms = match (is_on, kind) {
            (Some(is_on), Some(kind)) => {
                let alarm = Alarm { member: NodeId(request.member_id), kind };
                let operation = Operation::Alarm(AlarmUpdate { alarm, is_on });
                let respond = |outcome: Outcome| match outcome.effect {
                    OperationResult::Alarm { alarm } => Ok(self.alarm_response(alarm)),
                    _ => Err(unexpected_response()),
                };
                return kv
                    .write(operation, timeout)
                    .await?
                    .try_map(respond)?
                    .into_response(&kv.permit);
            }
            // An alarm without a kind has no effect, whether it is switched on or off.
            (Some(_), None) => Vec::new(),
            (None, _) => {
                kv.catch_up(timeout).await?;
                let of_kind = |alarm: &Alarm| match request.alarm {
                    0 => true,
                    _ => Some(alarm.kind) == kind,
                };
                self.state()?.cluster_info().alarms().filter(of_kind).collect()
            }
        };
        self.alarm_response(alarms).framed()
    }

    fn alarm_response(&self, alarms: impl IntoIterator<Item = Alarm>) -> pb::AlarmResponse {
        let shown = |Alarm { member, kind }| pb::AlarmMember {
            member_id: member.0,
            alarm: alarm_type(kind).into(),
        };
        pb::AlarmResponse {
            header: Some(current_header(&*self.backend)),
            alarms: alarms.into_iter().map(shown).collect(),
        }
    }

    /// Takes a snapshot, which allows the log before it to be deleted. No other space can be
    /// reclaimed.
    async fn defragment(&self, _: pb::DefragmentRequest) -> Result<pb::DefragmentResponse, Status> {
        self.take_snapshot().await?;
        Ok(pb::DefragmentResponse { header: None })
    }

    async fn take_snapshot(&self) -> Result<(), Status> {
        match self.backend.order(AdminRequest::TakeSnapshot, SNAPSHOT_TIMEOUT).await {
            AdminResult::Done(_) => Ok(()),
            // Such a cluster takes no snapshots on request, so no retry can help.
            AdminResult::Refused { message, .. } if self.is_byzantine().await => {
                Err(Status::failed_precondition(format!("etcdserver: {message}")))
            }
            AdminResult::Refused { message, .. } => {
                Err(Status::unavailable(format!("etcdserver: {message}")))
            }
            AdminResult::Unknown(_) => Err(status::timed_out()),
        }
    }

    /// Only the members of a Byzantine cluster have public keys.
    async fn is_byzantine(&self) -> bool {
        let addresses = self.backend.status().await.consensus.configuration.addresses;
        addresses.values().any(|address| split_key(address).0.is_some())
    }

    async fn hash(
        &self,
        _: pb::HashRequest,
        timeout: Duration,
    ) -> Result<pb::HashResponse, Status> {
        let hash = |mut state: StateMachine, _: CancelCheck<'_>| {
            state.finish_deletions(usize::MAX);
            Ok((state.revision(), state.state_hash()))
        };
        let (revision, hash) =
            self.kv.offloader.begin(&*self.backend, timeout).await?.compute(hash).await?;
        let header = Some(header(&*self.backend, revision));
        Ok(pb::HashResponse { header, hash: fold_hash(hash) })
    }

    /// Returns the hash of the keys at a revision.
    async fn hash_kv(
        &self,
        request: pb::HashKvRequest,
        timeout: Duration,
    ) -> Result<pb::HashKvResponse, Status> {
        let wanted = Revision(unsigned(request.revision));
        let hash = move |mut state: StateMachine, should_continue: CancelCheck<'_>| {
            state.finish_deletions(usize::MAX);
            let (now, compacted) = (state.revision(), state.last_compaction());
            let revision = if wanted == Revision(0) { now } else { wanted };
            let hash = match revision == now {
                true => state.keys_hash(),
                false => hash_at(&state, revision, should_continue)?,
            };
            Ok((now, revision, hash, compacted))
        };
        let hashed = self.kv.offloader.begin(&*self.backend, timeout).await?.compute(hash).await?;
        let (now, revision, hash, compacted) = hashed;
        Ok(pb::HashKvResponse {
            header: Some(header(&*self.backend, now)),
            hash: fold_hash(hash),
            compact_revision: compacted.map_or(-1, |revision| signed(revision.0)),
            hash_revision: signed(revision.0),
        })
    }

    async fn move_leader(
        &self,
        request: pb::MoveLeaderRequest,
        timeout: Duration,
    ) -> Result<pb::MoveLeaderResponse, Status> {
        let (own, to) = (self.backend.identity().node, NodeId(request.target_id));
        if self.backend.leader() != Some(own) {
            return Err(status::not_leader());
        }
        if !self.backend.status().await.consensus.configuration.voters.contains(&to) {
            return Err(status::bad_transferee());
        }
        let moved = pb::MoveLeaderResponse { header: None };
        if to == own {
            return Ok(moved);
        }
        match self.backend.order(AdminRequest::Transfer { to: Some(to) }, timeout).await {
            AdminResult::Done(_) => Ok(moved),
            AdminResult::Refused { leader, .. } if leader != Some(own) => Err(status::not_leader()),
            AdminResult::Refused { .. } | AdminResult::Unknown(_) => Err(status::timed_out()),
        }
    }

    fn downgrade(&self, request: &pb::DowngradeRequest) -> Result<pb::DowngradeResponse, Status> {
        match DowngradeAction::try_from(request.action) {
            Ok(DowngradeAction::Validate | DowngradeAction::Enable) => {
                let is_version = request.version.split_once('.').is_some_and(|(major, minor)| {
                    [major, minor].iter().all(|it| it.parse::<u32>().is_ok())
                });
                Err(Status::invalid_argument(match is_version {
                    true => "etcdserver: invalid downgrade target version",
                    false => "etcdserver: wrong downgrade target version format",
                }))
            }
            Ok(DowngradeAction::Cancel) => {
                Err(Status::failed_precondition("etcdserver: no inflight downgrade job"))
            }
            Err(_) => Ok(pb::DowngradeResponse {
                header: Some(current_header(&*self.backend)),
                version: CLUSTER_VERSION.to_owned(),
            }),
        }
    }

    fn state(&self) -> Result<StateMachine, Status> {
        self.backend.state().ok_or_else(status::no_leader)
    }
}

fn alarm_type(kind: AlarmKind) -> pb::AlarmType {
    match kind {
        AlarmKind::NoSpace => pb::AlarmType::Nospace,
        AlarmKind::Corrupt => pb::AlarmType::Corrupt,
    }
}

/// Returns the hash of the keys at `revision`. Slow if there are many keys.
fn hash_at(
    state: &StateMachine,
    revision: Revision,
    should_continue: CancelCheck<'_>,
) -> Result<u128, Status> {
    let (mut sum, mut start) = (0u128, Bytes::new());
    while should_continue() {
        let piece = state.hash_of_keys_at(revision, &start, HASH_BATCH_KEYS);
        let (hash, next) = piece.map_err(status::from_refusal)?;
        sum = sum.wrapping_add(hash);
        match next {
            Some(next) => start = next,
            None => return Ok(sum),
        }
    }
    Err(status::timed_out())
}

/// Folds a hash into 32 bits, the size of etcd's hashes.
fn fold_hash(hash: u128) -> u32 {
    let half = (hash >> 64) as u64 ^ hash as u64;
    (half >> 32) as u32 ^ half as u32
}
