@0xdf0dc9e589a7b100;
# The client protocol. Any node accepts requests; a follower relays those that need the leader.

using Control = import "control.capnp";

interface Client {
  hello @0 () -> (hello :Hello);
  execute @1 (request :Request, token :Data) -> (response :Response, denial :Denial);
  # Without a token, the caller is the user that the connection's certificate names, if any.

  authenticate @2 (user :Text, password :Text, timeoutMillis :UInt32)
      -> (response :Response, denial :Denial);
  # The `answer` of the response is a token. It is valid at every node, and for etcd's API too.

  admin @3 (token :Data) -> (node :Control.Node);
  # The part of the admin protocol that etcd's API offers too, with the same rights: status,
  # transfers, removals and snapshots. It cannot stop the node or inject faults.

  executeAll @4 (calls :List(Call)) -> (progress :Progress);
  # Up to 4,096 calls of `execute`, each with its own limits and result. Returns as soon as one has
  # ended, so a slow call delays no other.

  nextLeader @5 (term :UInt64) -> (hello :Hello);
  # Returns once this node knows the leader of a later term. One such call per connection may wait.
}

struct Call {
  request @0 :Request;
  token   @1 :Data;
}

struct Progress {
  results @0 :List(CallResult);
  rest    @1 :Batch;              # null if all calls have ended
}

struct CallResult {
  position @0 :UInt32;            # of the call in `executeAll`
  response @1 :Response;
  denial   @2 :Denial;
}

interface Batch {
  # Calls that have not ended. They are cancelled if this is released, or not used within 10 s.
  next @0 () -> (progress :Progress);
}

enum Denial {
  # Set if the response is `refused` and `invalid` because of who sent the request.
  none        @0;
  needsLogin  @1;                 # log in, then repeat the request unchanged
  denied      @2;                 # final: a session also denies every other copy of this write
  notEnabled  @3;                 # of a login: authentication is disabled, so no token is needed
}

struct Hello {
  cluster      @0 :UInt64;
  node         @1 :UInt64;
  leader       @2 :UInt64;        # 0: unknown
  term         @3 :UInt64;
  appliedIndex @4 :UInt64;        # needed to open a session
  revision     @5 :UInt64;
  build        @6 :Text;          # version of the program
  isByzantine  @7 :Bool;          # nodes may lie: sign each write, and compare several answers
  protocol     @8 :UInt16;        # from 1 on, the node has `executeAll` and `nextLeader`
}

struct Request {
  timeoutMillis @0 :UInt32;       # counted from arrival; on expiry: "unknown" or "refused"
  union {
    write @1 :Data;               # a kv.Command message; appended to the log unchanged
    read  :group {
      query @2 :Data;             # a kv.Query message
      stale @3 :Bool;             # read this node's local state; not linearizable
      lease @4 :LeaseQuestion;    # replaces the query, which is then empty: a node that predates
    }                             # this field cannot decode the empty query and refuses it
    member @5 :MemberOrder;       # requires state machine version 4 or later
  }
  traceParent @6 :Text;           # W3C trace context, if the request is traced
}

struct LeaseQuestion {
  # A lease request that only the leader can serve. Answered like a kv.Query for the lease.
  id        @0 :UInt64;
  keepAlive @1 :Bool;             # renew the lease for its full TTL
}

struct Response {
  union {
    written @0 :Data;             # a kv.Outcome message
    answer  @1 :Data;             # a kv.Answer message
    refused @2 :Refused;          # the request definitely had no effect
    unknown @3 :Text;             # the request may or may not take effect; the text says why
    member  @4 :MemberResult;
  }
}

struct MemberOrder {
  # A membership change. Addresses are peer transport addresses, such as "tcp:127.0.0.1:…".
  union {
    add :group {                  # the cluster assigns the node id
      address @0 :Text;
      learner @1 :Bool;           # if false, the member is promoted once it has caught up
    }
    promote @2 :UInt64;
    remove  @3 :UInt64;
    update :group {
      node       @4 :UInt64;
      newAddress @5 :Text;
    }
  }
}

struct MemberResult {
  union {
    done    @0 :UInt64;           # id of the affected member
    refused @1 :Refusal;          # the request definitely had no effect
  }

  enum Refusal {
    notEnoughStarted @0;          # too few of the resulting voters have started
    unhealthy        @1;          # too few members have been reachable for long enough
    addressExists    @2;
    notFound         @3;
    notLearner       @4;
    notCaughtUp      @5;
    tooManyLearners  @6;
    tooManyMembers   @7;
  }
}

struct Refused {
  message @0 :Text;               # what happened, and what to do next
  union {
    noLeader         @1 :UInt64;  # no leader accepted the request; the known leader (0: none)
    busy             @2 :UInt32;  # retry after this many milliseconds
    invalid          @3 :Void;    # do not retry
    noSpace          @4 :Void;    # the disk is full or the quota is exhausted
    timedOut         @5 :Void;    # the request timed out before it was proposed
    stopping         @6 :Void;    # this node is shutting down; try another
    disagreement     @7 :Void;    # replicas have diverged; no writes until an operator intervenes
    repairing        @8 :Void;    # this node is repairing its log; try another
  }
}
