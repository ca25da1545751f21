//! Known bugs of hosts and their links. The simulator finds them in runs with hosts.

family! {
    /// Known bug in founding, recovery, restore, the decision to serve, or the transport.
    #[non_exhaustive]
    HostBug in "docs/deploy.md" seen "kvraft at 808c060";

    301 RecoveryKeepsId "recovery-keeps-id"
        "A recovery keeps the cluster's id. The hosts that were given up return, elect a leader, \
         and overwrite the recovered host."
        rule "a recovery starts a new generation",
    302 ReadyHostsStopAsking "ready-hosts-stop-asking"
        "A host asks the others only while it is not ready. Two generations that were once apart \
         both serve for good."
        rule "listed hosts keep checking that they belong together",
    303 RestoreStartsAlone "restore-starts-alone"
        "A restored host starts without asking the others. A backup that is restored on every host \
         gives as many clusters."
        rule "one of the restored hosts starts, and the others join it",
    304 OldCopyUnnoticed "old-copy-unnoticed"
        "A follower starts from an old copy of its disk. The leader counts on entries that it has \
         lost, so it never catches up."
        rule "a node that has lost acknowledged entries joins under a new id",
    305 RevisionsRepeat "revisions-repeat"
        "A restored or recovered cluster continues at its last known revision, and issues the lost \
         ones again."
        rule "a new generation bumps the revision",
    306 ServesWhileReplaying "serves-while-replaying"
        "A node serves stale reads as soon as it starts, from its last snapshot or from nothing."
        rule "a node catches up before it serves",
    307 HeartbeatBehindBulk "heartbeat-behind-bulk"
        "All messages share one connection. On a slow link, one large entry delays the heartbeats \
         until the leader is deposed."
        rule "urgent messages bypass a backlog",
    308 FixedDeliveryTimeout "fixed-delivery-timeout"
        "A connection is closed if a message takes five seconds, although its bytes flow. A large \
         entry never arrives."
        rule "the time limit of a message grows with its size",
    309 ResendsInFlight "resends-in-flight"
        "The leader sends data again while the first copy is still on its way, which makes a slow \
         link slower."
        rule "data is sent again only after its delivery or its loss",
    310 OneChunkInFlight "one-chunk-in-flight"
        "Each chunk waits for the acknowledgement of the one before, so a link with a long round \
         trip is mostly idle."
        rule "a window of chunks is in flight",
    311 CommandsAskNobody "commands-ask-nobody"
        "A recovery or a restore reports success without asking the other hosts, although they \
         serve and its result will not be used."
        rule "a command that replaces data asks the hosts first"
        seen "kvraft at 5bed07a",
    312 RecoveryStartsAlone "recovery-starts-alone"
        "A recovered host starts without asking the others. A majority that was only out of reach \
         gives up its acknowledged writes."
        rule "a recovery replaces only a minority without a leader"
        seen "kvraft at 5bed07a",
    313 ObjectionsExpire "objections-expire"
        "A restored host waits for a running cluster, but starts as soon as that is out of reach \
         for ten seconds, and then replaces it."
        rule "a host that has objected counts while it is silent"
        seen "kvraft at 5bed07a",
    314 SecondRestoreDiscarded "second-restore-discarded"
        "A host gets the backup again with which its cluster began. It takes that cluster for the \
         result, and joins it without undoing anything."
        rule "only a host that is new to a restored cluster joins it"
        seen "kvraft at 5bed07a",
    315 RemovedHostKeepsClients "removed-host-keeps-clients"
        "A removed node keeps running. Its clients stay with it, their writes time out, and their \
         watches get no events."
        rule "a removed host stops its node"
        seen "kvraft at 5bed07a",
    316 RetriesTravelAgain "retries-travel-again"
        "A follower forwards each retry of a large write. The copies fill a slow link, and each \
         answer comes after its attempt has ended."
        rule "a retry waits for the copy that is under way"
        seen "kvraft at 5bed07a",
    317 RequestsBehindLargeWrite "requests-behind-large-write"
        "A follower forwards all requests in one line. On a slow link, every small write waits \
         until a large one has reached the leader."
        rule "small requests overtake a large one"
        seen "kvraft at 5bed07a",
}
