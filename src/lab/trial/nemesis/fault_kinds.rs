//! The random faults that a cluster can take.
//!
//! The [catalog](kvraft_chaos::catalog) says how each one is drawn, and the [plan](super::plan)
//! when it occurs.

use kvraft_chaos::catalog::RandomFault;
use kvraft_chaos::{FaultKind, FaultSpec};
use kvraft_supervisor::engine::{Engine, Unsupported};
use kvraft_types::{NodeId, Random};

/// Nodes for a sample fault. They are enough for every source.
const SAMPLE_NODES: [NodeId; 4] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4)];

/// True if only a supervisor of the nodes' processes can inject its faults.
pub fn needs_processes(source: &RandomFault) -> bool {
    let sample = source.draw(&mut Random::from_seed(0), &SAMPLE_NODES);
    matches!(sample, FaultSpec::Node { fault, .. } if !fault.effects().is_enforced_by_node())
}

/// Returns the form of `kind` that an engine can take.
pub fn for_engine(
    kind: &'static RandomFault,
    engine: &'static dyn Engine,
) -> Result<&'static RandomFault, Unsupported> {
    let sample = kind.draw(&mut Random::from_seed(0), &SAMPLE_NODES);
    let descriptions = sample.kinds().into_iter().filter_map(FaultKind::description);
    let lacks_some =
        descriptions.flat_map(|it| it.kinds).any(|(it, _)| !engine.supports_fault(*it));
    let kind = kind.portable.filter(|_| lacks_some).unwrap_or(kind);
    check_one(kind, engine, &mut Random::from_seed(0)).map(|()| kind)
}

/// Draws one fault of `kind`, and checks that the engine can take it.
fn check_one(
    kind: &RandomFault,
    engine: &'static dyn Engine,
    random: &mut Random,
) -> Result<(), Unsupported> {
    kind.draw_prerequisite(random).map_or(Ok(()), |fault| engine.check_fault(&fault))?;
    engine.check_fault(&kind.draw(random, &SAMPLE_NODES))
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_chaos::catalog::random_faults;
    use kvraft_supervisor::engine::Etcd;

    #[test]
    fn etcd_can_take_every_fault_of_its_kinds() {
        let mut random = Random::from_seed(1);
        for kind in random_faults().flat_map(|kind| for_engine(kind, &Etcd)) {
            (0..200).for_each(|_| check_one(kind, &Etcd, &mut random).unwrap());
        }
    }
}
