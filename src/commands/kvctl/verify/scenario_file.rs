//! The scenario that repeats the faults of a run, on a live cluster or in the simulator.

use std::path::Path;
use std::time::Duration;

use kvraft_chaos::scenario::write::steps_to_toml;
use kvraft_chaos::scenario::{MAX_DURATION, Scenario};
use kvraft_cli::common::output_files::{self, FileKind};
use kvraft_cli::failure::Failure;
use kvraft_sim::scenario_runner::support::unsupported_reason;
use kvraft_trial::TrialRecording;

/// Time after the last fault. A step that has had to wait can still begin in it.
const MARGIN: Duration = Duration::from_secs(5);

/// Writes the file. Of a longer run than a scenario may be, it has the beginning.
pub fn save(record: &TrialRecording, has_lease_reads: bool, path: &Path) -> Result<(), Failure> {
    let end = Duration::from_secs(record.worked.as_secs() + 1).min(MAX_DURATION - MARGIN);
    let mut steps = record.steps.clone();
    steps.retain(|step| step.start() < Some(end));
    for step in &mut steps {
        step.is_live_only = unsupported_reason(step).is_some();
    }
    let scenario = Scenario {
        name: format!("verify-{}", record.seed),
        teaches: format!("The faults of `kvctl verify` with seed {}.", record.seed),
        nodes: record.cluster.nodes as u64,
        seed: record.seed,
        lasts: end + MARGIN,
        lease: has_lease_reads,
        workloads: record.workload.kinds.clone(),
        steps,
        ..Scenario::default()
    };
    output_files::write(path, FileKind::Scenario, &steps_to_toml(&scenario))
}
