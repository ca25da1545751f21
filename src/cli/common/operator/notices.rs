//! The notes and warnings for what the handle of a cluster reports.

use crate::common::units::short_size;
use crate::output::{self, note, warn};
use kvraft_advice::{Command, Kvctl};
use kvraft_handle::Notice;

pub fn print(notice: Notice, kvctl: &Kvctl) {
    match notice {
        Notice::SupervisorReplaced => {
            note("the supervisor was gone; a new one has adopted the running nodes");
        }
        Notice::SupervisorNotReplaced(error) => {
            warn(format!("the supervisor is gone, and cannot be replaced: {error}"));
        }
        Notice::Proxy(endpoint) => note(format!(
            "{endpoint} is a gRPC proxy: it chooses the member for each call, and hides those that \
             are down or not among its endpoints"
        )),
        Notice::Command(line) => output::command(&line),
        Notice::AdditionByHand(node) => {
            note(format!("with etcd's own tools, node {node} is added like this:"));
        }
        Notice::LearnerToStart { peer_url, initial_cluster } => note(format!(
            "start it with its own --listen-… options and: --name NAME --initial-cluster-state \
             existing --initial-advertise-peer-urls {peer_url} --initial-cluster {initial_cluster}"
        )),
        Notice::RestartsAsLeader { node, why } => {
            note(format!("restarting node {node} while it is still the leader: {why}"));
        }
        Notice::ForcedNewCluster => {
            note("in production, remove --force-new-cluster before this member restarts");
        }
        Notice::Backup(caveat) => warn(caveat.to_string()),
        Notice::AlarmDropped(alarm) => {
            warn(format!("etcd had raised the alarm {alarm}, which is not restored"));
        }
        Notice::StateExceedsQuota { size, quota } => warn(format!(
            "the state takes {}, but the quota is {quota}: writes fail unless the setting `quota` \
             is higher",
            short_size(size)
        )),
        Notice::DetachedKeys(count) => {
            warn(format!("keys that stay because their lease is gone: {count}"));
        }
        Notice::HistoryKept => {
            note("as in etcd, the history stays until you compact it: history = \"all\"");
        }
        Notice::HistoryCompacted => {
            note(
                "unlike etcd, the nodes will compact the history, unless you set history = \"all\"",
            );
        }
        Notice::ToolCannotBump(tool) => warn(format!(
            "{} has no --bump-revision, so it gets a rewritten copy without free pages and alarms; \
             in production, use a newer etcdutl",
            tool.display()
        )),
        Notice::LeftToTool(error) => {
            warn(format!("{error}; etcd's tool decides whether it can be restored"));
        }
        Notice::HashCheckSkipped => {
            warn("etcd's tool restores a file without a checksum only with --skip-hash-check");
        }
        Notice::AlarmRestored(alarm) => warn(format!(
            "etcd restores the alarm {alarm} too, and refuses writes until you remove its cause \
             and run: {}",
            kvctl.command("alarm disarm")
        )),
        Notice::NewerSnapshot { minor, program } => warn(format!(
            "the snapshot comes from etcd 3.{minor}, which is newer than etcd {program}: that may \
             refuse or misread it; name a newer etcd with --binary"
        )),
        Notice::DatabaseExceedsQuota { bytes, quota } => {
            warn(format!(
                "the database takes {}, but etcd's quota is {}: the cluster refuses writes, as it \
                 would in production",
                short_size(bytes),
                short_size(quota)
            ));
            note(format!(
                "next: restore again with --defrag or --etcd-flag=--quota-backend-bytes={}, or \
                 free space: {}",
                2 * bytes,
                Command::runbook("etcd-disasters")
            ));
        }
    }
}
