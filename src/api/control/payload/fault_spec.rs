//! Typed encoding of a fault's targets and effects.

use crate::wire::{Decoded, Scalar, Wire, finite, read_list, required, write_list};
use kvraft_chaos::ClockFault;
use kvraft_chaos::link::{Distribution, Policy};
use kvraft_chaos::released::{FaultSpec, LinkSelector, Links, NodeFault, NodeSelector};
use kvraft_config::DiskFaultPolicy;
use kvraft_schema::control_capnp as schema;
use kvraft_types::NodeId;

impl Wire for FaultSpec {
    type Schema = schema::fault_spec::Owned;

    fn write(&self, mut to: schema::fault_spec::Builder<'_>) {
        match self {
            FaultSpec::Partition { groups } => {
                let mut list = to.init_partition(groups.len() as u32);
                for (at, group) in (0..).zip(groups) {
                    write_list(group, list.reborrow().init(at, group.len() as u32));
                }
            }
            FaultSpec::Isolate { nodes } => write_list(nodes, to.init_isolate(nodes.len() as u32)),
            FaultSpec::OneWay { from: senders, to: receivers } => {
                let mut to = to.init_one_way();
                write_list(senders, to.reborrow().init_from(senders.len() as u32));
                write_list(receivers, to.init_to(receivers.len() as u32));
            }
            FaultSpec::Bridge { node } => node.write(to.init_bridge()),
            FaultSpec::Link { links: Links::All, policy } => policy.write(to.init_all_links()),
            FaultSpec::Link { links: Links::These(links), policy } => {
                let mut to = to.init_some_links();
                write_list(links, to.reborrow().init_links(links.len() as u32));
                policy.write(to.init_policy());
            }
            FaultSpec::Node { nodes, fault } => {
                let mut to = to.init_node();
                write_list(nodes, to.reborrow().init_nodes(nodes.len() as u32));
                fault.write(to.init_fault());
            }
            FaultSpec::Rings => to.set_rings(()),
            FaultSpec::Hidden => to.set_hidden(()),
        }
    }

    fn read(from: schema::fault_spec::Reader<'_>) -> Decoded<Self> {
        use schema::fault_spec::Which;
        Ok(match from.which()? {
            Which::Unset(()) => return Err("the kind of fault is missing".into()),
            Which::Partition(groups) => {
                let groups = required("partition", from.has_partition(), groups)?;
                let groups = groups.iter().map(|group| read_list(group?));
                FaultSpec::Partition { groups: groups.collect::<Decoded<_>>()? }
            }
            Which::Isolate(nodes) => FaultSpec::Isolate {
                nodes: read_list(required("isolate", from.has_isolate(), nodes)?)?,
            },
            Which::OneWay(from) => FaultSpec::OneWay {
                from: read_list(required("from", from.has_from(), from.get_from())?)?,
                to: read_list(required("to", from.has_to(), from.get_to())?)?,
            },
            Which::Bridge(node) => FaultSpec::Bridge { node: Wire::read(node?)? },
            Which::AllLinks(policy) => FaultSpec::Link {
                links: Links::All,
                policy: Wire::read(required("allLinks", from.has_all_links(), policy)?)?,
            },
            Which::SomeLinks(from) => {
                let links = read_list(required("links", from.has_links(), from.get_links())?)?;
                let policy = Wire::read(required("policy", from.has_policy(), from.get_policy())?)?;
                FaultSpec::Link { links: Links::These(links), policy }
            }
            Which::Node(from) => FaultSpec::Node {
                nodes: read_list(required("nodes", from.has_nodes(), from.get_nodes())?)?,
                fault: Wire::read(required("fault", from.has_fault(), from.get_fault())?)?,
            },
            Which::Rings(()) => FaultSpec::Rings,
            Which::Hidden(()) => FaultSpec::Hidden,
        })
    }
}

impl Wire for NodeSelector {
    type Schema = schema::node_selector::Owned;

    fn write(&self, mut to: schema::node_selector::Builder<'_>) {
        match self {
            NodeSelector::Node(id) => to.set_node(id.0),
            NodeSelector::Leader => to.set_leader(()),
            NodeSelector::Followers => to.set_followers(()),
            NodeSelector::Majority => to.set_majority(()),
            NodeSelector::Minority => to.set_minority(()),
            NodeSelector::All => to.set_all(()),
        }
    }

    fn read(from: schema::node_selector::Reader<'_>) -> Decoded<Self> {
        use schema::node_selector::Which;
        Ok(match from.which()? {
            Which::Node(0) => return Err("nodes are numbered from 1".into()),
            Which::Node(id) => NodeSelector::Node(NodeId(id)),
            Which::Leader(()) => NodeSelector::Leader,
            Which::Followers(()) => NodeSelector::Followers,
            Which::Majority(()) => NodeSelector::Majority,
            Which::Minority(()) => NodeSelector::Minority,
            Which::All(()) => NodeSelector::All,
        })
    }
}

wire!(LinkSelector in link_selector requires(from, to) { plain(both), nested(from, to), });

wire!(Policy in link_policy {
    plain(cut, stall, loss, loss_burst, duplicate, reorder),
    plain(delay as delay_micros, jitter as jitter_micros, reorder_hold as reorder_hold_micros),
    choice(distribution),
    optional(rate as bytes_per_second),
});

impl Scalar for Distribution {
    type Raw = schema::link_policy::Distribution;

    fn encode(&self) -> Self::Raw {
        match self {
            Distribution::Uniform => Self::Raw::Uniform,
            Distribution::Normal => Self::Raw::Normal,
            Distribution::LongTail => Self::Raw::LongTail,
        }
    }

    fn decode(_: &str, raw: Self::Raw) -> Decoded<Self> {
        Ok(match raw {
            Self::Raw::Uniform => Distribution::Uniform,
            Self::Raw::Normal => Distribution::Normal,
            Self::Raw::LongTail => Distribution::LongTail,
        })
    }
}

impl Wire for NodeFault {
    type Schema = schema::node_fault::Owned;

    fn write(&self, mut to: schema::node_fault::Builder<'_>) {
        match self {
            NodeFault::CrashLoop { every_millis } => to.set_crash_loop_millis(*every_millis),
            NodeFault::SlowCpu { share } => to.set_cpu_share(*share),
            NodeFault::Memory { bytes } => to.set_memory_bytes(*bytes),
            NodeFault::Clock(ClockFault::Jump { millis }) => to.set_clock_jump_millis(*millis),
            NodeFault::Clock(ClockFault::Drift { rate }) => to.set_clock_rate(*rate),
            NodeFault::Clock(ClockFault::Stop) => to.set_clock_stop(()),
            NodeFault::Clock(ClockFault::Strobe { millis, every_millis }) => {
                let mut to = to.init_clock_strobe();
                to.set_millis(*millis);
                to.set_every_millis(*every_millis);
            }
            NodeFault::Disk(policy) => policy.write(to.init_disk()),
            NodeFault::Corrupt { segment: None } => to.set_corrupt_any(()),
            NodeFault::Corrupt { segment: Some(segment) } => to.set_corrupt_segment(*segment),
            NodeFault::Liar { lies } => {
                let mut to = to.init_lies(lies.len() as u32);
                (0..).zip(lies).for_each(|(at, lie)| to.set(at, lie.slug()));
            }
            NodeFault::Pause => to.set_pause(()),
            NodeFault::Kill => to.set_kill(()),
            NodeFault::Terminate => to.set_terminate(()),
        }
    }

    fn read(from: schema::node_fault::Reader<'_>) -> Decoded<Self> {
        use schema::node_fault::Which;
        Ok(match from.which()? {
            Which::Unset(()) => return Err("the kind of node fault is missing".into()),
            Which::CrashLoopMillis(every_millis) => NodeFault::CrashLoop { every_millis },
            Which::CpuShare(share) => NodeFault::SlowCpu { share: finite("cpuShare", share)? },
            Which::MemoryBytes(bytes) => NodeFault::Memory { bytes },
            Which::ClockJumpMillis(millis) => NodeFault::Clock(ClockFault::Jump { millis }),
            Which::ClockRate(rate) => {
                NodeFault::Clock(ClockFault::Drift { rate: finite("clockRate", rate)? })
            }
            Which::ClockStop(()) => NodeFault::Clock(ClockFault::Stop),
            Which::ClockStrobe(from) => NodeFault::Clock(ClockFault::Strobe {
                millis: from.get_millis(),
                every_millis: from.get_every_millis(),
            }),
            Which::Disk(policy) => {
                NodeFault::Disk(Wire::read(required("disk", from.has_disk(), policy)?)?)
            }
            Which::CorruptAny(()) => NodeFault::Corrupt { segment: None },
            Which::CorruptSegment(segment) => NodeFault::Corrupt { segment: Some(segment) },
            Which::Lies(names) => {
                let lie = |name: capnp::Result<capnp::text::Reader<'_>>| -> Decoded<_> {
                    Ok(name?.to_str().map_err(capnp::Error::from)?.parse()?)
                };
                NodeFault::Liar { lies: names?.iter().map(lie).collect::<Decoded<_>>()? }
            }
            Which::Pause(()) => NodeFault::Pause,
            Which::Kill(()) => NodeFault::Kill,
            Which::Terminate(()) => NodeFault::Terminate,
        })
    }
}

wire!(DiskFaultPolicy in disk_fault_policy {
    plain(delay_millis, jitter_millis, full, read_errors, write_errors, sync_error),
    plain(lose_unsynced, torn),
});
