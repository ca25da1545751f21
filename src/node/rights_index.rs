//! File with the log index at which this node last saw users or roles change.
//!
//! A restarted node has only the state of its snapshot until a leader tells it what is committed.
//! That state may be older than `auth enable` or a revocation. The saved index tells access control
//! not to decide from it.
//!
//! The file is written just after a change is applied. A node that crashes in between is in the
//! same position as one that had not received the change.

use std::io::ErrorKind;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use super::status::NodeView;
use kvraft_api::grpc::watch::Hub;
use kvraft_api::rpc::peer_messages::WireFormat;
use kvraft_consensus::types::LogIndex;
use kvraft_engine::config::replace_file;
use kvraft_engine::kv::StateMachine;
use kvraft_engine::storage::Disk;

const LOG_TARGET: &str = "kvraft::node::rights_index";

/// Name of the file in the node's directory. A node that never had users has none.
pub const RIGHTS_INDEX_FILE: &str = "rights-index";

/// Pause after a failed write.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Reads the saved index. If the file is unusable, any entry up to `last_index` may be a change.
pub fn read(directory: &Path, last_index: LogIndex) -> Option<LogIndex> {
    match std::fs::read_to_string(directory.join(RIGHTS_INDEX_FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        text => Some(text.ok().and_then(|it| it.trim().parse().ok()).map_or(last_index, LogIndex)),
    }
}

/// Saves the applied index after each change of rights, unless it is below `saved`. Never returns.
pub async fn save_changes<C: WireFormat, D: Disk>(
    view: Rc<NodeView<C, D>>,
    hub: Rc<Hub>,
    saved: Option<LogIndex>,
) {
    let mut saved_generation = Default::default();
    loop {
        let look = |state: &StateMachine| (state.auth().generation(), state.applied_index());
        let seen = view.replica.borrow().with_state(look);
        let Some((generation, index)) = seen
            .filter(|(generation, index)| *generation != saved_generation && Some(*index) >= saved)
        else {
            hub.rights_changed().await;
            continue;
        };
        let path = view.config.directory.join(RIGHTS_INDEX_FILE);
        let write = move || replace_file(&path, format!("{index}\n").as_bytes());
        match tokio::task::spawn_blocking(write).await.unwrap_or_else(|error| Err(error.into())) {
            Ok(()) => saved_generation = generation,
            Err(error) => {
                tracing::warn!(target: LOG_TARGET, "cannot write {RIGHTS_INDEX_FILE}: {error}");
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unusable_file_counts_as_a_change_at_the_end_of_the_log() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(read(directory.path(), LogIndex(9)), None);
        for (bytes, index) in [(&b"7\n"[..], 7), (b"", 9), (b"x", 9), (b"\xff", 9)] {
            std::fs::write(directory.path().join(RIGHTS_INDEX_FILE), bytes).unwrap();
            assert_eq!(read(directory.path(), LogIndex(9)), Some(LogIndex(index)));
        }
    }
}
