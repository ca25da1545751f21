//! Members and their URLs, as etcd's clients see them.
//!
//! Clients get back the peer URLs that they specified ([`PeerUrls`]). While some member's program
//! is too old for URLs, only URLs that are equivalent to a single address are accepted.

use tonic::Status;

use super::backend::Identity;
use super::status;
use kvraft_config::PeerUrls;
use kvraft_control::evidence::keys::split_key;
use kvraft_core_api::Configuration;
use kvraft_kv::StateMachine;
use kvraft_kv::version::{CLUSTER_INFO_VERSION, MEMBER_URLS_VERSION};
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_types::NodeId;

/// Returns all members, sorted by ID. If the state contains no names yet, the only known client URL
/// is this member's own.
pub fn list(
    configuration: &Configuration,
    state: Option<&StateMachine>,
    own: &Identity,
) -> Vec<pb::Member> {
    let Configuration { voters, learners, addresses, .. } = configuration;
    let mut ids: Vec<NodeId> = voters.iter().chain(learners).copied().collect();
    ids.sort();
    let cluster_info =
        state.filter(|it| it.version() >= CLUSTER_INFO_VERSION).map(StateMachine::cluster_info);
    let member = |id: NodeId| {
        let known = cluster_info.and_then(|cluster_info| cluster_info.member(id));
        let (name, client_ur_ls) = match (cluster_info, known) {
            (_, Some(known)) => (known.name.clone(), known.client_urls.clone()),
            (Some(_), None) => (String::new(), Vec::new()),
            (None, None) if id == own.node => (format!("node-{id}"), vec![own.url.clone()]),
            (None, None) => (format!("node-{id}"), Vec::new()),
        };
        pb::Member {
            id: id.0,
            name,
            peer_ur_ls: addresses
                .get(&id)
                .map(|address| urls_of(split_key(address).1))
                .unwrap_or_default(),
            client_ur_ls,
            is_learner: learners.contains(&id) && !known.is_some_and(|it| it.is_enlisted),
        }
    };
    ids.into_iter().map(member).collect()
}

/// Returns a member's URLs from its text in the log.
fn urls_of(address: &str) -> Vec<String> {
    match address.parse::<PeerUrls>() {
        Ok(urls) => urls.iter().map(|url| url.text.clone()).collect(),
        Err(_) => vec![address.to_owned()],
    }
}

/// Returns the text that stores these peer URLs in the log, for a state machine of this `version`.
pub fn address_of(urls: &[String], version: u16) -> Result<String, Status> {
    let urls = PeerUrls::from_urls(urls).ok_or_else(status::invalid_member_urls)?;
    if version >= MEMBER_URLS_VERSION {
        return Ok(urls.to_string());
    }
    urls.as_address().map(|address| address.to_string()).ok_or_else(status::not_capable)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(urls: &[&str], version: u16) -> Result<String, String> {
        let urls: Vec<String> = urls.iter().map(|url| (*url).to_owned()).collect();
        address_of(&urls, version).map_err(|error| error.message().to_owned())
    }

    #[test]
    fn peer_urls_are_returned_as_given() {
        for urls in [
            &["http://127.0.0.1:2380"][..],
            &["unix:///tmp/a b/peer.sock"],
            &["https://localhost:1"],
            &["http://a.example:2380", "http://127.0.0.1:2380"],
        ] {
            assert_eq!(urls_of(&given(urls, MEMBER_URLS_VERSION).unwrap()), urls);
        }
        let invalid = Err("etcdserver: given member URLs are invalid".to_owned());
        assert_eq!(given(&["http://127.0.0.1"], MEMBER_URLS_VERSION), invalid);
        assert_eq!(given(&[], CLUSTER_INFO_VERSION), invalid);
    }

    /// An old program would find no address in the log and never contact the new member.
    #[test]
    fn an_old_member_gets_one_address_or_nothing() {
        let old = MEMBER_URLS_VERSION - 1;
        assert_eq!(given(&["https://localhost:1"], old).unwrap(), "tcp:127.0.0.1:1");
        let not_capable = Err("etcdserver: not capable".to_owned());
        assert_eq!(given(&["http://a.example:1"], old), not_capable);
        assert_eq!(given(&["http://127.0.0.1:1", "http://127.0.0.1:2"], old), not_capable);
    }
}
