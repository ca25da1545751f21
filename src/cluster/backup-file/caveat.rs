//! Facts about a usable backup that its owner may not expect.

use std::fmt;
use std::path::PathBuf;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Caveat {
    /// A passphrase was given for this file, which needs none.
    NotEncrypted(PathBuf),
    NoChecksum,
    /// The conversion to etcd's format leaves out the users and roles.
    LosesUsers,
}

impl fmt::Display for Caveat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Caveat::NotEncrypted(path) => write!(f, "{} is not encrypted", path.display()),
            Caveat::NoChecksum => f.write_str(
                "the file has no checksum, so damage can go unnoticed, and a copy of \
                 member/snap/db can lack the latest writes: prefer `snapshot save`",
            ),
            Caveat::LosesUsers => f.write_str("users and roles are not converted"),
        }
    }
}
