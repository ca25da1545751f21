//! The reader that each node keeps for a whole trial.
//!
//! Other clients leave a node that is cut off, or spend the fault waiting for a write there. They
//! hardly ever read where a stale answer is possible. A reader only reads, and never moves. It asks
//! for the key of the latest acknowledged write, which a node that lags behind cannot know.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

use super::connector::Connector;
use super::generator::KeyPool;
use super::history_handle::HistoryHandle;
use super::history_writer::Invocation;
use super::node_endpoints::NodeEndpoints;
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
            let ended = clients.perform(&invocation.operation, self.workload.reads).await;
            self.history_handle.complete(&invocation, &ended);
            if !ended.outcome.is_ok() {
                // The client's own back-off would miss the first moments of a restarted node.
                connection = None;
            }
        }
    }
}
