//! Backups of kvraft and of etcd, in the forms in which operators keep them.
//!
//! A [`Source`] turns a file that is piped, compressed, archived or encrypted into a plain
//! snapshot, and [`Contents`] verifies that and builds its state. The file may come from anywhere,
//! so nothing is unpacked to a disk, and a copy in memory has a limit.

mod archive;
mod contents;
mod memory_copy;
mod passphrase;
mod progress;
mod retention;
mod source;
mod stream;

pub use contents::{Contents, Summary};
pub use memory_copy::memory_file;
pub use passphrase::read_passphrase;
pub use progress::input_length;
pub use retention::{OlderBackups, may_replace};
pub use source::Source;
pub use stream::FileFormat;
