@0xd9543cbd0e63fb18;
# The protocol between nodes.
#
# One method carries all messages. Its return provides flow control and is never evidence. A
# reply is a separate message, sent on the replier's connection, so one fault policy per directed
# link covers all traffic.

using Log = import "log.capnp";
using Client = import "client.capnp";

interface Peer {
  deliver @0 (batch :Batch) -> (delayMicros :UInt32, readsDeltas :Bool);
  # `delayMicros` is the time for which the receiver held the return back, to send several at once.
  # After `readsDeltas`, small messages of the connection may be deltas (src/api/rpc/delta.rs).

  challenge @1 () -> (challenge :Data);
  introduce @2 (from :UInt64, proof :Data) -> ();
  # If nodes may lie, each connection begins with these two calls. The proof is the sender's
  # signature of the 32 random bytes of the challenge. The receiver refuses all other senders.

  discovery @3 () -> (discovery :Discovery);
  # Offered by standalone nodes, even before they are members.
}

interface Discovery {
  describe @0 () -> (description :HostDescription);
  join     @1 (host :Text, disk :UInt64) -> (node :UInt64, refused :Text);
  # Asks the leader to add the empty host as a learner, in place of any member at that address.
  # Each answer has a node id that no other answer has had.
}

struct HostDescription {
  # Hosts are written as "name:port", with their port for peers.
  host       @0 :Text;
  peers      @1 :List(Text);      # sorted; includes the host itself
  unixMillis @2 :UInt64;
  backup     @11 :UInt64;         # hash of the restored state with which its log began; 0: none
  maxVersion @15 :UInt16 = 1;     # highest version of the state machine to found a cluster with
  union {
    empty :group {
      disk     @3 :UInt64;        # random, and new whenever the data is lost
      obstacle @4 :Text;          # why this host allows no new cluster; empty: it allows one
    }
    member :group {
      cluster    @5 :UInt64;
      node       @6 :UInt64;
      isLeader   @7 :Bool;
      members    @8 :List(UInt64);   # of the last applied configuration
      lastMember @9 :UInt64;      # highest id in any applied configuration
      founders   @10 :List(Founder); # nodes 1, 2, …; empty if this node joined later
      ancestors  @12 :List(UInt64);  # clusters that this one replaces, by recovery or restore
      term       @13 :UInt64;
      acknowledged @14 :List(Acknowledged);  # own last entry; of a leader, also each follower's
      isDamaged  @16 :Bool;       # it does not vote until its log is repaired
    }
  }

  struct Founder { host @0 :Text; disk @1 :UInt64; }
  struct Acknowledged { node @0 :UInt64; term @1 :UInt64; index @2 :UInt64; }
}

struct Batch {
  cluster  @0 :UInt64;
  from     @1 :UInt64;
  to       @2 :UInt64;
  messages @3 :List(Message);
  optional @4 :List(Message);
  # Messages that the receiver may ignore, as an older program does. An unknown one in `messages`
  # would make it refuse the whole batch.
  replyTo  @5 :Text;
  # The sender's peer address, as the log writes it, for a receiver whose log lacks it. Only batches
  # without messages have it, and each connection begins with one.
}

struct Message {
  union {
    requestVote        @0 :RequestVote;
    requestVoteReply   @1 :RequestVoteReply;
    appendEntries      @2 :AppendEntries;
    appendEntriesReply @3 :AppendEntriesReply;
    relay              @4 :Relay;
    relayReply         @5 :RelayReply;
    preVote            @6 :PreVote;
    preVoteReply       @7 :PreVoteReply;
    installSnapshot    @8 :InstallSnapshot;
    installSnapshotReply @9 :InstallSnapshotReply;
    timeoutNow         @10 :UInt64;   # the leader's term
    readIndex          @11 :ReadIndex;
    readIndexReply     @12 :ReadIndexReply;
    stateHash          @13 :StateHash;
    supports           @14 :UInt16;   # the latest state machine version that the sender supports
    repairRequest      @15 :RepairRequest;
    repairReply        @16 :RepairReply;
    snapshotRequest    @17 :SnapshotRequest;
    snapshotReply      @18 :SnapshotReply;
    simplex            @19 :Data;     # a message of that core, in its own encoding
  }
}

struct RequestVote {
  term         @0 :UInt64;
  lastLogIndex @1 :UInt64;
  lastLogTerm  @2 :UInt64;
  transfer     @3 :Bool;          # the leader requested this election to transfer leadership
}

struct PreVote {
  nextTerm     @0 :UInt64;        # the term in which the sender would campaign
  lastLogIndex @1 :UInt64;
  lastLogTerm  @2 :UInt64;
}

struct PreVoteReply {
  term     @0 :UInt64;
  nextTerm @1 :UInt64;            # from the request
  granted  @2 :Bool;
}

struct RequestVoteReply {
  term    @0 :UInt64;
  granted @1 :Bool;
}

struct AppendEntries {
  term         @0 :UInt64;
  prevLogIndex @1 :UInt64;
  prevLogTerm  @2 :UInt64;
  entries      @3 :List(Log.Entry);
  leaderCommit @4 :UInt64;
  round        @5 :UInt64;        # confirms leadership for reads: echoed in the reply
}

struct AppendEntriesReply {
  term  @0 :UInt64;
  round @1 :UInt64;
  union {
    matched  @2 :UInt64;          # the last index known to equal the leader's *and* to be durable
    conflict :group {
      rejected @3 :UInt64;        # the prevLogIndex that did not match
      term     @4 :UInt64;        # the follower's term at that index; 0: its log is shorter
      index    @5 :UInt64;        # the first index of that term; or one past the follower's log
    }
    stale      @6 :Void;          # the request's term is out of date; no further information
  }
}

struct InstallSnapshot {
  # A snapshot chunk, sent to a follower whose next entries the leader has compacted.
  term          @0 :UInt64;
  snapshotIndex @1 :UInt64;       # the last entry that the snapshot covers
  snapshotTerm  @2 :UInt64;
  offset        @3 :UInt64;       # position of the data within the snapshot
  data          @4 :Data;
  done          @5 :Bool;         # this is the last chunk
}

struct InstallSnapshotReply {
  term          @0 :UInt64;
  snapshotIndex @1 :UInt64;       # from the request
  union {
    received    @2 :UInt64;       # bytes received so far; the leader continues from there
    installed   @3 :Void;         # the follower durably holds everything up to the snapshot's index
  }
}

struct ReadIndex {
  # Asks the leader for the index that a follower must apply before it serves its reads.
  term        @0 :UInt64;
  incarnation @1 :UInt64;         # the follower's incarnation, chosen at random on each start
  counter     @2 :UInt64;         # numbers the requests of this incarnation
}

struct ReadIndexReply {
  term        @0 :UInt64;
  incarnation @1 :UInt64;         # from the request
  counter     @2 :UInt64;
  at          @3 :UInt64;
}

struct Relay {
  # A client request forwarded to the leader. It is never resent, and the leader answers once.
  ticket  @0 :UInt64;
  request @1 :Client.Request;
  term    @2 :UInt64;             # the term in which the sender believes the receiver is leader
}

struct StateHash {
  # The hash of the sender's state at an index where all replicas compare their states.
  index @0 :UInt64;
  high  @1 :UInt64;
  low   @2 :UInt64;
}

struct RepairRequest {
  # Requests the receiver's entry at `index`, because the sender's copy is damaged.
  index @0 :UInt64;
  term  @1 :UInt64;               # term of the damaged entry; 0: unknown
}

struct RepairReply {
  index @0 :UInt64;               # from the request
  union {
    entry      @1 :Log.Entry;     # an intact copy of the entry
    lacks      @2 :Void;          # the log is intact around that index and has no such entry
    cannotTell @3 :UInt64;        # this copy is damaged too, or the log is compacted to this index
  }
  appliedTerm @4 :UInt64;         # term of the last entry that the sender applied; 0: unknown
  isCommitted @5 :Bool;           # the sender knows that the entry is committed
}

struct SnapshotRequest {
  # Requests a snapshot, because the sender's entry at `covers` is damaged and its peers have
  # compacted it.
  covers   @0 :UInt64;
  snapshot @1 :UInt64;            # the snapshot that the sender is already receiving; 0: the latest
  offset   @2 :UInt64;
}

struct SnapshotReply {
  index  @0 :UInt64;              # the snapshot's last entry
  term   @1 :UInt64;
  offset @2 :UInt64;
  data   @3 :Data;
  done   @4 :Bool;                # this is the last chunk
}

struct RelayReply {
  ticket   @0 :UInt64;
  response @1 :Client.Response;
  applied  @2 :UInt64;            # the sender's applied index when it answered
  term     @3 :UInt64;            # the sender's term when it answered; 0: not provided
}
