//! bcrypt hashes of passwords, which come only from etcd's snapshots.
//!
//! They are stored as a [`PasswordHash`] without memory, whose passes are bcrypt's cost. Argon2
//! rejects these parameters. So a program without this module replicates such a user correctly, and
//! refuses every login.

use std::ops::RangeInclusive;

use base64::Engine;
use base64::alphabet::BCRYPT;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};

use kvraft_kv::auth::PasswordHash;

/// Each step doubles the work, which anyone who knows a user's name can request. etcd's default is
/// 10, and 14 takes about a second.
const COSTS: RangeInclusive<u32> = 4..=14;
/// bcrypt ignores the rest of a password.
const MAX_PASSWORD_BYTES: usize = 72;
const HASH_BYTES: usize = 23;

/// Hash that no password has, because the bytes after [`HASH_BYTES`] are not zero.
const UNMATCHABLE: PasswordHash =
    PasswordHash { memory_kib: 0, passes: 10, salt: [0; 16], hash: [0xFF; 32] };

/// Parses a hash such as `$2a$10$…`. etcd stores whatever a client calls a hash. As there, the
/// user of a malformed one cannot log in until the password is changed.
pub fn parse(text: &[u8]) -> Result<PasswordHash, String> {
    match decode(text).unwrap_or(UNMATCHABLE) {
        hash if COSTS.contains(&hash.passes) => Ok(hash),
        PasswordHash { passes, .. } => Err(format!(
            "the password has the bcrypt cost {passes}: set it again in an etcd with a \
             --bcrypt-cost of at most {}",
            COSTS.end()
        )),
    }
}

fn decode(text: &[u8]) -> Option<PasswordHash> {
    let fields: Vec<_> = str::from_utf8(text).ok()?.splitn(4, '$').collect();
    let ["", "2" | "2a" | "2b" | "2x" | "2y", cost, rest] = fields[..] else { return None };
    let base64 = GeneralPurpose::new(&BCRYPT, NO_PAD.with_decode_allow_trailing_bits(true));
    let salt = base64.decode(rest.get(..22)?).ok()?.try_into().ok()?;
    let mut hash = [0; 32];
    base64.decode_slice(rest.get(22..53)?, &mut hash).ok()?;
    Some(PasswordHash { memory_kib: 0, passes: cost.parse().ok()?, salt, hash })
}

pub(super) fn is_bcrypt(hash: &PasswordHash) -> bool {
    hash.memory_kib == 0
}

/// Hashes `password` with the cost and the salt of `other`.
pub(super) fn hash_like(password: &str, other: &PasswordHash) -> Option<PasswordHash> {
    let cost = Some(other.passes).filter(|cost| COSTS.contains(cost))?;
    let key: Vec<u8> = password.bytes().chain([0]).take(MAX_PASSWORD_BYTES).collect();
    let mut hash = [0; 32];
    hash[..HASH_BYTES].copy_from_slice(&bcrypt::bcrypt(cost, other.salt, &key)[..HASH_BYTES]);
    Some(PasswordHash { hash, ..*other })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Hash of 72 times `x`, from libxcrypt.
    const LONG: &str = "$2a$04$abcdefghijklmnopqrstuubzadhGtS2zEF.gu0yd0opP6cVzb.e0i";

    fn verifies(password: &str, text: &str) -> bool {
        let stored = parse(text.as_bytes()).unwrap();
        hash_like(password, &stored).unwrap() == stored
    }

    #[test]
    fn only_the_first_72_bytes_of_a_password_count() {
        let verdicts = [0, 71, 72, 100].map(|length| verifies(&"x".repeat(length), LONG));
        assert_eq!(verdicts, [false, false, true, true]);
    }

    #[test]
    fn a_malformed_hash_matches_nothing() {
        assert!(!verifies("", "") && !verifies(&"x".repeat(72), &LONG[..59]));
    }

    #[test]
    fn a_high_cost_is_neither_imported_nor_computed() {
        assert!(parse(LONG.replace("$04$", "$15$").as_bytes()).unwrap_err().contains("cost 15"));
        assert_eq!(hash_like("x", &PasswordHash { passes: 15, ..UNMATCHABLE }), None);
    }
}
