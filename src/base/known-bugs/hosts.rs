//! Known bugs of hosts and their links. The simulator finds them in runs with hosts.

use super::BugDescription;

/// Known bug in founding, recovery, restore, the decision to serve, or the transport.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum HostBug {
    RecoveryKeepsId,
    ReadyHostsStopAsking,
    RestoreStartsAlone,
    OldCopyUnnoticed,
    RevisionsRepeat,
    ServesWhileReplaying,
    HeartbeatBehindBulk,
    FixedDeliveryTimeout,
    ResendsInFlight,
    OneChunkInFlight,
    CommandsAskNobody,
    RecoveryStartsAlone,
    ObjectionsExpire,
    SecondRestoreDiscarded,
    RemovedHostKeepsClients,
    RetriesTravelAgain,
    RequestsBehindLargeWrite,
}

impl HostBug {
    pub const ALL: &'static [HostBug] = &[
        HostBug::RecoveryKeepsId,
        HostBug::ReadyHostsStopAsking,
        HostBug::RestoreStartsAlone,
        HostBug::OldCopyUnnoticed,
        HostBug::RevisionsRepeat,
        HostBug::ServesWhileReplaying,
        HostBug::HeartbeatBehindBulk,
        HostBug::FixedDeliveryTimeout,
        HostBug::ResendsInFlight,
        HostBug::OneChunkInFlight,
        HostBug::CommandsAskNobody,
        HostBug::RecoveryStartsAlone,
        HostBug::ObjectionsExpire,
        HostBug::SecondRestoreDiscarded,
        HostBug::RemovedHostKeepsClients,
        HostBug::RetriesTravelAgain,
        HostBug::RequestsBehindLargeWrite,
    ];

    /// Returns its name on the command line.
    pub fn slug(self) -> &'static str {
        match self {
            HostBug::RecoveryKeepsId => "recovery-keeps-id",
            HostBug::ReadyHostsStopAsking => "ready-hosts-stop-asking",
            HostBug::RestoreStartsAlone => "restore-starts-alone",
            HostBug::OldCopyUnnoticed => "old-copy-unnoticed",
            HostBug::RevisionsRepeat => "revisions-repeat",
            HostBug::ServesWhileReplaying => "serves-while-replaying",
            HostBug::HeartbeatBehindBulk => "heartbeat-behind-bulk",
            HostBug::FixedDeliveryTimeout => "fixed-delivery-timeout",
            HostBug::ResendsInFlight => "resends-in-flight",
            HostBug::OneChunkInFlight => "one-chunk-in-flight",
            HostBug::CommandsAskNobody => "commands-ask-nobody",
            HostBug::RecoveryStartsAlone => "recovery-starts-alone",
            HostBug::ObjectionsExpire => "objections-expire",
            HostBug::SecondRestoreDiscarded => "second-restore-discarded",
            HostBug::RemovedHostKeepsClients => "removed-host-keeps-clients",
            HostBug::RetriesTravelAgain => "retries-travel-again",
            HostBug::RequestsBehindLargeWrite => "requests-behind-large-write",
        }
    }

    pub fn describe(self) -> BugDescription {
        let (what, rule) = match self {
            HostBug::RecoveryKeepsId => (
                "A recovery keeps the cluster's id. The hosts that were given up return, elect a \
                 leader, and overwrite the recovered host.",
                "a recovery starts a new generation",
            ),
            HostBug::ReadyHostsStopAsking => (
                "A host asks the others only while it is not ready. Two generations that were \
                 once apart both serve for good.",
                "listed hosts keep checking that they belong together",
            ),
            HostBug::RestoreStartsAlone => (
                "A restored host starts without asking the others. A backup that is restored on \
                 every host gives as many clusters.",
                "one of the restored hosts starts, and the others join it",
            ),
            HostBug::OldCopyUnnoticed => (
                "A follower starts from an old copy of its disk. The leader counts on entries \
                 that it has lost, so it never catches up.",
                "a node that has lost acknowledged entries joins under a new id",
            ),
            HostBug::RevisionsRepeat => (
                "A restored or recovered cluster continues at its last known revision, and \
                 issues the lost ones again.",
                "a new generation bumps the revision",
            ),
            HostBug::ServesWhileReplaying => (
                "A node serves stale reads as soon as it starts, from its last snapshot or from \
                 nothing.",
                "a node catches up before it serves",
            ),
            HostBug::HeartbeatBehindBulk => (
                "All messages share one connection. On a slow link, one large entry delays the \
                 heartbeats until the leader is deposed.",
                "urgent messages bypass a backlog",
            ),
            HostBug::FixedDeliveryTimeout => (
                "A connection is closed if a message takes five seconds, although its bytes \
                 flow. A large entry never arrives.",
                "the time limit of a message grows with its size",
            ),
            HostBug::ResendsInFlight => (
                "The leader sends data again while the first copy is still on its way, which \
                 makes a slow link slower.",
                "data is sent again only after its delivery or its loss",
            ),
            HostBug::OneChunkInFlight => (
                "Each chunk waits for the acknowledgement of the one before, so a link with a \
                 long round trip is mostly idle.",
                "a window of chunks is in flight",
            ),
            HostBug::CommandsAskNobody => (
                "A recovery or a restore reports success without asking the other hosts, although \
                 they serve and its result will not be used.",
                "a command that replaces data asks the hosts first",
            ),
            HostBug::RecoveryStartsAlone => (
                "A recovered host starts without asking the others. A majority that was only out \
                 of reach gives up its acknowledged writes.",
                "a recovery replaces only a minority without a leader",
            ),
            HostBug::ObjectionsExpire => (
                "A restored host waits for a running cluster, but starts as soon as that is out of \
                 reach for ten seconds, and then replaces it.",
                "a host that has objected counts while it is silent",
            ),
            HostBug::SecondRestoreDiscarded => (
                "A host gets the backup again with which its cluster began. It takes that cluster \
                 for the result, and joins it without undoing anything.",
                "only a host that is new to a restored cluster joins it",
            ),
            HostBug::RemovedHostKeepsClients => (
                "A removed node keeps running. Its clients stay with it, their writes time out, \
                 and their watches get no events.",
                "a removed host stops its node",
            ),
            HostBug::RetriesTravelAgain => (
                "A follower forwards each retry of a large write. The copies fill a slow link, and \
                 each answer comes after its attempt has ended.",
                "a retry waits for the copy that is under way",
            ),
            HostBug::RequestsBehindLargeWrite => (
                "A follower forwards all requests in one line. On a slow link, every small write \
                 waits until a large one has reached the leader.",
                "small requests overtake a large one",
            ),
        };
        let seen = match self {
            HostBug::CommandsAskNobody
            | HostBug::RecoveryStartsAlone
            | HostBug::ObjectionsExpire
            | HostBug::SecondRestoreDiscarded
            | HostBug::RemovedHostKeepsClients
            | HostBug::RetriesTravelAgain
            | HostBug::RequestsBehindLargeWrite => "kvraft at 5bed07a",
            _ => "kvraft at 808c060",
        };
        BugDescription { what, rule, section: "docs/deploy.md", seen }
    }
}
