@0x9e31932ef49486c7;
# The admin protocol of a node and of a cluster's supervisor. Served over Unix sockets;
# `Client.admin` offers a part of it over the network.
#
# Faults, verdicts and monitoring messages travel as JSON in a `Text`. It is the JSON of the Rust
# type that the comment names, so a new kind of fault needs no change here.

interface Node {
  status   @0 () -> (status :NodeStatus, condition :Text);
                                  # condition: alarms and stalls, as JSON that is internal to
                                  # kvraft
  shutdown @1 () -> ();           # stops gracefully; returns once the node refuses new requests

  # Admin requests. Nodes do not forward them, so those that need the leader must be sent to it. A
  # `timeoutMillis` of 0 means 5 s.
  transfer         @2 (to :UInt64, timeoutMillis :UInt32) -> (outcome :Outcome);
                                  # to 0: pick the most up-to-date member
  changeMembership @3 (changes :List(Change), timeoutMillis :UInt32) -> (outcome :Outcome);
                                  # applies all changes atomically, or none
  takeSnapshot     @4 (timeoutMillis :UInt32, discardLog :Bool) -> (outcome :Outcome);
                                  # discardLog: keep no covered entries for followers that lag
  openSnapshot     @5 () -> (snapshot :Snapshot, refused :Text);
                                  # opens the latest snapshot; refused if there is none

  # Sets the faults on the node's outgoing links. Takes the complete list, as in faults.json.
  # The node ignores a list that is older than the active one.
  setFaults        @6 (table :Text) -> (refused :Text);

  members          @7 () -> (members :List(MemberAddress));

  # A standalone node has no supervisor to remember its faults, so it saves them itself. `ledger`
  # describes the faults of the whole cluster, for the next operator; the node does not interpret
  # it. Clocks of hosts differ, so `nowMillis` is the current time on the clock of the faults.
  saveFaults       @8 (table :Text, ledger :Text, nowMillis :UInt64) -> (refused :Text);
  savedFaults      @9 () -> (ledger :Text, nowMillis :UInt64);

  hold             @10 () -> (hold :Hold);
}

interface Hold {
  # Keeps the node from acting, for at most a minute, until this is released. The node still
  # accepts messages, and sends those that were ready.
  saveMessages @0 () -> (messages :UInt64);
                                  # Writes the messages in flight to in-flight-to-ID files in the
                                  # node's directory: batches of peer.capnp, one after the other.
  check        @1 () -> ();       # fails if the minute is over
}

struct MemberAddress {
  node      @0 :UInt64;
  peer      @1 :Text;             # as in the log
  clientUrl @2 :Text;             # empty: the member has not announced one yet
}

struct Outcome {
  # The result of an admin request.
  kind     @0 :Kind;
  leader   @1 :UInt64;            # if refused: the current leader; 0: unknown
  message  @2 :Text;              # human-readable

  enum Kind {
    done    @0;
    refused @1;                   # the request definitely had no effect
    unknown @2;                   # the request was started and may or may not take effect
  }
}

struct Change {
  node    @0 :UInt64;
  address @1 :Text;               # peer address of a new learner or a relocated member
  kind    @2 :Kind;
  promote @3 :Bool;               # for a single addLearner: promote it once it has caught up

  enum Kind {
    addLearner @0;
    promote    @1;
    demote     @2;
    remove     @3;
    relocate   @4;
  }
}

interface Snapshot {
  # An open snapshot file. It stays readable to the end even if a newer snapshot replaces it.
  describe @0 () -> (index :UInt64, term :UInt64, bytes :UInt64);
  read     @1 (offset :UInt64, maxBytes :UInt32) -> (data :Data);
                                  # returns at most 1 MiB; empty at the end of the file
}

struct NodeStatus {
  node           @0 :UInt64;
  cluster        @1 :UInt64;
  pid            @2 :UInt32;
  role           @3 :Text;        # follower, pre-candidate, candidate, leader, learner
  term           @4 :UInt64;
  votedFor       @5 :UInt64;      # 0: has not voted
  leader         @6 :UInt64;      # 0: unknown
  firstIndex     @7 :UInt64;
  lastIndex      @8 :UInt64;
  durableIndex   @9 :UInt64;
  commitIndex    @10 :UInt64;
  appliedIndex   @11 :UInt64;
  revision       @12 :UInt64;
  keys           @13 :UInt64;
  stateHash      @14 :Text;       # hash of the state at appliedIndex, in hexadecimal
  uptimeMillis   @15 :UInt64;
  logBytes       @16 :UInt64;     # on disk
  segments       @17 :UInt32;
  diskFull       @18 :Bool;
  ready          @19 :Bool;       # has a leader and is caught up
  peers          @20 :List(PeerStatus);
  voters         @21 :List(UInt64);
  learners       @22 :List(UInt64);
  durability     @23 :Text;       # fsync, none
  build          @24 :Text;
  outgoing       @25 :List(UInt64);  # the old voters during a membership change
  snapshotIndex  @26 :UInt64;     # the last entry that the newest snapshot covers; 0: none
  snapshotBytes  @27 :UInt64;
  transferTarget @28 :UInt64;     # target of the leadership transfer in progress; 0: none
  faults         @29 :UInt32;     # number of active injected faults on outgoing links
  faultsVersion  @30 :UInt64;     # version of the node's fault list
  lastMember     @31 :UInt64;     # highest member id ever used, as far as this node knows
  snapshotsInstalled @32 :UInt64; # since the process started
  links          @33 :List(LinkTraffic);
  served         @34 :Served;
}

struct LinkTraffic {
  # Traffic sent to one peer since the process started.
  peer           @0 :UInt64;
  connected      @1 :Bool;
  sentMessages   @2 :UInt64;
  sentBytes      @3 :UInt64;
  deliveries     @4 :UInt64;      # batches that the peer has accepted
  deliveryMicros @5 :UInt64;      # total duration of those deliveries
  dropped        @6 :UInt64;
  faulted        @7 :UInt64;      # messages affected by a fault
  underWay       @8 :UInt64;      # messages currently delayed by a fault or by slow motion
}

struct Served {
  # Client requests since the process started.
  reads          @0 :UInt64;
  writes         @1 :UInt64;
  failed         @2 :UInt64;
  commits        @3 :UInt64;      # writes proposed here and applied
  commitMicros   @4 :UInt64;      # total latency of those writes
}

struct PeerStatus {
  # A leader's view of another member.
  node            @0 :UInt64;
  matchIndex      @1 :UInt64;
  nextIndex       @2 :UInt64;
  state           @3 :Text;       # probe, replicate, snapshot
  silentMillis    @4 :UInt64;     # time since the last response; maximum value: never responded
}

interface Supervisor {
  # If a request cannot be carried out, `refused` holds a human-readable message that says what is
  # wrong and what to do next. It is empty on success. `refusalKind` is then `no-such-node`,
  # `guarded`, `no-user`, `login-failed`, `invalid-token`, `permission-denied` or `other`. Read an
  # unknown word as `other`.
  status     @0 ()
             -> (status :ClusterStatus, health :Text, withoutData :List(UInt64), network :Text);
                                  # health: as JSON that is internal to kvraft; other programs use
                                  # `kvctl cluster status -o json`
                                  # withoutData: nodes that cannot start, because files are gone
                                  # network: the regions, as internal JSON; empty if there are none
  act        @1 (node :UInt64, action :Action, yes :Bool)
             -> (node :UInt64, refused :Text, guarded :Bool, refusalKind :Text);
                                  # Returns the affected node once the action is complete. node 0:
                                  # the leader. yes: proceed even if a protected cluster loses its
                                  # quorum. guarded: that protection was the only reason to refuse.
  down       @2 (graceMillis :UInt32) -> (stopped :List(Stopped), refused :Text);
                                  # stops every node, then the supervisor; graceMillis 0: 5 seconds
  events     @3 (after :UInt64, limit :UInt32, waitMillis :UInt32) -> (events :List(Event));
                                  # Returns the first events after the given sequence number, or the
                                  # latest events if it is 0. Waits up to waitMillis if there are
                                  # none.

  # Membership and leadership operations. Each stops at its current step if the caller disconnects,
  # and can be retried without repeating completed steps. `refused`: impossible in the current
  # state. `unfinished`: timed out; says what remains. A `timeoutMillis` of 0 means one minute.
  memberAdd     @4 (node :UInt64, learner :Bool, timeoutMillis :UInt32, region :Text)
                -> (node :UInt64, refused :Text, unfinished :Text, refusalKind :Text);
                                  # node 0: a new node, or the one that has not finished joining
                                  # region: that of a new node; empty: the supervisor chooses
  memberPromote @5 (node :UInt64, timeoutMillis :UInt32)
                -> (refused :Text, unfinished :Text, refusalKind :Text);
  memberRemove  @6 (node :UInt64, purge :Bool, timeoutMillis :UInt32)
                -> (refused :Text, unfinished :Text, refusalKind :Text);
                                  # purge: also delete the node's data
  transfer      @7 (to :UInt64, timeoutMillis :UInt32)
                -> (handover :Handover, refused :Text, unfinished :Text, refusalKind :Text);
                                  # to 0: pick the most up-to-date member
  takeSnapshot  @8 (node :UInt64, timeoutMillis :UInt32)
                -> (taken :List(Taken), refused :Text, unfinished :Text, refusalKind :Text);
                                  # node 0: all running nodes

  # Fault injection. See the `chaos` module.
  inject     @9 (injection :Text, yes :Bool)
             -> (fault :Text, warning :Text, unheard :List(UInt64), refused :Text, guarded :Bool);
                                  # injection: an `Injection`; fault: a `Fault`
                                  # Returns once every running node has the fault. unheard:
                                  # unresponsive nodes, which receive it when they respond again.
                                  # yes: proceed even if a protected cluster loses its quorum.
                                  # guarded: that protection was the only reason to refuse.
  heal       @10 (faults :List(UInt64)) -> (healed :Text, unheard :List(UInt64), refused :Text);
                                  # an empty list heals all faults; healed: a list of `Healed`
  faults     @11 () -> (faults :Text);
                                  # a list of `Fault`

  # Records the verdict of a finished trial in the cluster's history and metrics.
  judged     @12 (verdict :Text) -> (refused :Text);
                                  # verdict: a `VerdictReport`

  # Manages the Prometheus and Grafana sidecars.
  ops        @13 (order :Text) -> (status :Text, refused :Text);
                                  # order: a `MonitoringRequest`; status: a `MonitoringStatus`

  # Returns client throughput: the samples of the last two minutes that are newer than
  # `afterMillis` (Unix time).
  throughput @14 (afterMillis :UInt64) -> (moments :Text);
                                  # a list of `Throughput`

  # Named clients and their faults. Both texts are JSON, in a format that is internal to kvraft:
  # other programs use `kvctl chaos client -o json`.
  clients    @15 (request :Text) -> (response :Text, refused :Text, guarded :Bool);

  enum Action {
    start   @0;                   # also retries a crash-looping node
    stop    @1;                   # SIGTERM, then SIGKILL after a grace period; the node stays down
    kill    @2;                   # SIGKILL; the supervisor restarts the node
    pause   @3;                   # SIGSTOP
    resume  @4;                   # SIGCONT
    restart @5;                   # stop, then start
  }
}

struct ClusterStatus {
  name          @0 :Text;
  cluster       @1 :UInt64;
  directory     @2 :Text;
  transport     @3 :Text;         # unix, tcp
  supervisorPid @4 :UInt32;
  httpAddress   @5 :Text;         # serves the supervisor's own metrics
  nodes         @6 :List(NodeState);
  build         @7 :Text;
  durability    @8 :Text;         # as configured in cluster.toml
  leader        @9 :UInt64;       # the node that claims leadership in the highest term; 0: none
  term          @10 :UInt64;
  ready         @11 :Bool;        # writes are accepted, and every node that should run is ready
  foreground    @12 :Bool;        # the supervisor stops the nodes when it exits
  sinceMillis   @13 :UInt64;      # Unix time at which the supervisor started
  retired       @14 :List(Retired);  # former members
  faults        @15 :UInt32;      # number of active injected faults
  slow          @16 :UInt32 = 1;  # slow-motion factor
}

struct Retired {
  node        @0 :UInt64;
  sinceMillis @1 :UInt64;         # Unix time
  purged      @2 :Bool;           # the node's data was deleted as well
}

struct Handover {
  from       @0 :UInt64;
  to         @1 :UInt64;
  term       @2 :UInt64;          # the new leader's term
  tookMillis @3 :UInt64;          # from the request until the new leader reported its leadership
}

struct Taken {
  node    @0 :UInt64;
  done    @1 :Bool;
  message @2 :Text;
}

struct NodeState {
  # The supervisor's view of a node, running or not.
  node          @0 :UInt64;
  state         @1 :State;
  pid           @2 :UInt32;       # 0: no process
  sinceMillis   @3 :UInt64;       # Unix time of the last state change
  restarts      @4 :UInt32;       # automatic restarts by the supervisor; excludes requested ones
  lastExit      @5 :Text;         # "exit code 1", "signal 9 (SIGKILL)", "unknown"; empty: no exit
  client        @6 :Text;         # "unix:/…" or "tcp:127.0.0.1:…"
  peer          @7 :Text;
  control       @8 :Text;
  http          @9 :Text;         # "127.0.0.1:…"
  log           @10 :Text;        # path of its log file
  adopted       @11 :Bool;        # the node was already running when the supervisor found it
  nextStartMillis @12 :UInt64;    # Unix time of the next attempt while backing off; otherwise 0
  problem       @13 :Text;        # why it is not running as asked, with its last output; or empty
  report        @14 :NodeStatus;  # the node's latest status report; absent if none since it started
  reportMillis  @15 :UInt64;      # Unix time of the report
  standing      @16 :Standing;
  progress      @17 :Text;        # progress of the node's pending membership change; or empty
  grpc          @18 :Text;        # address of the etcd API, "127.0.0.1:…"; empty: none yet

  enum Standing {
    # The membership requested through the supervisor. The log holds the actual membership.
    member      @0;
    joining     @1;               # the node is being added
    leaving     @2;               # the node is being removed
  }

  enum State {
    starting      @0;             # spawned, but not responding yet
    running       @1;
    unresponsive  @2;             # alive, but not responding
    paused        @3;             # by SIGSTOP
    stopping      @4;
    stopped       @5;             # stopped on request
    backingOff    @6;             # crashed; waiting to be restarted
    crashLooping  @7;             # crashed too often; waiting for an operator
  }
}

struct Stopped {
  node   @0 :UInt64;
  how    @1 :Text;                # "stopped", "killed after 5s", "was not running"
}

struct Event {
  sequence   @0 :UInt64;
  timeMillis @1 :UInt64;          # Unix time
  node       @2 :UInt64;          # 0: the cluster
  kind       @3 :Text;            # stable names: node-started, node-exited, leader-changed, …
  detail     @4 :Text;
  fault      @5 :Text;            # a `Fault` that began (as far as is visible) or ended; or null
  retired    @6 :AnyPointer;      # never read; it keeps the position of the next field
  cause      @7 :Text;            # request, healed, signal, unobserved or other
}
