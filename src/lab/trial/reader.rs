//! The reader that each node keeps for a whole trial.
//!
//! Other clients leave a node that is cut off, or spend the fault waiting for a write there. They
//! hardly ever read where a stale answer is possible. A reader only reads, and never moves. It asks
//! for the key of the latest acknowledged write, which a node that lags behind cannot know. If a
//! workload uses etcd's API, every other read does too.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

use super::connector::Connector;
use super::history_handle::HistoryHandle;
use super::history_writer::Invocation;
use super::node_endpoints::NodeEndpoints;
use super::registers::KeyPool;
use super::workload::Workload;

#[derive(Clone)]
pub(crate) struct Reader {
    pub node: NodeEndpoints,
    pub lane: u64,
    /// Time from one read to the next.
    pub interval: Duration,
    pub keys: Rc<RefCell<KeyPool>>,
    pub connector: Connector,
    pub workload: Workload,
    pub history_handle: HistoryHandle,
    pub stopped: watch::Receiver<bool>,
}

impl Reader {
    pub async fn run(mut self) {
        let timeout = self.workload.timeout() / 2;
        let mut turns = interval(self.interval);
        turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut connection = None;
        let has_both_apis = self.workload.kinds.iter().any(|kind| kind.needs_etcd_api());
        let mut uses_etcd_api = false;
        loop {
            tokio::select! {
                biased;
                _ = self.stopped.wait_for(|stopped| *stopped) => return,
                _ = turns.tick() => {}
            }
            if connection.is_none() {
                let clients = self.connector.connect(&self.node, timeout, timeout).await;
                connection = clients.map(|it| (it, self.history_handle.process(self.lane)));
            }
            let Some((clients, process)) = &connection else { continue };
            let Some(operation) = self.keys.borrow().read_of_latest_write() else { continue };
            let invocation = Invocation { process: *process, node: self.node.node.0, operation };
            self.history_handle.invoke(&invocation);
            uses_etcd_api = has_both_apis && !uses_etcd_api;
            let read = &invocation.operation;
            let consistency = self.workload.reads;
            let ended = match uses_etcd_api {
                true => clients.perform_with_etcd_api(read, consistency).await,
                false => clients.perform(read, consistency).await,
            };
            self.history_handle.complete(&invocation, &ended);
            if !ended.outcome.is_ok() {
                // The client's own back-off would miss the first moments of a restarted node.
                connection = None;
            }
        }
    }
}
