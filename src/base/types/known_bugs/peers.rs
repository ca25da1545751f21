//! Known bugs in what a node knows of its peers: their addresses, their speed, and what they got.

family! {
    /// Known bug in what a node knows of its peers.
    #[non_exhaustive]
    PeerBug in "docs/architecture.md" seen "kvraft 0.1.1";

    501 NewMemberUnanswered "new-member-unanswered"
        "A node knows only the addresses in its log and those that it got at its start. It cannot \
         answer a member that joined while it was cut off, so that member cannot win its vote or \
         bring its log up to date."
        rule "a node tells each peer where to send the answers",
    502 RemovedMemberAnswered "removed-member-answered"
        "A node answers everyone whose address it knows. A removed member that keeps running can \
         still fetch entries and snapshots."
        rule "a node sends nothing to a member whose removal it has applied",
    503 FixedTimeouts "fixed-timeouts"
        "A node keeps its timeouts, however slow its links and disks are. Once an election takes \
         longer than they allow, every candidate gives up before its votes arrive."
        rule "timeouts follow the measured round trips and disk writes",
    504 SlowLeaderStays "slow-leader-stays"
        "A leader stays as long as its heartbeats arrive. Its slow links, its slow CPU or its full \
         disk hold up the clients of all healthy nodes."
        rule "a leader hands over to a voter that could commit much sooner"
        seen "kvraft at 271d8ce, and etcd 3.5",
    505 ForwardAppliedTwice "forward-applied-twice"
        "A follower forwards a write again because the answer was lost, and the leader has \
         forgotten the first copy. A write without a session takes effect twice."
        rule "a write is forwarded again only if the leader will never accept the first copy"
        seen "any retry without a session (dissertation, §6.3)",
}
