//! Duties of the supervisor in a cluster whose nodes may lie: keys, evidence and refusals.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;
use std::time::Duration;

use super::cluster::Cluster;
use super::refusal::{Danger, Refusal};
use super::state::StateFile;
use kvraft_chaos::Fault;
use kvraft_config::{ClusterConfig, ClusterDirectory};
use kvraft_control::EventKind;
use kvraft_control::evidence::keys::{PublicKeys, public_keys_file};
use kvraft_control::evidence::{EvidenceFile, evidence_file};
use kvraft_kv::version::LATEST_VERSION;
use kvraft_types::NodeId;

/// Interval between two searches for new evidence.
const EVIDENCE_INTERVAL: Duration = Duration::from_millis(200);

/// Creates the keys of a new cluster. Fails if the setting `consensus` was edited, because no core
/// can read the log of another.
pub(super) fn provide_keys(
    directory: &ClusterDirectory,
    config: &ClusterConfig,
    state: &StateFile,
) -> io::Result<()> {
    let path = public_keys_file(directory.path());
    let is_new = state.nodes.values().all(|node| !node.initialised);
    match (config.consensus.capabilities().signatures, path.exists()) {
        (true, false) if is_new => {
            let nodes = state.live().map(|(id, _)| (id, directory.node(id).path().to_owned()));
            // This copy comes last, so that a supervisor that dies before it starts over.
            PublicKeys::generate(config.id, LATEST_VERSION, &nodes.collect::<BTreeMap<_, _>>())?
                .write(directory.path())
        }
        (true, false) => Err(io::Error::other(format!(
            "{} is missing: copy it from a node's directory, or remove `consensus` from \
             cluster.toml if the cluster was created with Raft",
            path.display()
        ))),
        (false, true) => Err(io::Error::other(
            "the cluster was created with `consensus = \"bft\"`: put that back into cluster.toml",
        )),
        _ => Ok(()),
    }
}

fn liars_in(fault: &Fault) -> impl Iterator<Item = NodeId> {
    fault.nodes.iter().copied().filter(|id| !fault.effects_on(*id).lies.is_empty())
}

/// Checks a new fault against the cluster's core. Returns a warning if too many nodes lie.
pub(super) fn check_lies(
    cluster: &Cluster,
    fault: &Fault,
    active: &[Fault],
) -> Result<Option<Danger>, Refusal> {
    let Some(liar) = liars_in(fault).next() else { return Ok(None) };
    let algorithm = cluster.config().consensus;
    let lies = fault.effects_on(liar).lies;
    if let Some(lie) = lies.into_iter().find(|lie| !lie.applies_to(algorithm)) {
        return Err(Refusal::LieNeedsCertificates(lie));
    }
    let nodes = cluster.config().nodes as usize;
    let liars = active.iter().chain([fault]).flat_map(liars_in).collect::<BTreeSet<_>>().len();
    let tolerated = algorithm.fault_model().tolerated(nodes);
    let are_too_many = algorithm.capabilities().signatures && liars > tolerated;
    Ok(are_too_many.then_some(Danger::TooManyLiars { liars, nodes, tolerated }))
}

/// Copies the first valid proof against each node to the cluster's directory, and records it
/// in the history. A node's file counts only if its signatures hold.
pub(super) async fn collect_evidence(cluster: Rc<Cluster>) {
    if !cluster.config().consensus.capabilities().signatures {
        return;
    }
    let keys = match PublicKeys::read(&public_keys_file(cluster.directory.path())) {
        Ok(keys) => keys,
        Err(error) => return tracing::error!("{error}"),
    };
    loop {
        for culprit in cluster.config().node_ids() {
            let path = evidence_file(cluster.directory.path(), culprit);
            if !path.exists()
                && let Some((file, what)) = find_evidence(&cluster, culprit, &keys)
                && file.write(&path).is_ok()
            {
                let detail = format!("{what}; the evidence is in {}", path.display());
                cluster.record(Some(culprit), EventKind::LiarConvicted, detail);
            }
        }
        tokio::time::sleep(EVIDENCE_INTERVAL).await;
    }
}

fn find_evidence(
    cluster: &Cluster,
    culprit: NodeId,
    keys: &PublicKeys,
) -> Option<(EvidenceFile, String)> {
    cluster.config().node_ids().find_map(|witness| {
        let path = evidence_file(cluster.directory.node(witness).path(), culprit);
        let file = EvidenceFile::read(&path).ok()?;
        let evidence = file.verify(keys).ok().filter(|it| it.culprit() == culprit)?;
        Some((file, evidence.to_string()))
    })
}
