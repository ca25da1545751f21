//! Reader of a recording's file, which is untrusted input: it may be cut short, damaged, or not a
//! recording at all.

use std::marker::PhantomData;

use serde::de::DeserializeOwned;

use super::format::{BLOCK_HEAD, FORMAT, Header, MAGIC, Record};
use kvraft_core_api::{Consensus, Input};

/// Reason why a file cannot be replayed at all.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unreadable {
    #[error("it is not a recording of a node")]
    NoRecord,
    #[error("its format is version {0}, and this kvraft reads {FORMAT}: use the one that wrote it")]
    Version(u32),
    #[error("its header is damaged or was never written")]
    Header,
    #[error(
        "it was recorded by another core: build {build}, core {core}. Replay it with the kvctl of \
         that build"
    )]
    Core { build: String, core: String },
}

/// Reason why a file cannot be read any further.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// Left by a node that was killed, or by one that is still writing.
    #[error("the last block, at byte {offset}, is incomplete")]
    Torn { offset: usize },
    #[error("the block at byte {offset} is damaged: its checksum does not match")]
    Checksum { offset: usize },
    #[error("the block at byte {offset} contains an invalid record")]
    NoRecord { offset: usize },
}

/// Records of a file in their order.
#[derive(Debug)]
pub struct Reader<'f, C> {
    file: &'f [u8],
    /// Offset of the block that contains `records`.
    block: usize,
    /// Offset of the next block.
    next: usize,
    /// Unread part of the block.
    records: &'f [u8],
    failed: bool,
    core: PhantomData<C>,
}

impl<'f, C: Consensus> Reader<'f, C> {
    /// Opens `file`, and returns its header and a reader of its records.
    pub fn open(file: &'f [u8]) -> Result<(Header, Reader<'f, C>), Unreadable> {
        let rest = file.strip_prefix(&MAGIC).ok_or(Unreadable::NoRecord)?;
        let (version, _) = rest.split_first_chunk().ok_or(Unreadable::Header)?;
        match u32::from_le_bytes(*version) {
            FORMAT => {}
            other => return Err(Unreadable::Version(other)),
        }
        let next = MAGIC.len() + version.len();
        let core = PhantomData;
        let mut reader = Reader { file, block: next, next, records: &[], failed: false, core };
        reader.next_block().map_err(|_| Unreadable::Header)?;
        let header: Header = reader.decode_next().map_err(|_| Unreadable::Header)?;
        if header.core != C::FINGERPRINT {
            return Err(Unreadable::Core { build: header.build, core: header.core });
        }
        Ok((header, reader))
    }

    /// Reads the next block.
    fn next_block(&mut self) -> Result<(), Damage> {
        let offset = self.next;
        let torn = Damage::Torn { offset };
        let Some((head, rest)) = self.file[offset..].split_first_chunk::<BLOCK_HEAD>() else {
            return Err(torn);
        };
        let word =
            |at: usize| u32::from_le_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
        let Some(bytes) = rest.get(..word(0) as usize) else { return Err(torn) };
        if crc32c::crc32c(bytes) != word(4) {
            return Err(Damage::Checksum { offset });
        }
        self.block = offset;
        self.next = offset + BLOCK_HEAD + bytes.len();
        self.records = bytes;
        Ok(())
    }

    fn decode_next<T: DeserializeOwned>(&mut self) -> Result<T, Damage> {
        let damage = Damage::NoRecord { offset: self.block };
        let (value, rest) = postcard::take_from_bytes(self.records).map_err(|_| damage)?;
        self.records = rest;
        Ok(value)
    }

    fn read(&mut self) -> Result<Option<Record<Input<C>, C>>, Damage> {
        while self.records.is_empty() {
            if self.next == self.file.len() {
                return Ok(None);
            }
            self.next_block()?;
        }
        self.decode_next().map(Some)
    }
}

impl<C: Consensus> Iterator for Reader<'_, C> {
    type Item = Result<Record<Input<C>, C>, Damage>;

    /// Returns the next record. Stops after damage, because the following records cannot be
    /// separated.
    fn next(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        let read = self.read();
        self.failed = read.is_err();
        read.transpose()
    }
}
