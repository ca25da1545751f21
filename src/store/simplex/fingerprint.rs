//! Identity of this core's source, which a recording needs for its replay.

const OWN: &[u8] = env!("KVRAFT_CORE").as_bytes();

/// Recordings also contain types of the crate that all cores share.
const SHARED: &[u8] = kvraft_consensus::FINGERPRINT.as_bytes();

const BOTH: [u8; OWN.len() + SHARED.len()] = {
    let mut both = [0; OWN.len() + SHARED.len()];
    let (own, shared) = both.split_at_mut(OWN.len());
    own.copy_from_slice(OWN);
    shared.copy_from_slice(SHARED);
    both
};

pub(crate) const FINGERPRINT: &str = match str::from_utf8(&BOTH) {
    Ok(text) => text,
    Err(_) => panic!("fingerprints are hexadecimal"),
};
