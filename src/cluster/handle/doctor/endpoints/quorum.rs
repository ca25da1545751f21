//! The quorum of an etcd that gives no status, for example to a user without the role root.
//!
//! The doctor must not pass a cluster that has no leader. Neither the metrics nor the refusal of a
//! linearizable read need any rights.

use futures::future::join_all;

use super::examination::{Examination, Member, Obstacle};
use crate::doctor::cluster::NAME;
use crate::doctor::finding::DoctorCheck;
use kvraft_etcd_client::Reason;
use kvraft_etcd_client::health::prove_quorum;

const CHECK_HOSTS: &str = "check on their hosts that the members run, and that their links work";

pub async fn check(examination: &Examination<'_>, obstacle: &Obstacle) -> DoctorCheck {
    // A login needs a quorum too, and its failure would hide the reason.
    let endpoints = examination.cluster.client.with_login(None).each();
    let reads = join_all(endpoints.iter().map(prove_quorum)).await;
    if reads.iter().any(Result::is_ok) {
        let finding = format!("it has a quorum; its members were not checked: {}", obstacle.why);
        return DoctorCheck::warn(NAME, finding, obstacle.advice.clone());
    }
    let has_no_leader = |member: &&Member| member.metric("etcd_server_has_leader") == Some(0);
    let leaderless = examination.members.iter().filter(has_no_leader);
    let leaderless = Vec::from_iter(leaderless.map(|member| member.name.as_str()));
    if !leaderless.is_empty() {
        let finding = format!("no leader is known at {}", leaderless.join(", "));
        return DoctorCheck::fail(NAME, finding, CHECK_HOSTS);
    }
    let mut errors = reads.into_iter().filter_map(Result::err);
    match errors.find(|error| !Reason::Learner.caused(error)) {
        None => obstacle.skip(NAME),
        Some(error) if error.is_unreachable() => {
            DoctorCheck::fail(NAME, &obstacle.why, obstacle.advice.clone())
        }
        Some(error) => {
            DoctorCheck::fail(NAME, format!("a linearizable read failed: {error}"), CHECK_HOSTS)
        }
    }
}
