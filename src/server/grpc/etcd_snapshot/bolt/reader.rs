//! Reader for files of bbolt.
//!
//! The file is not trusted. Each page is read at most once, and the entries of a page must not
//! overlap, so time and memory are proportional to the length of the file. The free list is
//! ignored, because etcd does not keep it in the file.

use std::collections::BTreeMap;
use std::io::{self, Read, Seek, SeekFrom};

use bytes::{Buf, Bytes};

use super::{BRANCH, ELEMENT_BYTES, FORMAT, LEAF, MAGIC, META_PAGES, PAGE_HEADER_BYTES, fnv1a};

/// Bytes of the body of page 0 or 1, before its checksum.
const META_BYTES: usize = 56;
const BUCKET_HEADER_BYTES: usize = 16;

/// Key and value. They keep their whole page in memory.
pub type Pair = (Bytes, Bytes);

pub fn damaged(why: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.to_string())
}

/// True if `file` begins like a database.
pub fn has_magic(mut file: impl Read) -> bool {
    let mut head = [0; PAGE_HEADER_BYTES + 4];
    file.read_exact(&mut head).is_ok() && head.ends_with(&MAGIC.to_le_bytes())
}

/// Returns the number of bytes that a database uses. `head` is its beginning, with both headers.
pub fn declared_length(head: &[u8]) -> io::Result<u64> {
    let meta = Meta::read_newest(&mut io::Cursor::new(head), head.len() as u64)?;
    Ok(meta.pages.saturating_mul(meta.page_bytes))
}

/// Contents of page 0 or 1.
struct Meta {
    page_bytes: u64,
    root: u64,
    pages: u64,
    transaction: u64,
}

impl Meta {
    fn read_newest(file: &mut (impl Read + Seek), length: u64) -> io::Result<Meta> {
        // bbolt itself needs only one intact header, but that may be the one of an older state.
        let first = Meta::read(file, 0, length)?;
        let second = Meta::read(file, first.page_bytes, length)?;
        Ok(std::cmp::max_by_key(first, second, |meta| meta.transaction))
    }

    fn read(file: &mut (impl Read + Seek), offset: u64, length: u64) -> io::Result<Meta> {
        let mut page = [0; PAGE_HEADER_BYTES + META_BYTES + 8];
        if length < offset + page.len() as u64 {
            return Err(damaged(format!("it is cut off after {length} bytes")));
        }
        file.seek(SeekFrom::Start(offset))?;
        file.read_exact(&mut page)?;
        let mut body = &page[PAGE_HEADER_BYTES..];
        let computed = fnv1a(&body[..META_BYTES]);
        let [magic, format, page_bytes, _] = [(); 4].map(|()| body.get_u32_le());
        let [root, _, _, pages, transaction, checksum] = [(); 6].map(|()| body.get_u64_le());
        if (magic, format, checksum) != (MAGIC, FORMAT, computed) || page_bytes < 512 {
            return Err(damaged(format!("the header at byte {offset} is damaged")));
        }
        Ok(Meta { page_bytes: page_bytes.into(), root, pages, transaction })
    }
}

/// Database that is being read.
pub struct Reader<F> {
    file: F,
    page_bytes: u64,
    /// One flag for each page of the database.
    is_read: Vec<bool>,
    /// Headers of the buckets, by name.
    buckets: BTreeMap<Bytes, Bytes>,
}

impl<F: Read + Seek> Reader<F> {
    /// Opens the database in the first `length` bytes of `file`.
    pub fn open(mut file: F, length: u64) -> io::Result<Reader<F>> {
        let Meta { page_bytes, root, pages, .. } = Meta::read_newest(&mut file, length)?;
        if pages > length / page_bytes || !length.is_multiple_of(page_bytes) {
            return Err(damaged(format!(
                "it is cut off: {length} bytes are not {pages} pages of {page_bytes}"
            )));
        }
        let (is_read, buckets) = (vec![false; pages as usize], BTreeMap::new());
        let mut reader = Reader { file, page_bytes, is_read, buckets };
        reader.buckets = reader.walk(vec![Step::Page(root)]).collect::<io::Result<_>>()?;
        Ok(reader)
    }

    /// Returns the contents of a bucket in the order of its keys. A bucket can be read only once.
    pub fn bucket(&mut self, name: &str) -> io::Result<impl Iterator<Item = io::Result<Pair>>> {
        let header = self.buckets.remove(name.as_bytes());
        let header = header.filter(|header| header.len() >= BUCKET_HEADER_BYTES);
        let mut header = header.ok_or_else(|| damaged(format!("it has no bucket `{name}`")))?;
        let inline_leaf = header.split_off(BUCKET_HEADER_BYTES);
        let steps = match header.get_u64_le() {
            0 => elements(&inline_leaf)
                .ok_or_else(|| damaged(format!("the bucket `{name}` is damaged")))?,
            root => vec![Step::Page(root)],
        };
        Ok(self.walk(steps))
    }

    /// Visits a tree without recursion, because a damaged one may have any depth.
    fn walk(&mut self, mut stack: Vec<Step>) -> impl Iterator<Item = io::Result<Pair>> {
        let mut last_key = Bytes::new();
        std::iter::from_fn(move || {
            loop {
                match stack.pop()? {
                    Step::Page(number) => match self.read_page(number) {
                        Ok(steps) => stack.extend(steps),
                        Err(error) => return Some(Err(error)),
                    },
                    Step::Entry((key, _)) if key <= last_key => {
                        return Some(Err(damaged("its records are out of order")));
                    }
                    Step::Entry(pair) => {
                        last_key = pair.0.clone();
                        return Some(Ok(pair));
                    }
                }
            }
        })
    }

    fn read_page(&mut self, number: u64) -> io::Result<Vec<Step>> {
        let broken = || damaged(format!("page {number} is damaged"));
        self.mark_read(number)?;
        let mut page = vec![0; self.page_bytes as usize];
        self.file.seek(SeekFrom::Start(number * self.page_bytes))?;
        self.file.read_exact(&mut page)?;
        let mut header = &page[..];
        let (own_number, _, more) = (header.get_u64_le(), header.get_u32(), header.get_u32_le());
        if own_number != number {
            return Err(broken());
        }
        (1..=u64::from(more)).try_for_each(|next| self.mark_read(number + next))?;
        let mut rest = vec![0; more as usize * page.len()];
        self.file.read_exact(&mut rest)?;
        page.append(&mut rest);
        elements(&page.into()).ok_or_else(broken)
    }

    fn mark_read(&mut self, number: u64) -> io::Result<()> {
        let flag = self.is_read.get_mut(number as usize).filter(|_| number >= META_PAGES);
        match flag.map(|flag| std::mem::replace(flag, true)) {
            Some(false) => Ok(()),
            Some(true) => Err(damaged(format!("it refers to page {number} twice"))),
            None => Err(damaged(format!("it refers to page {number}, which is outside its data"))),
        }
    }
}

/// Part of a tree that remains to be visited.
enum Step {
    Page(u64),
    Entry(Pair),
}

/// Returns the elements of a page, the last one first. `None` if the page is damaged.
fn elements(page: &Bytes) -> Option<Vec<Step>> {
    let mut header = page.get(8..PAGE_HEADER_BYTES)?;
    let (kind, count) = (header.get_u16_le(), usize::from(header.get_u16_le()));
    if kind != LEAF && (kind != BRANCH || count == 0) {
        return None;
    }
    let (mut steps, mut end) = (Vec::new(), PAGE_HEADER_BYTES + count * ELEMENT_BYTES);
    for at in (PAGE_HEADER_BYTES..end).step_by(ELEMENT_BYTES) {
        let mut element = page.get(at..at + ELEMENT_BYTES)?;
        let mut number = || element.get_u32_le() as usize;
        let [_, offset, key_bytes, value_bytes] = match kind {
            LEAF => [number(), number(), number(), number()],
            _ => [0, number(), number(), 0],
        };
        // bbolt leaves no gaps, so this also notices a wrong count or length.
        if at + offset != end {
            return None;
        }
        let (key, value) = page.get(end..end + key_bytes + value_bytes)?.split_at(key_bytes);
        end += key_bytes + value_bytes;
        steps.push(match kind {
            LEAF => Step::Entry((page.slice_ref(key), page.slice_ref(value))),
            _ => Step::Page(element.get_u64_le()),
        });
    }
    steps.reverse();
    Some(steps)
}
