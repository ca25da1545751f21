//! Shows without a process that the fixed seeds draw the steps that they are chosen for.
//!
//! A change of the generator or the model changes the steps of every seed. The test then names a
//! seed for each step that is missing.

use super::model::Outcome;
use super::{BYZANTINE, ETCD, STEPS, Sweep, TCP, TLS, UNIX, generate, run};

/// Steps that must succeed in a sweep, by their names in the code.
const REQUIRED: [(Sweep, &str); 5] = [
    (
        UNIX,
        "Fork AddUsers AddLearner NameClient DisturbClient Verify Doctor Touch CopySettings \
         CopySegments StrayFile StraySegment Lock TextLog",
    ),
    (TCP, "SwitchTls EnableAuth DisableAuth GrantRole RevokeRole Promote VerifyWithLearner"),
    (
        TLS,
        "IssueCertificate RevokeCertificate RotateCertificates ReplaceAuthority tls AddUsers \
         AddLearner DisturbClient Verify DoctorAtEndpoints",
    ),
    (BYZANTINE, "Fork SwitchTls DisturbClient Key Verify Doctor"),
    (ETCD, "AddUsers Promote DisturbClient Touch VerifyWithLearner Doctor DoctorAtEndpoints"),
];

/// Returns the names in the steps of a seed that succeed.
fn drawn(sweep: Sweep, seed: u64) -> Vec<String> {
    let (setup, steps) = generate::generate(sweep.kind, sweep.transport, seed, STEPS);
    let mut names = Vec::new();
    for (step, model, outcome) in run::complete(setup, &steps) {
        if outcome == Outcome::Refused {
            continue;
        }
        for name in format!("{step:?}").split(|it: char| !it.is_alphabetic()) {
            names.push(name.to_owned());
            if !model.learners.is_empty() {
                names.push(format!("{name}WithLearner"));
            }
        }
    }
    names
}

#[test]
fn the_fixed_seeds_draw_every_feature_and_accident() {
    let mut missing = Vec::new();
    for (sweep, required) in REQUIRED {
        let names = Vec::from_iter(sweep.seeds.iter().flat_map(|seed| drawn(sweep, *seed)));
        for name in required.split(' ').map(str::to_owned).filter(|it| !names.contains(it)) {
            let seed = (0..200).find(|seed| drawn(sweep, *seed).contains(&name));
            missing.push(format!("{} lacks {name}; seed that draws it: {seed:?}", sweep.name));
        }
    }
    assert!(missing.is_empty(), "{}", missing.join("\n"));
}
