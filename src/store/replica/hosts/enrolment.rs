//! Next step of a host without a log, given the answers of the others.

use super::{Answer, Description, Founder, HostState, MemberState, join, silent};
use kvraft_config::{HostPort, PeerUrls};
use kvraft_core_api::Configuration;
use kvraft_kv::version::FIRST_VERSION;
use kvraft_types::{ClusterId, NodeId};

#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Found a new cluster with these disks.
    Found(Vec<Founder>),
    /// Become one of the founding members of this cluster.
    TakePart(ClusterId, Vec<Founder>),
    /// Ask this leader for a new id.
    Join(ClusterId, HostPort),
    /// Ask again later, for this reason.
    Wait(String),
}

/// Decides for the empty disk `own`. `remembered` is the cluster that this host has belonged to,
/// and `answers` has one entry for each listed host, including this one, in the order of the list.
pub fn decide(own: &Founder, remembered: Option<ClusterId>, answers: &[Answer]) -> Step {
    let mut members: Vec<(&HostPort, &MemberState)> = (answers.iter())
        .filter_map(|(host, answer)| Some((host, answer.as_ref().ok()?.member()?)))
        .collect();
    let all = members.clone();
    members.retain(|(_, old)| !all.iter().any(|(_, new)| new.succeeds(old.cluster)));
    let Some(&(first_host, first)) = members.first() else {
        return founders(own, answers).map_or_else(Step::Wait, Step::Found);
    };
    if let Some(remembered) = remembered {
        members.retain(|(_, member)| member.cluster == remembered || member.succeeds(remembered));
        if members.is_empty() {
            return Step::Wait(format!(
                "this host belongs to cluster {}, but {first_host} has the data of cluster {}. To \
                 join that one, delete this host's cluster file and restart",
                remembered.0, first.cluster.0
            ));
        }
    }
    if let Some((_, member)) = members.iter().find(|(_, it)| it.founders.contains(own)) {
        return Step::TakePart(member.cluster, member.founders.clone());
    }
    let (host, member) = members[0];
    if let Some((other_host, other)) = members.iter().find(|(_, it)| it.cluster != member.cluster) {
        return Step::Wait(format!(
            "{host} has the data of cluster {}, but {other_host} that of cluster {}: one of them \
             has the wrong volume",
            member.cluster.0, other.cluster.0
        ));
    }
    match members.iter().find(|(_, member)| member.is_leader) {
        Some((leader, member)) => Step::Join(member.cluster, (*leader).clone()),
        None => Step::Wait(format!(
            "the cluster has no leader that could add this host; its data is on {}. If a majority \
             has lost its data for good, run `kvctl cluster recover --data` on a survivor{}",
            join(&members.iter().map(|(host, _)| (*host).clone()).collect::<Vec<_>>()),
            silent(answers).map_or(String::new(), |silent| format!("; {silent}"))
        )),
    }
}

/// Returns the first configuration of a cluster with these founders.
pub fn founding(founders: &[Founder]) -> Configuration {
    voters_at((1..).map(NodeId).zip(founders.iter().map(|founder| &founder.host)))
}

/// Returns the version of the state machine with which a founder's log begins: the highest one
/// that every host is known to agree to. Founders [may differ](kvraft_kv::founding_commands) in it.
pub fn founding_version(answers: &[Answer]) -> u16 {
    let agreed = |(_, answer): &Answer| answer.as_ref().map_or(FIRST_VERSION, |it| it.max_version);
    answers.iter().map(agreed).min().unwrap_or(FIRST_VERSION)
}

/// Returns a configuration with these voters.
pub fn voters_at<'a>(voters: impl IntoIterator<Item = (NodeId, &'a HostPort)>) -> Configuration {
    let mut configuration = Configuration::default();
    for (node, host) in voters {
        configuration.voters.insert(node);
        configuration.addresses.insert(node, PeerUrls::from(host).to_string());
    }
    configuration
}

/// Returns the disks of a new cluster, or the reason why this host must not found one.
fn founders(own: &Founder, answers: &[Answer]) -> Result<Vec<Founder>, String> {
    let listed: Vec<HostPort> = answers.iter().map(|(host, _)| host.clone()).collect();
    let mut founders = Vec::new();
    for (host, answer) in answers {
        let Ok(Description { peers, state: HostState::Empty { disk, obstacle, .. }, .. }) = answer
        else {
            continue;
        };
        if let Some(obstacle) = obstacle {
            return Err(format!("{host} {obstacle}"));
        }
        if *peers != listed {
            return Err(format!(
                "{host} lists the peers {}, but this host lists {}: a new cluster needs the same \
                 list on every host",
                join(peers),
                join(&listed)
            ));
        }
        founders.push(Founder { host: host.clone(), disk: *disk });
    }
    let count = listed.len();
    if count.is_multiple_of(2) {
        return Err(format!(
            "a new cluster needs an odd number of hosts, but {count} are listed: they tolerate no \
             more failures than {} do",
            count - 1
        ));
    }
    if let Some(silent) = silent(answers) {
        return Err(format!("a new cluster needs every host; {silent}"));
    }
    match founders.first() {
        Some(first) if first == own && founders.len() == count => Ok(founders),
        _ => Err(format!("all hosts are empty, and {} founds the cluster", listed[0])),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(number: u64) -> HostPort {
        HostPort::parse(&format!("h{number}"), 1).unwrap()
    }

    fn disk(number: u64) -> Founder {
        Founder { host: host(number), disk: number }
    }

    fn empty(number: u64) -> Option<HostState> {
        Some(HostState::Empty { disk: number, obstacle: None, backup: None })
    }

    fn member(cluster: u64, is_leader: bool) -> Option<HostState> {
        Some(HostState::Member(MemberState {
            cluster: ClusterId(cluster),
            node: NodeId(1),
            is_leader,
            members: Vec::new(),
            last_member: NodeId(3),
            founders: [1, 2, 3].map(disk).into(),
            ..MemberState::default()
        }))
    }

    /// Returns the answers of h1, h2 and so on. `None` is a silent host.
    fn answers(states: &[Option<HostState>]) -> Vec<Answer> {
        let peers: Vec<HostPort> = (1..=states.len() as u64).map(host).collect();
        let answer = |(host, state): (&HostPort, &Option<HostState>)| {
            let (own, peers) = (host.clone(), peers.clone());
            let describe =
                |state| Description { host: own, peers, unix_millis: 0, max_version: 8, state };
            (host.clone(), state.clone().map(describe).ok_or("no route".to_owned()))
        };
        peers.iter().zip(states).map(answer).collect()
    }

    #[track_caller]
    fn assert_waits(step: Step, reason: &str) {
        assert!(matches!(&step, Step::Wait(why) if why.contains(reason)), "{step:?}");
    }

    #[test]
    fn only_the_first_host_founds_and_only_if_all_agree() {
        let all = answers(&[empty(1), empty(2), empty(3)]);
        assert_eq!(decide(&disk(1), None, &all), Step::Found([1, 2, 3].map(disk).into()));
        assert_waits(decide(&disk(2), None, &all), "h1:1 founds");
        let first = |answers: &[Answer]| decide(&disk(1), None, answers);
        assert_waits(first(&answers(&[empty(1), empty(2), None])), "h3:1 (no route)");
        assert_waits(first(&answers(&[empty(1), empty(2)])), "odd number");
        let remembers =
            Some(HostState::Empty { disk: 3, obstacle: Some("remembers".into()), backup: None });
        assert_waits(first(&answers(&[empty(1), empty(2), remembers])), "h3:1 remembers");
        let mut other_list = all;
        other_list[1].1.as_mut().unwrap().peers = [2, 3, 4].map(host).into();
        assert_waits(first(&other_list), "the same list");
    }

    #[test]
    fn a_held_or_silent_host_lowers_the_founding_version() {
        let mut all = answers(&[empty(1), empty(2), empty(3)]);
        assert_eq!(founding_version(&all), 8);
        all[2].1.as_mut().unwrap().max_version = 5;
        assert_eq!(founding_version(&all), 5);
        assert_eq!(founding_version(&answers(&[member(7, false), empty(2), None])), 1);
    }

    #[test]
    fn an_emptied_disk_is_no_founder() {
        let founded = answers(&[member(7, true), empty(2), None]);
        let founders = [1, 2, 3].map(disk).into();
        assert_eq!(decide(&disk(2), None, &founded), Step::TakePart(ClusterId(7), founders));
        let emptied = Founder { disk: 99, ..disk(2) };
        assert_eq!(decide(&emptied, None, &founded), Step::Join(ClusterId(7), host(1)));
        let leaderless = answers(&[member(7, false), empty(99), empty(98)]);
        assert_waits(decide(&emptied, None, &leaderless), "cluster recover");
    }

    #[test]
    fn a_host_joins_no_cluster_but_its_own() {
        let (own, mixed) = (disk(9), answers(&[member(8, true), member(7, true), empty(9)]));
        assert_waits(decide(&own, None, &mixed), "the wrong volume");
        assert_waits(decide(&own, Some(ClusterId(6)), &mixed), "belongs to cluster 6");
        assert_eq!(decide(&own, Some(ClusterId(7)), &mixed), Step::Join(ClusterId(7), host(2)));
    }
}
