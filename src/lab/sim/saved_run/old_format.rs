//! Reads saved runs whose schedule has no field `users`.
//!
//! In such a file, the range of a seed says whether the run has users or hosts, and which API a
//! client calls. All damage to a file is a `rot` with a `place`. Its whole part selects the damage,
//! and its fraction the position in the file:
//!
//! | damage | snapshot, after a crash | snapshot of a running node | segment |
//! |---|---|---|---|
//! | a bit flips | 2 | 5 | 0 |
//! | the file is cut | 3 | 6 | 8 |
//! | the file is deleted | 4 | 7 | 9 |
//! | its end is zeroed | 11 | 12 | 10 |

use serde::Deserialize;
use serde_json::{Value, json};

use crate::schedule::{ClientApi, SimFault, Target};
use crate::snapshot_fault::SnapshotFault;
use crate::swarm;
use kvraft_chaos::catalog::Damage;

/// The parts into which a place divides a file.
const PLACE_STEPS: f64 = 1e9;

#[derive(Deserialize)]
struct Rot {
    target: Target,
    place: f64,
}

/// Returns the file in the current format, or `None` if it is not a file of the old one.
pub(super) fn convert(text: &str) -> Result<Option<Value>, String> {
    let Ok(mut file) = serde_json::from_str::<Value>(text) else { return Ok(None) };
    let Some(schedule) = file.get_mut("schedule") else { return Ok(None) };
    let (Some(seed), None) = (schedule["seed"].as_u64(), schedule.get("users")) else {
        return Ok(None);
    };
    schedule["users"] = json!(swarm::USER_SEEDS.contains(&seed));
    schedule["hosts"] = json!(swarm::HOST_SEEDS.contains(&seed));
    for client in items(schedule, "clients") {
        if let Some(seed) = client["seed"].as_u64() {
            client["api"] = json!(api_of(seed));
        }
    }
    for fault in items(schedule, "faults") {
        if let Some(rot) = fault["what"].get("rot") {
            let rot = Rot::deserialize(rot).map_err(|error| format!("rot: {error}"))?;
            fault["what"] = json!(rot.into_fault());
        }
    }
    Ok(Some(file))
}

/// Iterates over a list of the schedule. Anything else has no items, and the parser refuses it.
fn items<'a>(schedule: &'a mut Value, name: &str) -> impl Iterator<Item = &'a mut Value> {
    schedule.get_mut(name).and_then(Value::as_array_mut).into_iter().flatten()
}

fn api_of(client_seed: u64) -> ClientApi {
    match client_seed {
        5_000_000_000..6_000_000_000 => ClientApi::Etcd,
        5_900_000_000_000..6_000_000_000_000 => ClientApi::GreedyEtcd,
        _ => ClientApi::Native,
    }
}

impl Rot {
    fn into_fault(self) -> SimFault {
        let Rot { target, place } = self;
        let position = (place.fract() * PLACE_STEPS).round() / PLACE_STEPS;
        let segment = |damage| SimFault::LoseEnd { target, damage, position };
        let snapshot = |damage, crashes| SimFault::DamageSnapshot {
            target,
            fault: SnapshotFault { damage, crashes, position },
        };
        match place as u64 {
            2 => snapshot(Damage::Flip, true),
            3 => snapshot(Damage::Shorten, true),
            4 => snapshot(Damage::Delete, true),
            5 => snapshot(Damage::Flip, false),
            6 => snapshot(Damage::Shorten, false),
            7 => snapshot(Damage::Delete, false),
            8 => segment(Damage::Shorten),
            9 => segment(Damage::Delete),
            10 => segment(Damage::Zero),
            11 => snapshot(Damage::Zero, true),
            12 => snapshot(Damage::Zero, false),
            _ => SimFault::CorruptLog { target, position: place },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::saved_run::SavedRun;

    #[test]
    fn the_whole_part_of_a_place_selects_the_damage() {
        let target = Target::Leader;
        let fault = SnapshotFault { damage: Damage::Shorten, crashes: false, position: 0.25 };
        let at = |place| Rot { target, place }.into_fault();
        assert_eq!(at(6.25), SimFault::DamageSnapshot { target, fault });
        assert_eq!(at(10.5), SimFault::LoseEnd { target, damage: Damage::Zero, position: 0.5 });
        for position in [0.25, 1.0, 13.0] {
            assert_eq!(at(position), SimFault::CorruptLog { target, position });
        }
    }

    #[test]
    fn the_seed_of_a_client_selects_its_api() {
        use ClientApi::*;
        let text = include_str!("../../../../tests/released/794f372/life.json");
        let schedule = SavedRun::from_json(text).unwrap().schedule;
        let apis = Vec::from_iter(schedule.clients.iter().map(|client| client.api));
        assert_eq!(apis, [Native, Native, Etcd, Etcd, GreedyEtcd]);
    }

    #[test]
    fn the_seed_of_an_old_file_selects_users_or_hosts() {
        let convert = |seed: u64| {
            let text = format!(r#"{{"schedule":{{"seed":{seed},"clients":7}}}}"#);
            let schedule = &convert(&text).unwrap().unwrap()["schedule"];
            (schedule["users"] == true, schedule["hosts"] == true)
        };
        assert_eq!(convert(7), (false, false));
        assert_eq!(convert(7_000_000_000_000_001), (true, false));
        assert_eq!(convert(8_000_000_000_000_001), (false, true));
    }
}
