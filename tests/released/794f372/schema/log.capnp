@0xecd612167513f3b5;
# Log contents other than commands. Used both in the log on disk and in messages between nodes.

struct Configuration {
  # The cluster's membership. Stored in the log from the first entry on (Raft paper, section 6).
  voters    @0 :List(UInt64);
  outgoing  @1 :List(UInt64);   # the old voters during joint consensus; otherwise empty
  learners  @2 :List(UInt64);
  addresses @3 :List(Address);  # ascending by node

  struct Address {
    node    @0 :UInt64;
    address @1 :Text;           # "unix:/…" or "tcp:127.0.0.1:…"
  }
}

struct Entry {
  term    @0 :UInt64;
  index   @1 :UInt64;
  kind    @2 :Kind;
  payload @3 :Data;             # a command as the client encoded it, or a Configuration message

  enum Kind {
    noop          @0;
    command       @1;
    configuration @2;
  }
}
