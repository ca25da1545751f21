//! The one snapshot in a zip or tar archive.
//!
//! Only the beginning of the other files is examined, and nothing is written to a disk, so the
//! paths in an archive are only ever shown.

use std::fmt;
use std::fs::File;
use std::io::{self, Read};

use flate2::read::DeflateDecoder;
use rawzip::{CompressionMethod, MAX_CENTRAL_DIRECTORY_RECORD_SIZE, ZipArchive};

use super::memory_copy::MAX_TRAILING_BYTES;
use super::progress::BytesRead;
use super::stream::{FileFormat, Stream};
use kvraft_supervisor::failure::Failure;

/// Maximum number of names in an error, and of characters of each.
const MAX_NAMES: usize = 10;
const MAX_NAME_CHARS: usize = 200;

/// Function that copies a snapshot out of its archive.
pub type Extract<'a> = &'a mut dyn FnMut(Stream<'_>) -> Result<File, Failure>;

/// Search for the snapshot in one archive.
pub struct ArchiveSearch<'a> {
    /// Name of the archive.
    name: &'a str,
    extract: Extract<'a>,
    /// The first snapshot. Its error waits, because it matters only if there is no second one.
    first: Option<Result<File, Failure>>,
    snapshots: NameList,
    others: NameList,
}

impl<'a> ArchiveSearch<'a> {
    pub fn new(name: &'a str, extract: Extract<'a>) -> ArchiveSearch<'a> {
        let snapshots = NameList::default();
        ArchiveSearch { name, extract, first: None, snapshots, others: NameList::default() }
    }

    /// Adds the bytes that it reads of the archive's files to `read`.
    pub fn in_zip(mut self, archive: File, read: &BytesRead) -> Result<File, Failure> {
        self.visit_zip(archive, read).map_err(|error| self.damaged("zip", error))?;
        self.finish()
    }

    pub fn in_tar(mut self, archive: Stream<'_>) -> Result<File, Failure> {
        self.visit_tar(archive).map_err(|error| self.damaged("tar", error))?;
        self.finish()
    }

    fn visit_zip(&mut self, archive: File, read: &BytesRead) -> Result<(), rawzip::Error> {
        let mut buffer = vec![0; MAX_CENTRAL_DIRECTORY_RECORD_SIZE];
        let archive = ZipArchive::from_file(archive, &mut buffer)?;
        let mut records = archive.entries(&mut buffer);
        while let Some(record) = records.next_entry()? {
            if record.is_dir() {
                continue;
            }
            let path = record.file_path().as_bytes();
            let entry = archive.get_entry(record.wayfinder())?;
            let packed = read.count(entry.reader());
            match record.compression_method() {
                _ if record.flags().is_encrypted() => self.others.add(path, Some("has a password")),
                CompressionMethod::STORE => self.visit(path, entry.verifying_reader(packed)),
                CompressionMethod::DEFLATE => {
                    self.visit(path, entry.verifying_reader(DeflateDecoder::new(packed)));
                }
                method => {
                    let method = method.name().unwrap_or("an unknown method");
                    self.others.add(path, Some(&format!("compressed with {method}")));
                }
            }
        }
        Ok(())
    }

    fn visit_tar(&mut self, archive: Stream<'_>) -> io::Result<()> {
        let mut archive = tar::Archive::new(archive);
        // Otherwise the library would read each long name into memory, whatever its size.
        for entry in archive.entries()?.raw(true) {
            let entry = entry?;
            if entry.header().entry_type().is_file() {
                let path = entry.path_bytes().into_owned();
                self.visit(&path, entry);
            }
        }
        // The checksum of gzip comes after the end of the archive.
        io::copy(&mut archive.into_inner().take(MAX_TRAILING_BYTES), &mut io::sink()).map(drop)
    }

    fn visit(&mut self, path: &[u8], contents: impl Read) {
        let stream = match Stream::open(contents) {
            Ok(stream) => stream,
            Err(error) => return self.others.add(path, Some(&error.to_string())),
        };
        match stream.format {
            format if format.is_snapshot() => {
                self.snapshots.add(path, None);
                self.first.get_or_insert_with(|| (self.extract)(stream));
            }
            FileFormat::Unsupported(program) => {
                self.others.add(path, Some(&format!("compressed with {program}")));
            }
            FileFormat::Unknown => self.others.add(path, None),
            _ => self.others.add(path, Some("another archive")),
        }
    }

    fn finish(self) -> Result<File, Failure> {
        let ArchiveSearch { name, first, snapshots, others, .. } = self;
        match first {
            Some(first) if snapshots.count == 1 => first,
            Some(_) => {
                let why = format!("{name} contains {} snapshots: {snapshots}", snapshots.count);
                Err(Failure::failed(why).next("unpack the one that you want, and name that file"))
            }
            None if others.count == 0 => {
                Err(Failure::failed(format!("{name} contains no snapshot: it has no files")))
            }
            None => Err(Failure::failed(format!("{name} contains no snapshot, only: {others}"))
                .next("if one of these files holds a snapshot, unpack it and name the result")),
        }
    }

    fn damaged(&self, format: &str, error: impl fmt::Display) -> Failure {
        let name = self.name;
        Failure::failed(format!("cannot unpack {name}: the {format} archive is damaged: {error}"))
    }
}

/// Number of some files, and the names of the first.
#[derive(Debug, Default)]
struct NameList {
    count: usize,
    names: Vec<String>,
}

impl NameList {
    fn add(&mut self, path: &[u8], remark: Option<&str>) {
        self.count += 1;
        if self.names.len() < MAX_NAMES {
            let name: String = String::from_utf8_lossy(path).chars().take(MAX_NAME_CHARS).collect();
            let remark = remark.map_or(String::new(), |remark| format!(" ({remark})"));
            self.names.push(format!("{name}{remark}"));
        }
    }
}

impl fmt::Display for NameList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.names.join(", "))?;
        match self.count - self.names.len() {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}
