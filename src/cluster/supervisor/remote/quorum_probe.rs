//! Proof of a quorum that cannot be seen from here.
//!
//! Through a tunnel, only one node may answer. Its status does not show whether a quorum follows
//! its leader, but a linearizable read does.

use std::rc::Rc;
use std::time::Duration;

use super::poll::{POLL_INTERVAL, RemotePoller};
use kvraft_client::{Client, Options};
use kvraft_config::PeerEndpoint;
use kvraft_control::State;
use kvraft_control::health::silence_of;
use kvraft_core_api::roster::{Absence, Member};
use kvraft_health::Silence;
use kvraft_kv::Query;
use kvraft_kv::protocol::Consistency;

/// Time limit for the connection, and then for the read.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Repeats the probe. Runs forever.
pub async fn repeat(poller: Rc<RemotePoller>) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        run(&poller).await;
    }
}

/// Tries a read if one is needed, and records its result.
pub async fn run(poller: &RemotePoller) {
    let places = places_to_ask(poller);
    let has_served_read = !places.is_empty() && read(poller, &places).await;
    poller.endpoints.has_served_read.set(has_served_read);
    poller.leadership.update_leader();
}

/// Returns the nodes that know a leader, unless the statuses leave no doubt about the quorum.
fn places_to_ask(poller: &RemotePoller) -> Vec<PeerEndpoint> {
    let running = poller.nodes.in_state(State::Running);
    let reports = Vec::from_iter(running.iter().filter_map(|id| poller.nodes.report(*id)));
    let witnesses = Vec::from_iter(reports.iter().map(|report| &**report));
    let status = poller.leadership.status();
    let roster = status.roster().after_return(|absence| absence != Absence::Silent);
    let may_run = |member: &Member| silence_of(member.node, &witnesses) == Silence::Unconfirmed;
    let sees_leader = status.leader.is_some_and(|leader| running.contains(&leader));
    if (sees_leader && roster.has_quorum()) || !roster.absent_voters().any(may_run) {
        return Vec::new();
    }
    let followers = witnesses.iter().filter(|report| report.leader.is_some());
    let places = followers.filter_map(|report| poller.endpoints.place(report.node).ok());
    places.map(|place| place.endpoint.place()).collect()
}

async fn read(poller: &RemotePoller, places: &[PeerEndpoint]) -> bool {
    let access = &poller.endpoints.options;
    let options = Options::default().with_timeout(TIMEOUT).with_connect_timeout(TIMEOUT);
    let Ok(client) = Client::connect_to(places, options, access.tls.clone()).await else {
        return false;
    };
    client.set_login(access.login.clone());
    client.query(&Query::Revision, Consistency::Linearizable).await.is_ok()
}
