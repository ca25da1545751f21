//! Snapshots of etcd. A state that is accepted must be one from which a node can start.
//!
//! Most bytes of a database are zeros. So an input is a list of pages without their padding, and
//! the target adds the checksums of the first two, which a fuzzer could not guess.

use std::io::Cursor;

const PAGE_BYTES: usize = 4096;
/// Byte that ends a page. The samples' pages do not contain it.
const SEPARATOR: u8 = 0xF9;
const MAX_PAGES: usize = 32;

fn expand(input: &[u8]) -> Vec<u8> {
    let mut file = Vec::new();
    for (number, page) in input.split(|byte| *byte == SEPARATOR).take(MAX_PAGES).enumerate() {
        let mut padded = [0; PAGE_BYTES];
        let length = page.len().min(PAGE_BYTES);
        padded[..length].copy_from_slice(&page[..length]);
        if number < 2 {
            let fnv =
                |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01B3);
            let checksum = padded[16..72].iter().fold(0xCBF2_9CE4_8422_2325, fnv);
            padded[72..80].copy_from_slice(&checksum.to_le_bytes());
        }
        file.extend_from_slice(&padded);
    }
    file
}

pub fn run(input: &[u8]) {
    let _ = kvraft_grpc::etcd_snapshot::read(Cursor::new(input));
    let Ok((machine, _)) = kvraft_grpc::etcd_snapshot::read(Cursor::new(expand(input))) else {
        return;
    };
    assert_eq!(machine.state_hash(), machine.recompute_state_hash());
    let mut restore = machine.restore();
    machine.snapshot().for_each(|part| restore.take(&part).expect("a node accepts each part"));
    restore.finish().expect("a node arrives at the same state");
}

pub fn samples() -> Vec<Vec<u8>> {
    let shrink = |file: &[u8]| {
        let used = |page: &[u8]| page.iter().rposition(|byte| *byte != 0).map_or(0, |at| at + 1);
        let pages: Vec<_> = file.chunks_exact(PAGE_BYTES).map(|page| &page[..used(page)]).collect();
        let sample = pages.join(&SEPARATOR);
        kvraft_grpc::etcd_snapshot::read(Cursor::new(expand(&sample)))
            .expect("a sample is well-formed");
        sample
    };
    vec![
        shrink(include_bytes!("../../../data/etcd-3.4.23.db")),
        shrink(include_bytes!("../../../data/etcd-3.5.30.db")),
    ]
}
