//! Duties of a running standalone node, which a supervisor would otherwise have.
//!
//! It keeps asking the other hosts whether it still belongs with them. Their answers also give it
//! the address of a leader that its log does not name. As a learner, it asks for a vote.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::OptionFuture;
use tokio::sync::watch;

use super::admission::Admission;
use super::host::{Host, Removal};
use crate::hosting::{HostServices, Hosting, NodeHandle};
use kvraft_host::discovery::description::{self, read_host};
use kvraft_kv::protocol::{MemberRequest, Request};
use kvraft_net::tls::Remote;
use kvraft_replica::hosts::review::{Verdict, foreign_members, review, stays_removed};
use kvraft_replica::hosts::{Answer, Description, Founder, HostState, MemberState, silent};
use kvraft_schema::peer_capnp::discovery;
use kvraft_types::LogIndex;

/// Interval between two checks of the node.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Time for which a ready node stays ready without a leader. A leader that stops hands over within
/// it, so a rolling restart does not take the other nodes out of service.
const HANDOVER_GRACE: Duration = Duration::from_secs(1);

/// Interval between two reviews of a ready node.
const REVIEW_INTERVAL: Duration = Duration::from_secs(2);

/// Time limit for a promotion.
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(2);

pub struct Member {
    host: Rc<Host>,
    membership: MemberState,
    stopping: watch::Receiver<bool>,
    admission: Admission,
    /// First commit index that a leader has reported since the start.
    catch_up_to: Cell<Option<LogIndex>>,
    /// Last time at which the replica was seen to be in touch with a leader.
    followed_at: Cell<Option<Instant>>,
    /// True if the node has got its id, or has been ready, since its start.
    was_member: Cell<bool>,
    /// Verdict because of which the node stops.
    verdict: RefCell<Option<Verdict>>,
    /// Findings from the other hosts' answers, added to the reason why this node is not ready.
    diagnosis: RefCell<Option<String>>,
}

impl Member {
    /// `is_new` is true if the host has just got this membership.
    pub fn new(
        host: Rc<Host>,
        membership: MemberState,
        is_new: bool,
        stopping: watch::Receiver<bool>,
    ) -> Member {
        Member {
            host,
            membership,
            stopping,
            admission: Admission::default(),
            catch_up_to: Cell::new(None),
            followed_at: Cell::new(None),
            was_member: Cell::new(is_new),
            verdict: RefCell::default(),
            diagnosis: RefCell::default(),
        }
    }

    /// Returns the verdict because of which the node has stopped, if there is one.
    pub fn take_verdict(&self) -> Option<Verdict> {
        self.verdict.take()
    }

    pub fn removal(&self) -> Removal {
        Removal { has_served: self.was_member.get() }
    }

    pub fn hosting(self: &Rc<Self>) -> Hosting {
        let member = self.clone();
        let start = move |node| {
            let running = Rc::new(Running { member, node });
            let (served, checked) = (running.clone(), running.clone());
            HostServices {
                discovery: Rc::new(move |remote| {
                    capnp_rpc::new_client(DiscoveryServer { running: served.clone(), remote })
                }),
                readiness: Rc::new(move || checked.readiness()),
                known: running.member.host.known.clone(),
                task: running.run().boxed_local(),
            }
        };
        Hosting {
            host: self.host.own.clone(),
            advertised_client: self.host.advertised_client.clone(),
            peers: self.host.known.clone(),
            start: Box::new(start),
        }
    }
}

struct Running {
    member: Rc<Member>,
    node: NodeHandle,
}

impl Running {
    /// A node is ready only as a voter that has caught up, because a rolling restart then stops the
    /// next one.
    fn readiness(&self) -> Result<(), String> {
        let (state, member) = ((self.node.state)(), &self.member);
        match &*member.verdict.borrow() {
            Some(Verdict::Rejoin { why, .. } | Verdict::Conflict { why, .. }) => {
                return Err(why.clone());
            }
            Some(Verdict::Removed { .. }) => {
                return Err(format!("node {} was removed", member.membership.node));
            }
            Some(Verdict::Continue) | None => {}
        }
        let is_in_handover = state.commit.is_none_or(|commit| !commit.is_of_this_term)
            && member.followed_at.get().is_some_and(|at| at.elapsed() < HANDOVER_GRACE);
        match (state.readiness, &*member.diagnosis.borrow()) {
            (Ok(()), _) => member.followed_at.set(Some(Instant::now())),
            (Err(_), _) if is_in_handover => {}
            (Err(why), Some(diagnosis)) => return Err(format!("{why}; {diagnosis}")),
            (Err(why), None) => return Err(why),
        }
        let target = member.catch_up_to.get().or(state.commit.map(|commit| commit.index));
        member.catch_up_to.set(target);
        if target.is_some_and(|target| state.status.machine_applied < target) {
            return Err("this node is catching up".to_owned());
        }
        let votes = |members: &kvraft_core_api::Configuration| {
            members.voters.contains(&member.membership.node)
        };
        if !votes(&state.applied) || !votes(&state.status.consensus.configuration) {
            let diagnosis = member.diagnosis.borrow().as_ref().map(|it| format!("; {it}"));
            return Err(format!("this node has no vote{}", diagnosis.unwrap_or_default()));
        }
        member.was_member.set(true);
        Ok(())
    }

    fn describe(&self) -> Description {
        let state = (self.node.state)().describe(self.member.membership.clone());
        self.member.host.describe(HostState::Member(state))
    }

    async fn run(self: Rc<Self>) {
        let mut stopping = self.member.stopping.clone();
        tokio::select! {
            () = self.report_readiness() => {}
            () = self.watch_hosts() => {}
            // The node listens for signals only from now on.
            _ = stopping.wait_for(|it| *it) => self.node.stop.ask("a signal"),
        }
    }

    /// Reports each change of readiness, and asks for a vote. Runs forever.
    async fn report_readiness(&self) {
        let (member, mut reported, mut was_ready) = (&self.member, None, false);
        let MemberState { cluster, node, .. } = member.membership;
        loop {
            let readiness = self.readiness();
            // Reasons contain numbers that change all the time.
            let summary = readiness.is_err().then(|| member.diagnosis.borrow().clone());
            if reported.replace(summary.clone()) != Some(summary) {
                let text = match &readiness {
                    Ok(()) => format!("ready as node {node} of cluster {}", cluster.0),
                    Err(why) => format!("not ready: {why}"),
                };
                tracing::info!("{text}");
                member.host.systemd.notify(&text);
            }
            // Not before: the volume might be one of another cluster.
            if readiness.is_ok()
                && !std::mem::replace(&mut was_ready, true)
                && let Err(error) = member.host.cluster_file.remember(cluster)
            {
                tracing::error!("{error}");
            }
            if (self.node.state)().applied.learners.contains(&node) {
                // The leader refuses until this node has caught up.
                let request = Request::Member(MemberRequest::Promote { node });
                let asked = self.node.in_flight.submit(&Rc::default(), request, PROMOTION_TIMEOUT);
                OptionFuture::from(asked.ok()).await;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Asks the other hosts, more often while the replica is not ready. Runs forever.
    async fn watch_hosts(&self) {
        loop {
            let answers = self.member.host.surveyor.ask_all(&self.describe()).await;
            self.review(&answers);
            self.member.diagnosis.replace(self.diagnose(&answers));
            let asked = Instant::now();
            loop {
                tokio::time::sleep(2 * CHECK_INTERVAL).await;
                if asked.elapsed() >= REVIEW_INTERVAL || (self.node.state)().readiness.is_err() {
                    break;
                }
            }
        }
    }

    /// Stops the node if the answers require it.
    fn review(&self, answers: &[Answer]) {
        let (member, state) = (&self.member, (self.node.state)());
        let (host, own) = (&member.host, state.describe(member.membership.clone()));
        let verdict = match review((&host.own, &own), state.last_entry(), &[], answers) {
            Verdict::Continue => return,
            Verdict::Removed { is_listed }
                if !stays_removed(member.was_member.get(), is_listed) =>
            {
                let why = format!("node {} was removed", own.node);
                Verdict::Rejoin { cluster: own.cluster, why }
            }
            verdict => verdict,
        };
        if matches!(verdict, Verdict::Rejoin { cluster, .. } if cluster != own.cluster) {
            host.known.was_superseded.update(|was| was || state.readiness.is_ok());
        }
        member.verdict.borrow_mut().get_or_insert(verdict);
        self.node.stop.ask("the check of the listed hosts");
    }

    /// Learns from the answers, and returns what they say about this node's trouble.
    fn diagnose(&self, answers: &[Answer]) -> Option<String> {
        let (own, cluster) = (&self.member.host, self.member.membership.cluster);
        let mut findings = Vec::new();
        for description in answers.iter().filter_map(|(_, answer)| answer.as_ref().ok()) {
            let host = &description.host;
            match description.member() {
                None => findings.push(format!("{host} has no data")),
                Some(other) if other.cluster != cluster => findings.push(format!(
                    "this host has the data of cluster {}, but {host} that of cluster {}",
                    cluster.0, other.cluster.0
                )),
                Some(other) => drop(own.known.found.borrow_mut().insert(host.clone(), other.node)),
            }
        }
        let foreign = foreign_members((&own.own, cluster), answers).count();
        if own.known.foreign.replace(foreign) < foreign {
            tracing::warn!("the hosts disagree: {}", findings.join("; "));
        }
        findings.extend(silent(answers));
        (!findings.is_empty()).then(|| findings.join("; "))
    }
}

/// Server of `Discovery` for one connection.
struct DiscoveryServer {
    running: Rc<Running>,
    remote: Remote,
}

impl discovery::Server for DiscoveryServer {
    async fn describe(
        self: Rc<Self>,
        _: discovery::DescribeParams,
        mut results: discovery::DescribeResults,
    ) -> capnp::Result<()> {
        description::write(&self.running.describe(), results.get().init_description());
        Ok(())
    }

    async fn join(
        self: Rc<Self>,
        params: discovery::JoinParams,
        mut results: discovery::JoinResults,
    ) -> capnp::Result<()> {
        let (params, Running { member, node }) = (params.get()?, &*self.running);
        let disk = Founder { host: read_host(params.get_host())?, disk: params.get_disk() };
        match member.admission.admit((&member.host, node), &self.remote, &disk).await {
            Ok(node) => results.get().set_node(node.0),
            Err(why) => {
                tracing::warn!("{} cannot join now: {why}", disk.host);
                results.get().set_refused(why);
            }
        }
        Ok(())
    }
}
