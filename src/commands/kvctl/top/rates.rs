//! Rates per second, computed from the counters in two successive reports of a node.

use std::collections::BTreeMap;
use std::time::Duration;

use kvraft_control::{LinkTraffic, NodeState, ServedRequests};
use kvraft_types::NodeId;

/// Recent rates of one node.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rates {
    /// Reads per second.
    pub reads: f64,
    pub writes: f64,
    pub failed: f64,
    /// Writes per second that were proposed on this node and applied, and their mean latency.
    pub commits: f64,
    pub commit: Duration,
    pub links: BTreeMap<NodeId, LinkRate>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct LinkRate {
    /// Messages per second.
    pub messages: f64,
    /// Mean time from a batch being ready to its arrival at the peer, or `None` if there was no
    /// batch.
    pub delivery: Option<Duration>,
}

/// Last report of each node, as the basis for its rates.
#[derive(Debug, Default)]
pub struct RateTracker {
    last: BTreeMap<NodeId, LastReport>,
}

#[derive(Debug)]
struct LastReport {
    pid: u32,
    uptime_millis: u64,
    at_millis: u64,
    served: ServedRequests,
    links: BTreeMap<NodeId, LinkTraffic>,
    rates: Rates,
}

impl RateTracker {
    /// Updates the rates with the latest report of a node.
    pub fn update(&mut self, node: &NodeState) {
        let (Some(report), Some(at_millis)) = (&node.report, node.report_millis) else {
            self.last.remove(&node.node);
            return;
        };
        let links: BTreeMap<_, _> = report.links.iter().map(|it| (it.peer, it.clone())).collect();
        let rates = match self.last.get(&node.node) {
            Some(last) if last.at_millis == at_millis => return,
            // The counters start at zero with each process.
            Some(last) if report.continues(last.pid, last.uptime_millis) => {
                let seconds = at_millis.saturating_sub(last.at_millis) as f64 / 1000.0;
                between(last, &report.served, &links, seconds.max(0.001))
            }
            _ => Rates::default(),
        };
        let served = report.served.clone();
        let (pid, uptime_millis) = (report.pid, report.uptime_millis);
        let last = LastReport { pid, uptime_millis, at_millis, served, links, rates };
        self.last.insert(node.node, last);
    }

    pub fn of(&self, node: NodeId) -> Rates {
        self.last.get(&node).map(|last| last.rates.clone()).unwrap_or_default()
    }
}

fn between(
    last: &LastReport,
    served: &ServedRequests,
    links: &BTreeMap<NodeId, LinkTraffic>,
    seconds: f64,
) -> Rates {
    let grown = |now: u64, before: u64| now.saturating_sub(before) as f64;
    let mean = |micros: f64, count: f64| Duration::from_micros((micros / count.max(1.0)) as u64);
    let before = &last.served;
    let commits = grown(served.commits, before.commits);
    let link = |(peer, now): (&NodeId, &LinkTraffic)| {
        let before = last.links.get(peer)?;
        let deliveries = grown(now.deliveries, before.deliveries);
        let micros = grown(now.delivery_micros, before.delivery_micros);
        let rate = LinkRate {
            messages: grown(now.sent_messages, before.sent_messages) / seconds,
            delivery: (deliveries > 0.0).then(|| mean(micros, deliveries)),
        };
        Some((*peer, rate))
    };
    Rates {
        reads: grown(served.reads, before.reads) / seconds,
        writes: grown(served.writes, before.writes) / seconds,
        failed: grown(served.failed, before.failed) / seconds,
        commits: commits / seconds,
        commit: mean(grown(served.commit_micros, before.commit_micros), commits),
        links: links.iter().filter_map(link).collect(),
    }
}
