//! Server of the supervisor's interface in `control.capnp`.

use std::rc::Rc;
use std::time::Duration;

use super::admin_client::GoalError;
use super::daemon::Supervisor;
use super::refusal::Refusal;
use kvraft_chaos::FaultId;
use kvraft_control::{HealResult, MAX_GRACE, json};
use kvraft_schema::control_capnp::supervisor;
use kvraft_types::NodeId;

/// Maximum number of events in one response.
const MAX_EVENTS: usize = 1000;

/// Maximum time that one request may wait for an event.
const MAX_WAIT: Duration = Duration::from_secs(600);

/// Timeout of membership changes and leadership transfers that do not specify one.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum timeout of such a request.
const MAX_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

fn timeout(millis: u32) -> Duration {
    match millis {
        0 => DEFAULT_TIMEOUT,
        millis => Duration::from_millis(millis.into()).min(MAX_TIMEOUT),
    }
}

/// Converts a node id. Zero means that there is none.
fn optional_node(id: u64) -> Option<NodeId> {
    Some(NodeId(id)).filter(|id| id.0 != 0)
}

/// Interface for one connection.
pub(super) struct SupervisorService(pub Rc<Supervisor>);

impl supervisor::Server for SupervisorService {
    async fn status(
        self: Rc<Self>,
        _: supervisor::StatusParams,
        mut results: supervisor::StatusResults,
    ) -> Result<(), capnp::Error> {
        self.0.status().write_response(results.get());
        Ok(())
    }

    async fn act(
        self: Rc<Self>,
        params: supervisor::ActParams,
        mut results: supervisor::ActResults,
    ) -> Result<(), capnp::Error> {
        let params = params.get()?;
        let node = optional_node(params.get_node());
        let action = params.get_action()?.into();
        let acted = self.0.act_for_operator(node, action, params.get_yes()).await;
        match acted {
            Ok(node) => results.get().set_node(node.0),
            Err(why) => {
                results.get().set_guarded(why.can_override());
                results.get().set_refusal_kind(why.kind().name());
                results.get().set_refused(why.to_string());
            }
        }
        Ok(())
    }

    async fn down(
        self: Rc<Self>,
        params: supervisor::DownParams,
        mut results: supervisor::DownResults,
    ) -> Result<(), capnp::Error> {
        let grace = Some(Duration::from_millis(params.get()?.get_grace_millis().into()))
            .filter(|grace| !grace.is_zero())
            .map(|grace| grace.min(MAX_GRACE));
        let daemon = self.0.clone();
        // Runs in its own task, so that it continues even if the client disconnects.
        let down = tokio::task::spawn_local(async move { daemon.down(grace).await });
        let stopped = down.await.map_err(|error| capnp::Error::failed(error.to_string()))?;
        let mut list = results.get().init_stopped(stopped.len() as u32);
        for (at, stopped) in (0..).zip(&stopped) {
            stopped.write(list.reborrow().get(at));
        }
        Ok(())
    }

    async fn events(
        self: Rc<Self>,
        params: supervisor::EventsParams,
        mut results: supervisor::EventsResults,
    ) -> Result<(), capnp::Error> {
        let params = params.get()?;
        let after = params.get_after();
        let limit = (params.get_limit() as usize).min(MAX_EVENTS);
        let wait = Duration::from_millis(params.get_wait_millis().into()).min(MAX_WAIT);
        let end = tokio::time::Instant::now() + wait;
        let mut updates = self.0.cluster.updates.subscribe();
        let events = loop {
            updates.borrow_and_update();
            let events = self.0.cluster.events.borrow().after(after, limit);
            if !events.is_empty() || limit == 0 {
                break events;
            }
            match tokio::time::timeout_at(end, updates.changed()).await {
                Ok(Ok(())) => {}
                _ => break events,
            }
        };
        let mut list = results.get().init_events(events.len() as u32);
        for (at, event) in (0..).zip(&events) {
            event.write(list.reborrow().get(at));
        }
        Ok(())
    }

    async fn member_add(
        self: Rc<Self>,
        params: supervisor::MemberAddParams,
        mut results: supervisor::MemberAddResults,
    ) -> Result<(), capnp::Error> {
        let params = params.get()?;
        let (node, learner) = (optional_node(params.get_node()), params.get_learner());
        let timeout = timeout(params.get_timeout_millis());
        let region = Some(params.get_region()?.to_str()?).filter(|name| !name.is_empty());
        let region = region.map(str::parse).transpose().map_err(capnp::Error::failed)?;
        match self.0.membership.member_add(node, region, learner, timeout).await {
            Ok(node) => results.get().set_node(node.0),
            Err(GoalError::Refused(why)) => {
                results.get().set_refusal_kind(why.kind().name());
                results.get().set_refused(why.to_string());
            }
            Err(GoalError::Unfinished(why)) => results.get().set_unfinished(&why),
        }
        Ok(())
    }

    async fn member_promote(
        self: Rc<Self>,
        params: supervisor::MemberPromoteParams,
        mut results: supervisor::MemberPromoteResults,
    ) -> Result<(), capnp::Error> {
        let params = params.get()?;
        let timeout = timeout(params.get_timeout_millis());
        match self.0.membership.member_promote(NodeId(params.get_node()), timeout).await {
            Ok(()) => {}
            Err(GoalError::Refused(why)) => {
                results.get().set_refusal_kind(why.kind().name());
                results.get().set_refused(why.to_string());
            }
            Err(GoalError::Unfinished(why)) => results.get().set_unfinished(&why),
        }
        Ok(())
    }

    async fn member_remove(
        self: Rc<Self>,
        params: supervisor::MemberRemoveParams,
        mut results: supervisor::MemberRemoveResults,
    ) -> Result<(), capnp::Error> {
        let params = params.get()?;
        let timeout = timeout(params.get_timeout_millis());
        let (node, purge) = (NodeId(params.get_node()), params.get_purge());
        match self.0.membership.member_remove(node, purge, timeout).await {
            Ok(()) => {}
            Err(GoalError::Refused(why)) => {
                results.get().set_refusal_kind(why.kind().name());
                results.get().set_refused(why.to_string());
            }
            Err(GoalError::Unfinished(why)) => results.get().set_unfinished(&why),
        }
        Ok(())
    }

    async fn transfer(
        self: Rc<Self>,
        params: supervisor::TransferParams,
        mut results: supervisor::TransferResults,
    ) -> Result<(), capnp::Error> {
        let params = params.get()?;
        let timeout = timeout(params.get_timeout_millis());
        match self.0.admin.transfer(optional_node(params.get_to()), timeout).await {
            Ok(transfer) => transfer.write(results.get().init_handover()),
            Err(GoalError::Refused(why)) => {
                results.get().set_refusal_kind(why.kind().name());
                results.get().set_refused(why.to_string());
            }
            Err(GoalError::Unfinished(why)) => results.get().set_unfinished(&why),
        }
        Ok(())
    }

    async fn inject(
        self: Rc<Self>,
        params: supervisor::InjectParams,
        mut results: supervisor::InjectResults,
    ) -> Result<(), capnp::Error> {
        let params = params.get()?;
        let injection = json::decode(params.get_injection());
        let (daemon, yes) = (self.0.clone(), params.get_yes());
        let begun = match injection {
            // Runs in its own task, so that it continues even if the client disconnects.
            Ok(injection) => {
                tokio::task::spawn_local(async move { daemon.faults.inject(injection, yes).await })
                    .await
                    .map_err(|error| capnp::Error::failed(error.to_string()))?
            }
            Err(error) => Err(Refusal::UnreadableFault(error)),
        };
        let mut results = results.get();
        match begun {
            Ok(begun) => {
                results.set_fault(json::encode(&begun.fault));
                results.set_warning(begun.warning.unwrap_or_default());
                let mut unheard = results.init_unheard(begun.unheard.len() as u32);
                (0..).zip(&begun.unheard).for_each(|(at, id)| unheard.set(at, id.0));
            }
            Err(why) => {
                results.set_guarded(why.can_override());
                results.set_refused(why.to_string().as_str());
            }
        }
        Ok(())
    }

    async fn heal(
        self: Rc<Self>,
        params: supervisor::HealParams,
        mut results: supervisor::HealResults,
    ) -> Result<(), capnp::Error> {
        let ids: Vec<_> = params.get()?.get_faults()?.iter().map(FaultId).collect();
        let daemon = self.0.clone();
        let healed = tokio::task::spawn_local(async move { daemon.faults.heal(&ids).await });
        let healed = healed.await.map_err(|error| capnp::Error::failed(error.to_string()))?;
        let mut results = results.get();
        match healed {
            Ok(HealResult { healed, unheard: still, .. }) => {
                results.set_healed(json::encode(&healed));
                let mut unheard = results.init_unheard(still.len() as u32);
                (0..).zip(&still).for_each(|(at, id)| unheard.set(at, id.0));
            }
            Err(why) => results.set_refused(why.to_string()),
        }
        Ok(())
    }

    async fn clients(
        self: Rc<Self>,
        params: supervisor::ClientsParams,
        mut results: supervisor::ClientsResults,
    ) -> Result<(), capnp::Error> {
        let request = json::decode(params.get()?.get_request());
        let request = request.map_err(|error| capnp::Error::failed(error.to_string()))?;
        // Runs in its own task, so that it continues even if the client disconnects.
        let task = tokio::task::spawn_local(async move { self.0.handle_clients(request).await });
        match task.await.map_err(|error| capnp::Error::failed(error.to_string()))? {
            Ok(response) => results.get().set_response(response.to_string()),
            Err(why) => {
                results.get().set_guarded(why.can_override());
                results.get().set_refused(why.to_string());
            }
        }
        Ok(())
    }

    async fn judged(
        self: Rc<Self>,
        params: supervisor::JudgedParams,
        mut results: supervisor::JudgedResults,
    ) -> Result<(), capnp::Error> {
        let judged = json::decode(params.get()?.get_verdict()).map_err(Refusal::UnreadableVerdict);
        if let Err(why) = judged.and_then(|judged| self.0.cluster.record_verdict(&judged)) {
            results.get().set_refused(why.to_string());
        }
        Ok(())
    }

    async fn ops(
        self: Rc<Self>,
        params: supervisor::OpsParams,
        mut results: supervisor::OpsResults,
    ) -> Result<(), capnp::Error> {
        let done = match json::decode(params.get()?.get_order()) {
            Ok(request) => self.0.monitoring.handle(request).await,
            Err(error) => Err(format!("invalid monitoring request: {error}")),
        };
        match done {
            Ok(status) => results.get().set_status(json::encode(&status)),
            Err(why) => results.get().set_refused(&why),
        }
        Ok(())
    }

    async fn faults(
        self: Rc<Self>,
        _: supervisor::FaultsParams,
        mut results: supervisor::FaultsResults,
    ) -> Result<(), capnp::Error> {
        results.get().set_faults(json::encode(&self.0.cluster.state().chaos.shown()));
        Ok(())
    }

    async fn throughput(
        self: Rc<Self>,
        params: supervisor::ThroughputParams,
        mut results: supervisor::ThroughputResults,
    ) -> Result<(), capnp::Error> {
        let samples = self.0.throughput.borrow().after(params.get()?.get_after_millis());
        results.get().set_moments(json::encode(&samples));
        Ok(())
    }

    async fn take_snapshot(
        self: Rc<Self>,
        params: supervisor::TakeSnapshotParams,
        mut results: supervisor::TakeSnapshotResults,
    ) -> Result<(), capnp::Error> {
        let params = params.get()?;
        let timeout = timeout(params.get_timeout_millis());
        match self.0.admin.take_snapshots(optional_node(params.get_node()), timeout).await {
            Ok(taken) => {
                let mut list = results.get().init_taken(taken.len() as u32);
                for (at, taken) in (0..).zip(&taken) {
                    taken.write(list.reborrow().get(at));
                }
            }
            Err(GoalError::Refused(why)) => {
                results.get().set_refusal_kind(why.kind().name());
                results.get().set_refused(why.to_string());
            }
            Err(GoalError::Unfinished(why)) => results.get().set_unfinished(&why),
        }
        Ok(())
    }
}
