//! Exports of other tools: the output of `etcdctl get -w json` and of `consul kv export`.
//!
//! ```text
//! etcdctl  {"header":{…},"kvs":[{"key":BASE64,"value":BASE64,"lease":7},…],"more":true,"count":9}
//! Consul   [{"key":TEXT,"flags":0,"value":BASE64},…]
//! ```
//!
//! Each is one JSON value of any size, and a file may have several. The visitors therefore pass on
//! each record as soon as it ends. After damaged JSON, the start of the next record is unknown, so
//! the reading stops.

use std::fmt;
use std::io::{self, Read};

use serde::Deserialize;
use serde::de::{self, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};

use super::conversion::{ConsulEntry, Conversion, EtcdEntry};
use super::record::Sink;

/// Passes the items of all exports in `text` to `sink`, and calls `on_record` after each record.
pub fn read(text: impl Read, on_record: &dyn Fn(), sink: Sink<'_>) -> io::Result<()> {
    let mut parser = Parser { conversion: Conversion::new(sink), on_record };
    let mut json = serde_json::Deserializer::from_reader(text);
    loop {
        let parsed = match json.end() {
            Ok(()) => return parser.conversion.finish(),
            Err(error) if error.is_io() => Err(error),
            Err(_) => json.deserialize_any(Export(&mut parser)),
        };
        parsed.map_err(|error| explain(&error, parser.conversion.records()))?;
        on_record();
    }
}

fn explain(error: &serde_json::Error, records: u64) -> io::Error {
    let why = match records {
        0 if error.is_eof() => "it is cut off before its first record ends".to_owned(),
        _ if error.is_eof() => format!("it is cut off after record {records}"),
        _ => format!("record {}: {error}", records + 1),
    };
    io::Error::new(io::ErrorKind::InvalidData, why)
}

struct Parser<'a> {
    conversion: Conversion<'a>,
    on_record: &'a dyn Fn(),
}

/// Field of etcdctl's output. Any other shows that the output is not that of `get`.
#[derive(Deserialize)]
#[serde(field_identifier, rename_all = "lowercase")]
enum EtcdField {
    Header,
    Kvs,
    More,
    Count,
}

/// One whole output of either tool.
struct Export<'p, 'a>(&'p mut Parser<'a>);

impl<'de> Visitor<'de> for Export<'_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the output of `etcdctl get -w json` or `consul kv export`")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut entries: A) -> Result<(), A::Error> {
        while let Some(entry) = entries.next_element::<ConsulEntry>()? {
            self.0.conversion.add_from_consul(entry).map_err(de::Error::custom)?;
            (self.0.on_record)();
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        let before = self.0.conversion.records();
        let mut has_more = false;
        let mut count = 0_u64;
        while let Some(field) = fields.next_key()? {
            match field {
                EtcdField::Header => drop(fields.next_value::<IgnoredAny>()?),
                EtcdField::Kvs => fields.next_value_seed(EtcdEntries(self.0))?,
                EtcdField::More => has_more = fields.next_value()?,
                EtcdField::Count => count = fields.next_value()?,
            }
        }
        if count > 0 && self.0.conversion.records() == before {
            return Err(de::Error::custom("etcdctl has counted the keys, but printed none"));
        }
        self.0.conversion.is_partial = has_more;
        Ok(())
    }
}

/// The field `kvs`.
struct EtcdEntries<'p, 'a>(&'p mut Parser<'a>);

impl<'de> DeserializeSeed<'de> for EtcdEntries<'_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_seq(self)
    }
}

impl<'de> Visitor<'de> for EtcdEntries<'_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of keys")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut entries: A) -> Result<(), A::Error> {
        while let Some(entry) = entries.next_element::<EtcdEntry>()? {
            self.0.conversion.add_from_etcd(entry).map_err(de::Error::custom)?;
            (self.0.on_record)();
        }
        Ok(())
    }
}
