//! Files beside a member's data that serve `kvctl cluster recover`.

use std::cell::RefCell;
use std::fs;
use std::path::PathBuf;

use kvraft_config::etcd::{force_new_cluster_file, voters_file};
use kvraft_config::ignore_not_found;
use kvraft_control::{NodeStatus, Role};
use kvraft_types::NodeId;

pub struct MemberFiles {
    node_directory: PathBuf,
    /// Voters for which the files are up to date.
    noted: RefCell<Vec<NodeId>>,
}

impl MemberFiles {
    pub fn new(node_directory: PathBuf) -> MemberFiles {
        MemberFiles { node_directory, noted: RefCell::default() }
    }

    /// Notes the voters, and ends a recovery that has taken effect. This must precede the report of
    /// `status`: once the supervisor knows the leader, it may add members, and another start with
    /// `--force-new-cluster` would remove them.
    pub fn update(&self, status: &NodeStatus) {
        // Without a leader, the member may still be replaying its log.
        if status.leader.is_none() || *self.noted.borrow() == status.voters {
            return;
        }
        let mut removed = Ok(());
        if status.role == Role::Leader && status.voters == [status.node] {
            removed =
                ignore_not_found(fs::remove_file(force_new_cluster_file(&self.node_directory)));
        }
        // No sync: a fault may hold up the syncs of this process too.
        let lines = String::from_iter(status.voters.iter().map(|voter| format!("{voter}\n")));
        let file = voters_file(&self.node_directory);
        let temporary = file.with_extension("tmp");
        let written = fs::write(&temporary, lines).and_then(|()| fs::rename(&temporary, file));
        // After a failure, the next report tries again.
        if removed.and(written).is_ok() {
            self.noted.replace(status.voters.clone());
        }
    }
}
