//! Random damage in random logs whose groups hold several votes, truncations and terms. Recovery
//! must refuse such a log or reconstruct it exactly.

use kvraft_types::Random;

use super::repair::{ExpectedEntries, heals};
use super::*;

const SEEDS: u64 = 300;

/// Returns an idle log with its entries and hard state.
fn random_log(random: &mut Random) -> (MemoryDisk, ExpectedEntries, Bytes) {
    let disk = new_disk();
    let (mut log, _) = opened(&disk);
    let (mut last, mut term) = (1, 1);
    for seq in 1..=2 + random.below(20) {
        let mut write = entries(seq, Vec::new());
        if random.chance(0.5) {
            term += 1;
            write.hard_state = Some(Hard(term));
            if last > 1 && random.chance(0.4) {
                last -= 1 + random.below((last - 1).min(4));
                write.truncate_from = Some(LogIndex(last + 1));
            }
        }
        for _ in 0..random.below(3) + u64::from(write.hard_state.is_none()) {
            last += 1;
            write.entries.push(command(last, term, seq.to_string()));
        }
        log.append(&write);
        if random.chance(0.3) {
            settle(&mut log, Instant::from_millis(1)).unwrap();
        }
    }
    settle(&mut log, Instant::from_millis(1)).unwrap();
    let all = read_all(&mut log, Instant::from_millis(1), 400).unwrap();
    settle(&mut log, Instant::from_millis(500)).unwrap();
    drop(log);
    let hard_state = opened(&disk.fork()).1.hard_state;
    (disk, all.into_iter().map(|entry| (entry.index.0, entry)).collect(), hard_state)
}

#[test]
fn a_damaged_log_is_refused_or_reconstructed_exactly() {
    let mut repaired = 0;
    let seeds = kvraft_sweep::size(SEEDS / 5, SEEDS);
    for seed in 0..seeds {
        let mut random = Random::from_seed(seed);
        let (disk, expected, hard_state) = random_log(&mut random);
        let segments: Vec<_> =
            disk.files().into_iter().filter(|it| it.0.ends_with(".seg")).collect();
        for _ in 0..40 {
            let (name, bytes) = &segments[random.below(segments.len() as u64) as usize];
            let used = bytes.iter().rposition(|byte| *byte != 0).unwrap() as u64;
            // Damage that includes the final mark cannot be told from a torn write.
            let used = used - if *name == segments[segments.len() - 1].0 { 128 } else { 0 };
            let at = random.below(used);
            let length = [1, 1, 64, 256][random.below(4) as usize].min(used - at);
            println!("seed {seed}: {length} bytes at {at} of {name}");
            let disk = disk.fork();
            assert!(disk.overwrite(name, at, &vec![0x55; length as usize]));
            repaired += heals(&disk, &expected, &hard_state).unwrap_or(0) as u64;
        }
    }
    assert!(repaired > seeds, "only {repaired} entries were repaired");
}
