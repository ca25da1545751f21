//! Lists of keys and values, as printed by `scan` and `get`.

use crate::common::connection::ClusterConnection;
use crate::common::pages::Pages;
use crate::failure::Failure;
use crate::keys::key_encoding::{Encoding, JsonItem, printable};
use crate::output::{self, Format, SCHEMA_VERSION};
use kvraft_kv::KeyValue;
use kvraft_kv::protocol::Consistency;
use kvraft_types::Revision;

/// Prints items page by page, so that a large range is never held in memory.
pub struct Listing {
    pub format: Format,
    pub encoding: Encoding,
    /// True to omit the values.
    pub keys_only: bool,
    /// True to print only the values of a table, unchanged.
    pub values_only: bool,
    pub stale: bool,
    printed: u64,
    /// Formatted items of the current page.
    buffer: Vec<u8>,
}

impl Listing {
    pub fn new(format: Format, encoding: Encoding, keys_only: bool, stale: bool) -> Listing {
        let values_only = false;
        Listing { format, encoding, keys_only, values_only, stale, printed: 0, buffer: Vec::new() }
    }

    /// Prints all pages, and returns the number of keys in the range.
    pub async fn print(
        &mut self,
        mut pages: Pages,
        cluster: &ClusterConnection<'_>,
        consistency: Consistency,
    ) -> Result<u64, Failure> {
        // If the first request fails, standard output stays empty.
        let mut page = pages.next(cluster, consistency).await?.unwrap_or_default();
        let count = page.count;
        self.begin()?;
        loop {
            for item in &page.items {
                self.item(item)?;
            }
            self.flush()?;
            match pages.next(cluster, consistency).await? {
                Some(next) => page = next,
                None => break,
            }
        }
        self.end(page.revision, count, page.more)?;
        Ok(count)
    }

    fn begin(&self) -> Result<(), Failure> {
        match self.format {
            Format::Json => output::write(
                format!("{{\"schema_version\":{SCHEMA_VERSION},\"items\":[").as_bytes(),
            ),
            Format::Table | Format::Name => Ok(()),
        }
    }

    fn item(&mut self, item: &KeyValue) -> Result<(), Failure> {
        let text = &mut self.buffer;
        match self.format {
            Format::Json => {
                text.extend_from_slice(if self.printed == 0 { b"\n" } else { b",\n" });
                let json = JsonItem { item, key_only: self.keys_only };
                serde_json::to_writer(&mut *text, &json)
                    .map_err(|error| Failure::failed(format!("cannot write JSON: {error}")))?;
            }
            Format::Table if self.values_only => {
                text.extend_from_slice(&item.value);
                text.push(b'\n');
            }
            Format::Name => text.extend(self.encoding.name_line(&item.key)?),
            Format::Table => {
                text.extend_from_slice(line(self.encoding, item, !self.keys_only).as_bytes());
                text.push(b'\n');
            }
        }
        self.printed += 1;
        Ok(())
    }

    fn flush(&mut self) -> Result<(), Failure> {
        output::write(&std::mem::take(&mut self.buffer))
    }

    fn end(&self, revision: Revision, count: u64, more: bool) -> Result<(), Failure> {
        match self.format {
            Format::Json => output::write(
                format!("\n],\"revision\":{revision},\"count\":{count},\"more\":{more}}}\n")
                    .as_bytes(),
            ),
            Format::Table | Format::Name => {
                if self.stale {
                    output::note(format!("stale: served at revision {revision}"));
                }
                if more {
                    output::note(format!("{} of {count} keys shown", self.printed));
                }
                Ok(())
            }
        }
    }
}

/// Formats a key on one line, followed by its value if `with_value` is true.
pub fn line(encoding: Encoding, item: &KeyValue, with_value: bool) -> String {
    let mut line = encoding.show(&item.key);
    if with_value {
        line.push('\t');
        line.push_str(&printable(&item.value));
    }
    line
}
