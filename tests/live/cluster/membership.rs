//! Membership changes, leadership transfers and snapshots under load. No acknowledged write may be
//! lost, and operations may fail only with an unknown outcome.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use kvraft::testing::{Cluster, TIMEOUT};
use kvraft_client::{Client, ClientError, Options};
use kvraft_control::{NodeStatus, State, SupervisorClient};
use kvraft_kv::protocol::Consistency;
use kvraft_types::NodeId;
use tokio::task::JoinHandle;

use crate::support::library_cluster::{start_cluster, start_cluster_with};
use crate::support::wait::{eventually, wait_for_async};

/// Number of concurrent writers.
const WRITERS: usize = 4;

/// Clients that write as fast as they can until they are stopped, each to its own keys.
struct Load {
    stop: Rc<Cell<bool>>,
    /// Acknowledged writes.
    acknowledged: Rc<RefCell<BTreeMap<String, String>>>,
    unknown: Rc<Cell<u64>>,
    writers: Vec<JoinHandle<Result<(), ClientError>>>,
    client: Client,
}

impl Load {
    /// Starts the writers. Must run on the cluster's runtime.
    async fn start(cluster: &Cluster) -> Load {
        let supervisor = cluster.supervisor().await.unwrap();
        let nodes = supervisor.status().await.unwrap().nodes;
        let endpoints: Vec<_> = nodes.into_iter().map(|node| node.client).collect();
        let options = Options::default().with_timeout(TIMEOUT);
        let client = Client::connect(&endpoints, options).await.unwrap();
        let mut load = Load {
            stop: Rc::default(),
            acknowledged: Rc::default(),
            unknown: Rc::default(),
            writers: Vec::new(),
            client,
        };
        load.writers = (0..WRITERS).map(|writer| load.writer(writer)).collect();
        load
    }

    fn writer(&self, writer: usize) -> JoinHandle<Result<(), ClientError>> {
        let (client, stop) = (self.client.clone(), self.stop.clone());
        let (kept, unknown) = (self.acknowledged.clone(), self.unknown.clone());
        tokio::task::spawn_local(async move {
            for number in 0u64.. {
                if stop.get() {
                    break;
                }
                // Keys are overwritten repeatedly.
                let (key, value) = (format!("{writer}/{}", number % 500), number.to_string());
                match client.put(key.clone(), value.clone()).await {
                    Ok(_) => drop(kept.borrow_mut().insert(key, value)),
                    Err(ClientError::Unknown(_)) => {
                        unknown.set(unknown.get() + 1);
                        kept.borrow_mut().remove(&key);
                    }
                    Err(other) => return Err(other),
                }
            }
            Ok(())
        })
    }

    /// Waits for twenty more writes, to show that the load makes progress.
    async fn wait_for_progress(&self, cluster: &Cluster) {
        let before = self.revision(cluster).await;
        let has_progressed = async || (self.revision(cluster).await >= before + 20).then_some(());
        eventually("writes no longer succeed", has_progressed).await
    }

    async fn revision(&self, cluster: &Cluster) -> u64 {
        let supervisor = cluster.supervisor().await.unwrap();
        let status = supervisor.status().await.unwrap();
        let reports = status.nodes.iter().filter_map(|node| node.report.as_ref());
        reports.map(|report| report.revision.0).max().unwrap_or(0)
    }

    /// Stops the writers, and checks that no acknowledged write was lost.
    async fn stop_and_check(self) {
        self.stop.set(true);
        for writer in self.writers {
            writer.await.unwrap().expect("no write fails, unless its outcome is unknown");
        }
        let kept = self.acknowledged.take();
        assert!(kept.len() > WRITERS * 10, "only {} writes got through", kept.len());
        for (key, value) in kept.iter() {
            let read = self.client.get(key.clone(), Consistency::Linearizable).await.unwrap();
            let found = read.item.map(|item| item.value);
            assert_eq!(found.as_deref(), Some(value.as_bytes()), "{key} was acknowledged");
        }
        eprintln!("{} keys kept, {} outcomes unknown", kept.len(), self.unknown.get());
    }
}

/// Waits for a leader with no membership change in progress, and returns its status.
async fn leader(supervisor: &SupervisorClient) -> NodeStatus {
    wait_for_async(async || {
        let status = supervisor.status().await.unwrap();
        let report = status.leader.and_then(|id| status.node(id).and_then(|it| it.report.clone()));
        report.filter(|it| it.outgoing.is_empty()).ok_or_else(|| format!("no leader: {status:#?}"))
    })
    .await
}

fn ids(ids: &[u64]) -> Vec<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

#[test]
fn membership_changes_under_load_lose_no_write() {
    let cluster = start_cluster(5);
    cluster.block_on(async {
        let supervisor = cluster.supervisor().await.unwrap();
        let load = Load::start(&cluster).await;
        let voter = supervisor.member_add(None, false, TIMEOUT).await.unwrap();
        let learner = supervisor.member_add(None, true, TIMEOUT).await.unwrap();
        assert_eq!((voter, learner), (NodeId(6), NodeId(7)));
        let view = leader(&supervisor).await;
        assert_eq!((&view.voters, &view.learners), (&ids(&[1, 2, 3, 4, 5, 6]), &ids(&[7])));
        load.wait_for_progress(&cluster).await;
        supervisor.member_promote(learner, TIMEOUT).await.unwrap();
        let old = leader(&supervisor).await.node;
        supervisor.member_remove(old, false, TIMEOUT).await.unwrap();
        let follower = (1..=5).map(NodeId).find(|id| *id != old).unwrap();
        supervisor.member_remove(follower, true, TIMEOUT).await.unwrap();
        load.wait_for_progress(&cluster).await;
        let view = leader(&supervisor).await;
        let left: Vec<_> = (1..=7).map(NodeId).filter(|id| *id != old && *id != follower).collect();
        assert_eq!((&view.voters, &view.learners), (&left, &ids(&[])));
        let status = supervisor.status().await.unwrap();
        assert_eq!(status.nodes.iter().map(|node| node.node).collect::<Vec<_>>(), left);
        assert_eq!(status.retired.len(), 2);
        assert!(cluster.directory().node(old).path().join("retired.toml").exists());
        assert!(!cluster.directory().node(follower).path().exists(), "it was purged");
        load.stop_and_check().await;
    });
    let kinds: Vec<String> =
        cluster.events().unwrap().into_iter().map(|it| it.kind.to_string()).collect();
    let count = |kind: &str| kinds.iter().filter(|it| *it == kind).count();
    assert_eq!(
        ["member-joining", "member-added", "member-promoted", "member-removed"].map(count),
        [2, 2, 2, 2]
    );
    cluster.down().unwrap();
}

#[test]
fn the_leadership_changes_hands_repeatedly_under_load() {
    let cluster = start_cluster(5);
    cluster.block_on(async {
        let supervisor = cluster.supervisor().await.unwrap();
        let load = Load::start(&cluster).await;
        for round in 0..kvraft_sweep::size(4, 20) {
            let before = leader(&supervisor).await;
            // Every second transfer names its target.
            let to = (round % 2 == 0).then(|| NodeId(before.node.0 % 5 + 1));
            let handover = supervisor.transfer(to, TIMEOUT).await.unwrap();
            assert!(handover.term > before.term, "{handover:?} after {before:?}");
            assert!(to.is_none_or(|to| to == handover.to), "{handover:?}, and not to {to:?}");
            load.wait_for_progress(&cluster).await;
        }
        load.stop_and_check().await;
    });
    cluster.down().unwrap();
}

#[test]
fn a_follower_far_behind_catches_up_from_a_snapshot() {
    let cluster =
        start_cluster_with(3, |builder| builder.configure(|it| it.storage.keep_entries = 100));
    let leads = cluster.leader().unwrap();
    let follower = (1..=3).map(NodeId).find(|id| *id != leads).unwrap();
    cluster.stop(follower).unwrap();
    let before = cluster.status().unwrap();
    let had = before.node(leads).unwrap().report.as_ref().unwrap().last_index;
    cluster.block_on(async {
        let load = Load::start(&cluster).await;
        let supervisor = cluster.supervisor().await.unwrap();
        // Continue until every log has discarded the next entry that the follower needs.
        wait_for_async(async || {
            load.wait_for_progress(&cluster).await;
            let taken = supervisor.take_snapshot(None, TIMEOUT).await.unwrap();
            assert!(taken.len() == 2 && taken.iter().all(|taken| taken.done), "{taken:?}");
            let status = supervisor.status().await.unwrap();
            let mut running = status.nodes.iter().filter(|node| node.state == State::Running);
            let gone = |report: &NodeStatus| report.first_index > had.next();
            if running.all(|node| node.report.as_ref().is_some_and(gone)) {
                return Ok(());
            }
            Err(format!("the log is not compacted: {status:#?}"))
        })
        .await;
        load.stop_and_check().await;
    });
    cluster.start_node(follower).unwrap();
    cluster
        .wait_until("the follower to catch up", |status| {
            let report = |id| status.node(id).and_then(|node| node.report.as_ref());
            let (Some(leader), Some(it)) = (status.leader.and_then(report), report(follower))
            else {
                return false;
            };
            it.snapshot_index.is_some_and(|index| index > had)
                && it.applied_index == leader.applied_index
                && it.state_hash == leader.state_hash
        })
        .unwrap();
    cluster.down().unwrap();
}

#[test]
fn adding_a_member_can_be_finished_after_a_supervisor_crash() {
    let cluster = start_cluster(3);
    cluster.put("before", "it").unwrap();
    cluster.block_on(async {
        let supervisor = cluster.supervisor().await.unwrap();
        // The timeout is too short for the operation to finish.
        let cut = supervisor.member_add(None, false, Duration::from_millis(60)).await;
        assert!(cut.is_err(), "{cut:?}");
    });
    cluster.kill_supervisor().unwrap();
    let added = NodeId(4);
    cluster.block_on(async {
        let supervisor = cluster.supervisor().await.unwrap();
        supervisor.member_add(Some(added), false, TIMEOUT).await.unwrap();
    });
    let status = cluster.wait_ready().unwrap();
    assert_eq!(status.nodes.len(), 4);
    // The new node is now a regular member.
    cluster.restart(added).unwrap();
    cluster.transfer(Some(added)).unwrap();
    assert_eq!(cluster.get("before").unwrap().unwrap(), "it");
    cluster.power_cut().unwrap();
    cluster.wait_ready().unwrap();
    assert_eq!(cluster.get("before").unwrap().unwrap(), "it");
    for gone in [1, 2, 3].map(NodeId) {
        cluster.remove(gone).unwrap();
    }
    assert_eq!(cluster.leader().unwrap(), added, "nobody else is left");
    assert_eq!(cluster.get("before").unwrap().unwrap(), "it");
    let last = cluster.remove(added).unwrap_err().to_string();
    assert!(last.contains("is the last voter"), "{last}");
    cluster.down().unwrap();
}
