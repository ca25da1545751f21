//! Injected faults of a standalone node, which saves them itself.

use std::path::{Path, PathBuf};
use std::rc::Rc;

use serde::{Deserialize, Serialize};

use super::faults::{FAULTS_FILE, Faults};
use kvraft_chaos::{FaultTable, NodeFault};
use kvraft_config::replace_file;
use kvraft_config::steady_clock::steady_millis;
pub use kvraft_host::node_files::LEDGER_FILE;

/// Faults of the whole cluster, as the last operator described them.
#[derive(Default, Serialize, Deserialize)]
struct Ledger {
    text: String,
    /// Time by which this host's clock is ahead of the operator's.
    ahead_millis: i64,
}

pub struct SavedFaults {
    pub directory: PathBuf,
    pub faults: Rc<Faults>,
}

impl SavedFaults {
    /// Saves and applies `table`, whose times refer to a clock that shows `now_millis`. An older
    /// version than the current one has no effect.
    pub fn save(&self, table: &str, text: String, now_millis: u64) -> Result<(), String> {
        let mut table = FaultTable::from_json(table)?;
        if table.version < self.faults.version() {
            return Ok(());
        }
        let ahead_millis = steady_millis().wrapping_sub(now_millis) as i64;
        for fault in &mut table.faults {
            let times = [&mut fault.since_millis].into_iter().chain(&mut fault.until_millis);
            times.for_each(|time| *time = time.saturating_add_signed(ahead_millis));
        }
        // A failed sync stops the node, and must not stop it again after the restart.
        let mut lasting = table.clone();
        lasting.faults.retain(|it| !matches!(&it.own, Some(NodeFault::Disk(d)) if d.sync_error));
        let ledger = serde_json::to_string(&Ledger { text, ahead_millis });
        write(&self.directory.join(LEDGER_FILE), &ledger.map_err(|error| error.to_string())?)?;
        write(&self.directory.join(FAULTS_FILE), &lasting.to_json())?;
        self.faults.set(table);
        Ok(())
    }

    /// Returns the ledger, which is empty if there is none, and the current time on its clock.
    pub fn ledger(&self) -> (String, u64) {
        let bytes = std::fs::read(self.directory.join(LEDGER_FILE)).unwrap_or_default();
        let Ledger { text, ahead_millis } = serde_json::from_slice(&bytes).unwrap_or_default();
        (text, steady_millis().wrapping_sub(ahead_millis as u64))
    }
}

fn write(path: &Path, text: &str) -> Result<(), String> {
    replace_file(path, text.as_bytes())
        .map_err(|error| format!("cannot write {}: {error}", path.display()))
}
