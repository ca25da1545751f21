//! Files of bbolt, the database in which etcd keeps its data: their format and their writer.
//!
//! A file consists of pages. A page consists of a header, elements and their data. Numbers are
//! little-endian.
//!
//! ```text
//! page       number u64 · kind u16 · elements u16 · how many more pages it takes u32 · body
//! kind 1     branch: offset of the key u32 · its bytes u32 · child's page u64
//! kind 2     leaf: 1 of a bucket, else 0 u32 · offset of the key u32 · its bytes u32 · the value's
//!            bytes u32; the value follows the key
//! kind 4     pages 0 and 1: magic u32 · format u32 · bytes of a page u32 · 0 u32 · top bucket
//!            · page of the free list u64 · pages u64 · transaction u64 · FNV-1a of these u64
//! kind 16    the free list; it is empty, for all pages are in use
//! bucket     root page of its tree u64 · 0 u64; if the root is 0, the only leaf follows
//! ```
//!
//! An offset counts from the beginning of its element. A branch identifies each child by its
//! first key. The top bucket contains the other buckets, by name. A tree is written from its leaves
//! up, in one pass, and only the first key of each page stays in memory.

pub mod reader;

use std::io::{self, Seek, SeekFrom, Write};

const PAGE_BYTES: usize = 4096;
const PAGE_HEADER_BYTES: usize = 16;
const ELEMENT_BYTES: usize = 16;

const BRANCH: u16 = 1;
const LEAF: u16 = 2;
const META: u16 = 4;
const FREE_LIST: u16 = 16;

const MAGIC: u32 = 0xED0C_DAED;
const FORMAT: u32 = 2;

/// Number of pages before the data. They contain the positions of everything else.
const META_PAGES: u64 = 2;

/// Database that is being written.
pub struct Database<F> {
    file: F,
    pages: u64,
    /// Names of the buckets, with the root pages of their trees.
    buckets: Vec<(Vec<u8>, u64)>,
}

/// Entry of a leaf.
struct BoltEntry {
    is_bucket: bool,
    key: Vec<u8>,
    value: Vec<u8>,
}

impl BoltEntry {
    fn bytes(&self) -> usize {
        ELEMENT_BYTES + self.key.len() + self.value.len()
    }
}

impl<F: Write + Seek> Database<F> {
    /// Begins a database in the empty `file`.
    pub fn create(mut file: F) -> io::Result<Database<F>> {
        file.write_all(&[0; META_PAGES as usize * PAGE_BYTES])?;
        Ok(Database { file, pages: META_PAGES, buckets: Vec::new() })
    }

    /// Adds a bucket with the given keys and values, in ascending order of the keys.
    pub fn add_bucket(
        &mut self,
        name: &str,
        pairs: impl IntoIterator<Item = (Vec<u8>, Vec<u8>)>,
    ) -> io::Result<()> {
        let (mut leaves, mut entries, mut bytes) = (Vec::new(), Vec::new(), PAGE_HEADER_BYTES);
        for (key, value) in pairs {
            let entry = BoltEntry { is_bucket: false, key, value };
            if !entries.is_empty() && bytes + entry.bytes() > PAGE_BYTES {
                leaves.push(self.write_leaf(std::mem::take(&mut entries))?);
                bytes = PAGE_HEADER_BYTES;
            }
            bytes += entry.bytes();
            entries.push(entry);
        }
        // A bucket without keys needs a leaf too.
        if !entries.is_empty() || leaves.is_empty() {
            leaves.push(self.write_leaf(entries)?);
        }
        let root = self.write_branches(leaves)?;
        self.buckets.push((name.into(), root));
        Ok(())
    }

    /// Writes the top bucket, the free list and the first pages. Returns the file.
    pub fn finish(mut self) -> io::Result<F> {
        self.buckets.sort();
        let bucket = |root: u64| [root.to_le_bytes(), [0; 8]].concat();
        let buckets = std::mem::take(&mut self.buckets).into_iter();
        let entries =
            buckets.map(|(key, root)| BoltEntry { is_bucket: true, key, value: bucket(root) });
        let (_, top) = self.write_leaf(entries.collect())?;
        let free_list = self.write_page(FREE_LIST, 0, &[])?;
        let pages = self.pages;
        self.file.seek(SeekFrom::Start(0))?;
        self.pages = 0;
        for transaction in 0..META_PAGES {
            let mut body = Vec::new();
            for number in [MAGIC, FORMAT, PAGE_BYTES as u32, 0] {
                body.extend(number.to_le_bytes());
            }
            body.extend(bucket(top));
            for number in [free_list, pages, transaction] {
                body.extend(number.to_le_bytes());
            }
            body.extend(fnv1a(&body).to_le_bytes());
            self.write_page(META, 0, &body)?;
        }
        Ok(self.file)
    }

    /// Writes a leaf. Returns its first key and its page.
    fn write_leaf(&mut self, entries: Vec<BoltEntry>) -> io::Result<(Vec<u8>, u64)> {
        let (mut elements, mut data) = (Vec::new(), Vec::new());
        for (at, BoltEntry { is_bucket, key, value }) in entries.iter().enumerate() {
            let offset = (entries.len() - at) * ELEMENT_BYTES + data.len();
            for number in [usize::from(*is_bucket), offset, key.len(), value.len()] {
                elements.extend((number as u32).to_le_bytes());
            }
            data.extend_from_slice(key);
            data.extend_from_slice(value);
        }
        elements.append(&mut data);
        let page = self.write_page(LEAF, entries.len(), &elements)?;
        Ok((entries.into_iter().next().map(|first| first.key).unwrap_or_default(), page))
    }

    /// Writes branches above `pages` until a single root is left, and returns its page.
    fn write_branches(&mut self, mut pages: Vec<(Vec<u8>, u64)>) -> io::Result<u64> {
        while pages.len() > 1 {
            let longest = pages.iter().map(|(key, _)| key.len()).max().unwrap_or_default();
            let fit = (PAGE_BYTES - PAGE_HEADER_BYTES) / (ELEMENT_BYTES + longest);
            // Equally full, so that no branch has a single child.
            let branches = pages.len().div_ceil(fit.max(2));
            let mut above = Vec::with_capacity(branches);
            for at in 0..branches {
                let range = pages.len() * at / branches..pages.len() * (at + 1) / branches;
                above.push(self.write_branch(&pages[range])?);
            }
            pages = above;
        }
        Ok(pages.first().map_or(0, |(_, root)| *root))
    }

    fn write_branch(&mut self, children: &[(Vec<u8>, u64)]) -> io::Result<(Vec<u8>, u64)> {
        let (mut elements, mut keys) = (Vec::new(), Vec::new());
        for (at, (key, page)) in children.iter().enumerate() {
            let offset = (children.len() - at) * ELEMENT_BYTES + keys.len();
            elements.extend((offset as u32).to_le_bytes());
            elements.extend((key.len() as u32).to_le_bytes());
            elements.extend(page.to_le_bytes());
            keys.extend_from_slice(key);
        }
        elements.append(&mut keys);
        let page = self.write_page(BRANCH, children.len(), &elements)?;
        Ok((children[0].0.clone(), page))
    }

    /// Writes a page, or several if the body needs them. Returns the number of the first.
    fn write_page(&mut self, kind: u16, elements: usize, body: &[u8]) -> io::Result<u64> {
        let taken = (PAGE_HEADER_BYTES + body.len()).div_ceil(PAGE_BYTES);
        let mut page = Vec::with_capacity(taken * PAGE_BYTES);
        page.extend(self.pages.to_le_bytes());
        page.extend(kind.to_le_bytes());
        page.extend((elements as u16).to_le_bytes());
        page.extend((taken as u32 - 1).to_le_bytes());
        page.extend_from_slice(body);
        page.resize(taken * PAGE_BYTES, 0);
        self.file.write_all(&page)?;
        let first = self.pages;
        self.pages += taken as u64;
        Ok(first)
    }
}

fn fnv1a(bytes: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01B3);
    bytes.iter().fold(0xCBF2_9CE4_8422_2325, step)
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;

    fn number(bytes: &[u8], at: usize, length: usize) -> usize {
        let mut number = [0; 8];
        number[..length].copy_from_slice(&bytes[at..at + length]);
        u64::from_le_bytes(number) as usize
    }

    /// Returns the entries of all leaves under a page, and records the visited pages in `seen`.
    fn read(file: &[u8], page: usize, seen: &mut Vec<usize>) -> Vec<(Vec<u8>, Vec<u8>)> {
        let bytes = &file[page * PAGE_BYTES..];
        assert_eq!(number(bytes, 0, 8), page);
        seen.extend(page..=page + number(bytes, 12, 4));
        let element = |at: usize| &bytes[PAGE_HEADER_BYTES + at * ELEMENT_BYTES..];
        let elements = (0..number(bytes, 10, 2)).map(element);
        if number(bytes, 8, 2) == usize::from(LEAF) {
            let entry = |it: &[u8]| {
                let (offset, key) = (number(it, 4, 4), number(it, 8, 4));
                let (key, rest) = it[offset..].split_at(key);
                (key.to_vec(), rest[..number(it, 12, 4)].to_vec())
            };
            return elements.map(entry).collect();
        }
        assert!(elements.len() > 1, "a branch must have several children");
        elements
            .flat_map(|it| {
                let below = read(file, number(it, 8, 8), seen);
                let offset = number(it, 0, 4);
                assert_eq!(it[offset..offset + number(it, 4, 4)], below[0].0);
                below
            })
            .collect()
    }

    #[test]
    fn all_buckets_are_read_back_and_every_page_is_in_use() {
        let pairs = |count: u32, value: usize| {
            let pair = move |key: u32| (key.to_be_bytes().to_vec(), vec![7; value * key as usize]);
            (0..count).map(pair).collect::<Vec<_>>()
        };
        let buckets = [("small", pairs(3, 1)), ("none", Vec::new()), ("large", pairs(50_000, 0))];
        let buckets = [&buckets[..], &[("long", pairs(200, 100))]].concat();
        let mut database = Database::create(Cursor::new(Vec::new())).unwrap();
        for (name, pairs) in &buckets {
            database.add_bucket(name, pairs.clone()).unwrap();
        }
        let file = database.finish().unwrap().into_inner();
        let mut seen = vec![0, 1, number(&file, PAGE_HEADER_BYTES + 32, 8)];
        let top = read(&file, number(&file, PAGE_HEADER_BYTES + 16, 8), &mut seen);
        assert!(top.is_sorted() && top.len() == buckets.len());
        for (name, root) in top {
            let (_, pairs) = buckets.iter().find(|(it, _)| it.as_bytes() == name).unwrap();
            assert_eq!(read(&file, number(&root, 0, 8), &mut seen), *pairs);
        }
        let mut reader = reader::Reader::open(Cursor::new(&file), file.len() as u64).unwrap();
        for (name, pairs) in buckets {
            let found = reader.bucket(name).unwrap().map(Result::unwrap);
            assert!(found.map(|(key, value)| (key.to_vec(), value.to_vec())).eq(pairs));
        }
        seen.sort();
        assert!(seen.into_iter().eq(0..file.len() / PAGE_BYTES));
    }

    #[test]
    fn the_checksum_is_fnv_1a() {
        assert_eq!(fnv1a(b"foobar"), 0x8594_4171_F739_67E8);
    }
}
