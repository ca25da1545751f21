//! Conversion of etcd's snapshot to a state machine.
//!
//! | bucket | key | value |
//! |---|---|---|
//! | `key` | revision, `_`, number of the change, and `t` for a deletion | `KeyValue` |
//! | `meta` | `consistent_index`, the compaction marks, and from 3.5 `term` | a number |
//! | `meta` | from 3.6 `storageVersion` | text |
//! | `lease` | id | [`StoredLease`] |
//! | `auth` | `authEnabled`, `authRevision` | a flag, a number |
//! | `authUsers`, `authRoles` | name | `User`, `Role` |
//! | `alarm` | `AlarmMember` | |
//! | `cluster` | `clusterVersion` | text |

use std::collections::BTreeMap;
use std::io::{self, Read, Seek};

use bytes::{Buf, Bytes};
use prost::Message;
use serde::Serialize;

use super::{COMPACTION_MARKS, STORAGE_VERSION, StoredLease, open};
use crate::access::bcrypt_hash;
use crate::etcd_snapshot::bolt::reader::{Pair, Reader, damaged};
use kvraft_kv::import::Import;
use kvraft_kv::protocol::etcd::permission;
use kvraft_kv::revision_bump::MAX_REVISION;
use kvraft_kv::{KeyValue, StateMachine};
use kvraft_schema::pb::{authpb, etcdserverpb, mvccpb};
use kvraft_types::limits::LARGEST_REQUEST_BYTES;
use kvraft_types::{LeaseId, LogIndex, Revision, Term};

/// Key of the bucket `meta` that holds the index of the last applied entry.
const APPLIED_INDEX: &str = "consistent_index";

/// Facts of etcd's snapshot that are not part of the state.
#[derive(Clone, Debug, Default, Serialize)]
pub struct EtcdFacts {
    /// Version of the cluster, such as `3.5.0`.
    pub version: Option<String>,
    /// Version of the database's format, which etcd stores from 3.6 on.
    pub storage_version: Option<String>,
    /// etcd 3.4 does not store its term.
    pub term: Option<Term>,
    pub has_checksum: bool,
    /// Kinds of the raised alarms.
    pub alarms: Vec<&'static str>,
    /// Number of keys whose lease no longer exists. They never expire, in etcd or here.
    pub detached_keys: usize,
    /// First item that etcd allows and kvraft does not. No node may start from such a state.
    pub unsupported: Option<String>,
}

/// Returns the last entry of the log whose effect a member's database contains.
pub fn applied_index(file: impl Read + Seek) -> io::Result<LogIndex> {
    let (mut database, _) = open(file)?;
    let meta = Table::read(&mut database, "meta")?;
    Ok(LogIndex(meta.number(APPLIED_INDEX)?.unwrap_or(0)))
}

/// Reads and checks a whole snapshot. Damage is an error of the kind `InvalidData`.
pub fn read(file: impl Read + Seek) -> io::Result<(StateMachine, EtcdFacts)> {
    let (mut database, has_checksum) = open(file)?;
    let meta = Table::read(&mut database, "meta")?;
    let version = Table::read(&mut database, "cluster")?.text("clusterVersion");
    let term = meta.number("term")?.map(Term);
    let storage_version = meta.text(STORAGE_VERSION);
    let mut facts =
        EtcdFacts { version, storage_version, term, has_checksum, ..EtcdFacts::default() };
    for pair in database.bucket("alarm")? {
        let alarm: etcdserverpb::AlarmMember = decode("an alarm", &pair?.0)?;
        facts.alarms.push(alarm.alarm().as_str_name());
    }
    facts.alarms.sort_unstable();
    facts.alarms.dedup();
    // A log can begin only with a snapshot that covers an entry.
    let mut import = Import::new(LogIndex(meta.number(APPLIED_INDEX)?.unwrap_or(0).max(1)));
    read_auth(&mut database, &mut import, &mut facts)?;
    for pair in database.bucket("lease")? {
        let StoredLease { id, ttl, remaining_ttl } = decode("a lease", &pair?.1)?;
        import.add_lease(LeaseId(id as u64), ttl as u64, remaining_ttl as u64).map_err(damaged)?;
    }
    for pair in database.bucket("key")? {
        let change = change(pair?)?;
        if change.key.len() + change.value.len() > LARGEST_REQUEST_BYTES {
            facts.unsupported.get_or_insert(format!(
                "the key `{:.200}` has more than {LARGEST_REQUEST_BYTES} bytes at revision {}: \
                 delete it in etcd, and compact",
                change.key.escape_ascii().to_string(),
                change.mod_revision
            ));
        }
        // `etcdutl snapshot restore --bump-revision` leaves a record without a key at its mark.
        if !change.key.is_empty() {
            import.add_change(change);
        }
    }
    facts.detached_keys = import.detached_keys();
    // A compaction that is only scheduled may have removed records already.
    let [finished, scheduled] = COMPACTION_MARKS.map(|name| meta.number(name));
    let machine = import.finish(finished?.max(scheduled?).map(Revision)).map_err(damaged)?;
    Ok((machine, facts))
}

fn change((position, value): Pair) -> io::Result<KeyValue> {
    let is_deletion = match (position.get(8), position.get(17..)) {
        (Some(b'_'), Some(suffix @ (b"" | b"t"))) => !suffix.is_empty(),
        _ => return Err(damaged("a change has no revision")),
    };
    let revision = (&position[..]).get_u64();
    let stored: mvccpb::KeyValue = decode("a change", &value)?;
    let is_consistent = match is_deletion || value.is_empty() {
        true => stored.version == 0,
        false => stored.version > 0 && stored.mod_revision as u64 == revision,
    };
    if !is_consistent || stored.key.is_empty() != value.is_empty() {
        return Err(damaged(format!("a change at revision {revision} is damaged")));
    }
    Ok(KeyValue {
        key: stored.key,
        value: stored.value,
        create_revision: Revision(stored.create_revision as u64),
        mod_revision: Revision(revision),
        version: stored.version as u64,
        lease: LeaseId(stored.lease as u64),
    })
}

fn read_auth(
    database: &mut Reader<impl Read + Seek>,
    import: &mut Import,
    facts: &mut EtcdFacts,
) -> io::Result<()> {
    let settings = Table::read(database, "auth")?;
    import.set_auth_revision(settings.number("authRevision")?.unwrap_or(0));
    let mut check = |kind: &str, name: &[u8], added: Result<(), String>| {
        if let Err(why) = added {
            let name = name.escape_ascii().to_string();
            facts.unsupported.get_or_insert(format!("the {kind} `{name:.200}`: {why}"));
        }
    };
    for pair in database.bucket("authRoles")? {
        let authpb::Role { name, key_permission } = decode("a role", &pair?.1)?;
        // In etcd, a permission of an unknown kind allows nothing.
        let permissions = key_permission.into_iter().filter_map(permission);
        check("role", &name, import.add_role(&name, permissions));
    }
    for pair in database.bucket("authUsers")? {
        let authpb::User { name, password, roles, options } = decode("a user", &pair?.1)?;
        let has_password = !options.is_some_and(|options| options.no_password);
        let password = has_password.then(|| bcrypt_hash::parse(&password)).transpose();
        check("user", &name, password.and_then(|it| import.add_user(&name, it, roles)));
    }
    match settings.0.get(&b"authEnabled"[..]).map(|flag| &flag[..]) {
        None | Some([0]) => {}
        Some([1]) => check("user", b"root", import.enable_auth()),
        Some(_) => return Err(damaged("`authEnabled` is damaged")),
    }
    Ok(())
}

/// Decodes a copy, so that the result does not keep a page in memory.
fn decode<M: Message + Default>(what: &str, bytes: &[u8]) -> io::Result<M> {
    M::decode(bytes).map_err(|_| damaged(format!("{what} is damaged")))
}

/// Bucket of named settings.
struct Table(BTreeMap<Bytes, Bytes>);

impl Table {
    fn read(database: &mut Reader<impl Read + Seek>, name: &str) -> io::Result<Table> {
        database.bucket(name)?.collect::<io::Result<_>>().map(Table)
    }

    fn text(&self, name: &str) -> Option<String> {
        self.0.get(name.as_bytes()).map(|text| text.escape_ascii().to_string())
    }

    /// Returns the counter with which a value begins. It must leave room to count on.
    fn number(&self, name: &str) -> io::Result<Option<u64>> {
        match self.0.get(name.as_bytes()).map(|value| (&value[..]).try_get_u64()) {
            None => Ok(None),
            Some(Ok(number @ ..=MAX_REVISION)) => Ok(Some(number)),
            Some(_) => Err(damaged(format!("`{name}` is damaged"))),
        }
    }
}
