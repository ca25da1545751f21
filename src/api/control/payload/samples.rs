//! Test values that cover every variant, with each optional field both present and absent.

use std::time::Duration;

use crate::*;
use kvraft_chaos::link::{Distribution, Policy};
use kvraft_chaos::released::{
    Fault, FaultSpec, Injection, LinkSelector, Links, NodeFault, NodeSelector,
};
use kvraft_chaos::*;
use kvraft_config::DiskFaultPolicy;
use kvraft_types::{LogIndex, NodeId, Term};

const FLAP: Flap = Flap { on_millis: 20, off_millis: 30 };
const PROGRESS: ClusterProgress = ClusterProgress {
    term: Term(4),
    leader: Some(NodeId(2)),
    commit_index: LogIndex(90),
    starts: 6,
};

fn policy(distribution: Distribution) -> Policy {
    Policy {
        cut: false,
        stall: true,
        loss: 0.5,
        loss_burst: 3.0,
        duplicate: 0.25,
        rate: Some(9000),
        delay: Duration::from_micros(1500),
        jitter: Duration::from_micros(250),
        distribution,
        reorder: 0.125,
        reorder_hold: Duration::from_millis(7),
    }
}

fn node_faults() -> Vec<NodeFault> {
    let healthy = DiskFaultPolicy::default;
    vec![
        NodeFault::Pause,
        NodeFault::Kill,
        NodeFault::Terminate,
        NodeFault::CrashLoop { every_millis: 500 },
        NodeFault::SlowCpu { share: 0.25 },
        NodeFault::Memory { bytes: 1 << 40 },
        NodeFault::Clock(ClockFault::Jump { millis: -300 }),
        NodeFault::Clock(ClockFault::Drift { rate: 1.5 }),
        NodeFault::Clock(ClockFault::Stop),
        NodeFault::Clock(ClockFault::Strobe { millis: 10, every_millis: 40 }),
        NodeFault::Disk(DiskFaultPolicy {
            full: true,
            delay_millis: 8,
            jitter_millis: 2,
            ..healthy()
        }),
        NodeFault::Disk(DiskFaultPolicy { sync_error: true, read_errors: 0.5, ..healthy() }),
        NodeFault::Disk(DiskFaultPolicy { lose_unsynced: true, write_errors: 0.25, ..healthy() }),
        NodeFault::Disk(DiskFaultPolicy { torn: true, ..healthy() }),
        NodeFault::Corrupt { segment: None },
        NodeFault::Corrupt { segment: Some(0) },
        NodeFault::Corrupt { segment: Some(3) },
        NodeFault::Liar { lies: kvraft_consensus::Lie::ALL.into() },
    ]
}

fn specs() -> Vec<FaultSpec> {
    use NodeSelector::*;
    let links = [true, false].map(|both| LinkSelector { from: Leader, to: Node(NodeId(3)), both });
    let mut specs = vec![
        FaultSpec::Partition {
            groups: vec![vec![Leader, Node(NodeId(7))], vec![], vec![Minority]],
        },
        FaultSpec::Isolate { nodes: vec![Followers] },
        FaultSpec::OneWay { from: vec![Majority], to: vec![All] },
        FaultSpec::Rings,
        FaultSpec::Bridge { node: Leader },
        FaultSpec::Link { links: Links::All, policy: policy(Distribution::Normal) },
        FaultSpec::Link { links: Links::All, policy: Policy { rate: Some(0), ..Policy::cut() } },
        FaultSpec::Link {
            links: Links::These(links.into()),
            policy: policy(Distribution::LongTail),
        },
        FaultSpec::Link { links: Links::These(vec![]), policy: Policy::default() },
        FaultSpec::Hidden,
    ];
    specs
        .extend(node_faults().into_iter().map(|fault| FaultSpec::Node { nodes: vec![All], fault }));
    specs
}

pub fn injection(wish: FaultSpec) -> Injection {
    Injection { wish, flap: None, duration_millis: None, by: String::new(), blind: false }
}

pub fn injections() -> Vec<Injection> {
    // The supervisor refuses a duration of 0, so it must not arrive as "until healed".
    let timed = [0, 5000].map(|millis| Injection {
        wish: FaultSpec::Rings,
        flap: Some(FLAP),
        duration_millis: Some(millis),
        by: "zoë".into(),
        blind: true,
    });
    specs().into_iter().map(injection).chain(timed).collect()
}

pub fn fault(wish: FaultSpec) -> Fault {
    Fault {
        id: FaultId(11),
        wish,
        links: [].into(),
        policy: Policy::default(),
        nodes: [].into(),
        spent: [].into(),
        flap: None,
        since_millis: 1000,
        until_millis: None,
        by: "drill".into(),
        blind: false,
        at_begin: ClusterProgress::default(),
    }
}

pub fn faults() -> Vec<Fault> {
    let full = Fault {
        links: [(1, 2), (2, 1), (1, 70), (5, 2)].map(|(a, b)| (NodeId(a), NodeId(b))).into(),
        policy: policy(Distribution::Uniform),
        nodes: [NodeId(1), NodeId(3)].into(),
        spent: [NodeId(3)].into(),
        flap: Some(FLAP),
        until_millis: Some(2000),
        blind: true,
        at_begin: PROGRESS,
        ..fault(FaultSpec::Rings)
    };
    specs().into_iter().map(fault).chain([full]).collect()
}

pub fn table() -> FaultTable {
    let link = FaultTableEntry {
        id: FaultId(5),
        to: [NodeId(2), NodeId(3)].into(),
        policy: policy(Distribution::Normal),
        own: None,
        flap: Some(FLAP),
        since_millis: 1000,
        until_millis: Some(2000),
    };
    let own = node_faults().into_iter().map(|fault| FaultTableEntry {
        id: FaultId(6),
        to: [].into(),
        policy: Policy::default(),
        own: Some(fault),
        flap: None,
        since_millis: 3000,
        until_millis: None,
    });
    FaultTable { version: 8, faults: std::iter::once(link).chain(own).collect() }
}

pub fn healed() -> Vec<Healed> {
    vec![Healed {
        id: FaultId(3),
        what: "rings".into(),
        lasted_millis: 70,
        at_begin: PROGRESS,
        at_end: ClusterProgress { leader: None, ..PROGRESS },
    }]
}

pub fn verdicts() -> [VerdictReport; 2] {
    let violations = [("linearizability".into(), 2), ("locks".into(), 1)].into();
    [("valid", [].into()), ("violation", violations)].map(|(verdict, violations)| VerdictReport {
        verdict: verdict.into(),
        seed: u64::MAX,
        operations: 900,
        violations,
    })
}

pub fn monitoring_requests() -> [MonitoringRequest; 4] {
    let up = |grafana, windows| MonitoringRequest::Up {
        prometheus: "/bin/prometheus".into(),
        grafana,
        windows,
    };
    [
        up(None, AlertWindows::Usual),
        up(Some("/bin/grafana".into()), AlertWindows::Short),
        MonitoringRequest::Down,
        MonitoringRequest::Look,
    ]
}

pub fn monitoring_status() -> MonitoringStatus {
    use SidecarState::*;
    let sidecars = [Starting, Running, BackingOff, Stopping].map(|state| SidecarStatus {
        name: "grafana".into(),
        state,
        address: ([127, 0, 0, 1], 3000).into(),
        pid: (state != BackingOff).then_some(77),
        restarts: 2,
        problem: (state == BackingOff).then(|| "exit code 1".into()),
        log: "/ops/grafana.log".into(),
    });
    let alerts = [true, false].map(|full| FiringAlert {
        name: "NoLeader".into(),
        node: full.then_some(NodeId(2)),
        severity: full.then(|| "page".into()),
        summary: full.then(String::new),
        runbook: full.then(|| "no-leader.md".into()),
        since_millis: full.then_some(1000),
    });
    MonitoringStatus {
        windows: AlertWindows::Short,
        side_cars: sidecars.into(),
        dashboards: "/ops/dashboards".into(),
        problems: vec!["target down".into(), "invalid rule".into()],
        alerts: alerts.into(),
    }
}

pub fn throughput() -> Vec<Throughput> {
    let sample = |measured: bool| Throughput {
        at_millis: 1000,
        reads: measured.then_some(10.5),
        writes: measured.then_some(4.0),
        failed: measured.then_some(0.0),
        commit_millis: measured.then_some(1.25),
    };
    vec![sample(true), sample(false)]
}
