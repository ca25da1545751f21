//! Stream of bytes whose format is known from its beginning. Names of files do not matter.

use std::io::{self, Cursor, Read};

use flate2::read::MultiGzDecoder;

/// Number of bytes that determine the format: one header of tar.
const HEAD_BYTES: u64 = 512;

/// Position of the magic number in a header of tar.
const TAR_MAGIC_AT: usize = 257;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileFormat {
    Kvraft,
    Etcd,
    /// Snapshot that `snapshot save` has encrypted.
    Encrypted,
    Gzip,
    Zip,
    Tar,
    /// Compressed with this program, whose format kvctl does not read.
    Unsupported(&'static str),
    Unknown,
}

impl FileFormat {
    fn of(head: &[u8]) -> FileFormat {
        match head {
            _ if head.starts_with(b"KVRAFTSN") => FileFormat::Kvraft,
            _ if head.starts_with(crate::backup_cipher::MAGIC) => FileFormat::Encrypted,
            _ if kvraft_grpc::etcd_snapshot::has_magic(head) => FileFormat::Etcd,
            [0x1f, 0x8b, ..] => FileFormat::Gzip,
            // The second is an archive without files.
            [b'P', b'K', 3, 4, ..] | [b'P', b'K', 5, 6, ..] => FileFormat::Zip,
            [0x28, 0xb5, 0x2f, 0xfd, ..] => FileFormat::Unsupported("zstd"),
            [0xfd, b'7', b'z', b'X', b'Z', 0, ..] => FileFormat::Unsupported("xz"),
            [0x04, 0x22, 0x4d, 0x18, ..] => FileFormat::Unsupported("lz4"),
            [b'B', b'Z', b'h', b'1'..=b'9', ..] => FileFormat::Unsupported("bzip2"),
            _ if head.get(TAR_MAGIC_AT..).is_some_and(|it| it.starts_with(b"ustar")) => {
                FileFormat::Tar
            }
            _ => FileFormat::Unknown,
        }
    }

    pub fn is_snapshot(self) -> bool {
        matches!(self, FileFormat::Kvraft | FileFormat::Etcd | FileFormat::Encrypted)
    }
}

/// See the [module](self).
pub struct Stream<'a> {
    /// Format of the bytes that this stream yields.
    pub format: FileFormat,
    /// True if the input is compressed with gzip.
    pub is_unpacked: bool,
    bytes: Box<dyn Read + 'a>,
}

impl<'a> Stream<'a> {
    /// Reads the beginning of `input`. Removes one layer of gzip and no more, because each layer
    /// multiplies the work that a small file can cause by a thousand.
    pub fn open(input: impl Read + 'a) -> io::Result<Stream<'a>> {
        let outer = Stream::identify(input, false)?;
        match outer.format {
            FileFormat::Gzip => Stream::identify(MultiGzDecoder::new(outer), true),
            _ => Ok(outer),
        }
    }

    fn identify(mut input: impl Read + 'a, is_unpacked: bool) -> io::Result<Stream<'a>> {
        let mut head = Vec::new();
        input.by_ref().take(HEAD_BYTES).read_to_end(&mut head)?;
        let format = FileFormat::of(&head);
        Ok(Stream { format, is_unpacked, bytes: Box::new(Cursor::new(head).chain(input)) })
    }
}

impl Read for Stream<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.bytes.read(buffer)
    }
}
