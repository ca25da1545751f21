//! Encoding of a host's description: `HostDescription` in `peer.capnp`.

use kvraft_config::{HostPort, MAX_NODES, PEER_PORT};
use kvraft_replica::hosts::description::Generation;
use kvraft_replica::hosts::{Description, Founder, HostState, MemberState};
use kvraft_schema::peer_capnp::host_description as schema;
use kvraft_types::{ClusterId, LogIndex, NodeId, Term};

/// Maximum length of a list in a description.
const MAX_ITEMS: u32 = 4 * MAX_NODES;

/// Maximum length of a text that another host supplies for the log.
const MAX_TEXT_CHARS: usize = 1000;

pub fn write(description: &Description, mut to: schema::Builder<'_>) {
    to.set_host(description.host.to_string());
    to.set_unix_millis(description.unix_millis);
    to.set_max_version(description.max_version);
    let mut peers = to.reborrow().init_peers(description.peers.len() as u32);
    (0..).zip(&description.peers).for_each(|(at, host)| peers.set(at, host.to_string()));
    match &description.state {
        HostState::Empty { disk, obstacle, backup } => {
            to.set_backup(backup.unwrap_or(0));
            let mut to = to.init_empty();
            to.set_disk(*disk);
            to.set_obstacle(obstacle.as_deref().unwrap_or_default());
        }
        HostState::Member(member) => {
            let Generation { ancestors, backup } = &member.generation;
            to.set_backup(backup.unwrap_or(0));
            let mut to = to.init_member();
            to.set_term(member.term.0);
            let mut list = to.reborrow().init_ancestors(ancestors.len() as u32);
            (0..).zip(ancestors).for_each(|(at, id)| list.set(at, id.0));
            let mut list = to.reborrow().init_acknowledged(member.acknowledged.len() as u32);
            for (at, (node, (term, index))) in (0..).zip(&member.acknowledged) {
                let mut item = list.reborrow().get(at);
                item.set_node(node.0);
                item.set_term(term.0);
                item.set_index(index.0);
            }
            to.set_cluster(member.cluster.0);
            to.set_node(member.node.0);
            to.set_is_leader(member.is_leader);
            to.set_is_damaged(member.is_damaged);
            to.set_last_member(member.last_member.0);
            let mut members = to.reborrow().init_members(member.members.len() as u32);
            (0..).zip(&member.members).for_each(|(at, id)| members.set(at, id.0));
            let mut founders = to.init_founders(member.founders.len() as u32);
            for (at, founder) in (0..).zip(&member.founders) {
                founders.reborrow().get(at).set_host(founder.host.to_string());
                founders.reborrow().get(at).set_disk(founder.disk);
            }
        }
    }
}

pub fn read(from: schema::Reader<'_>) -> capnp::Result<Description> {
    let backup = Some(from.get_backup()).filter(|hash| *hash != 0);
    let state = match from.which()? {
        schema::Empty(it) => {
            let obstacle = Some(read_text(it.get_obstacle())?).filter(|it| !it.is_empty());
            HostState::Empty { disk: it.get_disk(), obstacle, backup }
        }
        schema::Member(it) => HostState::Member(MemberState {
            cluster: ClusterId(it.get_cluster()),
            node: NodeId(it.get_node()),
            is_leader: it.get_is_leader(),
            is_damaged: it.get_is_damaged(),
            members: read_list(it.get_members()?.iter(), |id| Ok(NodeId(id)))?,
            last_member: NodeId(it.get_last_member()),
            generation: Generation {
                ancestors: read_list(it.get_ancestors()?.iter(), |id| Ok(ClusterId(id)))?,
                backup,
            },
            term: Term(it.get_term()),
            acknowledged: read_list(it.get_acknowledged()?.iter(), |it| {
                Ok((NodeId(it.get_node()), (Term(it.get_term()), LogIndex(it.get_index()))))
            })?,
            founders: read_list(it.get_founders()?.iter(), |founder| {
                Ok(Founder { host: read_host(founder.get_host())?, disk: founder.get_disk() })
            })?,
        }),
    };
    let (host, peers) = (read_host(from.get_host())?, from.get_peers()?.iter());
    let (peers, unix_millis) = (read_list(peers, read_host)?, from.get_unix_millis());
    Ok(Description { host, peers, unix_millis, max_version: from.get_max_version(), state })
}

fn read_list<A, B, L: FromIterator<B>>(
    items: impl ExactSizeIterator<Item = A>,
    read: impl FnMut(A) -> capnp::Result<B>,
) -> capnp::Result<L> {
    match items.len() <= MAX_ITEMS as usize {
        true => items.map(read).collect(),
        false => Err(capnp::Error::failed(format!("a list has more than {MAX_ITEMS} items"))),
    }
}

/// Reads a text that may end up in the log, where it must not forge or flood lines.
pub fn read_text(text: capnp::Result<capnp::text::Reader<'_>>) -> capnp::Result<String> {
    Ok(text?.to_str()?.chars().filter(|c| !c.is_control()).take(MAX_TEXT_CHARS).collect())
}

pub fn read_host(text: capnp::Result<capnp::text::Reader<'_>>) -> capnp::Result<HostPort> {
    HostPort::parse(&read_text(text)?, PEER_PORT).map_err(capnp::Error::failed)
}
