//! Random runs with liars. `SEEDS=20000 FROM=0 cargo test -p kvraft-simplex` runs more.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use kvraft_core_api::Consensus;
use kvraft_simplex::Simplex;
use kvraft_types::NodeId;
use kvraft_types::known_bugs::{ByzantineBug, EnabledBug};

use crate::plan::{Misconduct, Plan};
use crate::properties::Violation;
use crate::world::{Coverage, World};

fn seeds(default: u64) -> Range<u64> {
    let number = |name| std::env::var(name).ok().map(|it| it.parse::<u64>().expect("a number"));
    let from = number("FROM").unwrap_or(0);
    from..from + number("SEEDS").unwrap_or(default)
}

fn run(plan: Plan) -> Result<World, Violation> {
    let mut world = World::new(plan);
    let run = catch_unwind(AssertUnwindSafe(|| world.run_faults().and_then(|()| world.run_calm())));
    run.unwrap_or_else(|_| Err("invariant: see the panic above".into())).map(|()| world)
}

fn run_or_fail(plan: Plan) -> World {
    let seed = plan.seed;
    run(plan.clone()).unwrap_or_else(|why| panic!("{why}\nreplay: FROM={seed} SEEDS=1\n{plan:?}"))
}

#[test]
fn every_property_holds_while_at_most_f_nodes_lie() {
    let (mut runs, mut failed) = (Vec::<Coverage>::new(), Vec::new());
    for seed in seeds(kvraft_sweep::size(20, 200)) {
        match run(Plan::draw(seed)) {
            Ok(world) => runs.push(world.coverage),
            Err(why) => {
                println!("{why}\nreplay: FROM={seed} SEEDS=1\n{:?}", Plan::draw(seed));
                failed.push(seed);
            }
        }
    }
    assert!(failed.is_empty(), "these seeds fail: {failed:?}");
    let share = |count: fn(&Coverage) -> u64| runs.iter().filter(|it| count(it) > 0).count();
    let shares = [
        share(|it| it.answers),
        share(|it| it.fetched_blocks),
        share(|it| it.snapshots_installed),
        share(|it| it.convictions),
        share(|it| it.rejections),
    ];
    assert!(shares.iter().all(|share| *share >= runs.len() / 20), "rare cases: {shares:?}");
}

#[test]
fn a_seed_replays_its_run_and_a_core_survives_a_recording() {
    for seed in 0..kvraft_sweep::size(3, 10) {
        let [first, second] = [(); 2].map(|()| run_or_fail(Plan::draw(seed)));
        assert!(first.cores().eq(second.cores()), "seed {seed}");
        for core in first.cores() {
            let bytes = postcard::to_stdvec(core).unwrap();
            assert_eq!(postcard::from_bytes::<Simplex>(&bytes).as_ref(), Ok(core), "seed {seed}");
        }
    }
}

#[test]
fn a_group_without_liars_comes_to_rest() {
    for seed in seeds(kvraft_sweep::size(5, 30)) {
        let mut plan = Plan::draw(seed);
        plan.liars.clear();
        let mut world = run_or_fail(plan);
        let mut views_after = |seconds| {
            world.run_until(world.now() + Duration::from_secs(seconds), |_| false).unwrap();
            world.cores().map(|core| core.status().term).collect::<Vec<_>>()
        };
        assert_eq!(views_after(10), views_after(3), "seed {seed}");
    }
}

#[test]
fn a_fork_convicts_more_than_f_liars_and_no_honest_node() {
    let (mut forks, seeds) = (0, seeds(kvraft_sweep::size(50, 200)));
    for seed in seeds.clone() {
        let mut plan = Plan::draw(seed);
        let needed = (plan.nodes - 1) / 3 + 1;
        plan.liars = (0..needed)
            .map(|at| (NodeId(1 + (seed + at) % plan.nodes), Misconduct::Twins))
            .collect();
        // Compaction would discard the certificates of an old fork.
        plan.snapshot_every = u64::MAX;
        let mut world = World::new(plan);
        world.properties.judges_reads = false;
        let outcome = world.run_faults();
        let evidence = world.stored_evidence();
        assert!(evidence.keys().all(|id| world.properties.liars.contains(id)), "seed {seed}");
        if let Err(why) = outcome {
            assert!(
                why.starts_with("one chain") || why.starts_with("clients"),
                "seed {seed}: {why}"
            );
            assert!(evidence.len() as u64 >= needed, "seed {seed}: {why}, but only {evidence:?}");
            forks += 1;
        }
    }
    assert!(forks >= seeds.count() / 50, "only {forks} runs forked");
}

/// Returns the property that a bug must break, and the number of seeds within which it must.
fn expected(bug: ByzantineBug) -> (&'static str, u64) {
    match bug {
        ByzantineBug::FinalizeAfterNullify | ByzantineBug::NullifyForgotten => ("safe votes", 50),
        ByzantineBug::SkipUnproven => ("safe votes", 200),
        ByzantineBug::CommitOnNotarization => ("one chain", 200),
        ByzantineBug::UnverifiedVote | ByzantineBug::BadProofHidesGood => ("trust", 50),
        ByzantineBug::ReadWithoutQuorum => ("clients", 200),
        _ => ("progress", 200),
    }
}

#[test]
fn every_known_bug_is_caught_within_its_limit() {
    for &bug in ByzantineBug::ALL {
        let (property, limit) = expected(bug);
        let breaks = |seed| {
            let mut plan = Plan::draw(seed);
            plan.bugs = EnabledBug::with(bug);
            run(plan).is_err_and(|violation| violation.starts_with(property))
        };
        let seed = kvraft_sweep::catching_seed(&format!("simplex/{bug:?}"), 0..limit, breaks);
        run_or_fail(Plan::draw(seed));
    }
}
