//! The description of each fault of a client.
//!
//! A new fault needs a variant of [`ClientFaultKind`](Kind), its description here, and its effect
//! in the relay.

use super::description::{Description, Parameter, Target};
use super::kind::ClientFaultKind as Kind;

/// All faults, in the order in which `kvctl chaos test --faults` lists them.
pub const ALL: [&Description; 18] = [
    &CUT,
    &RESET,
    &REFUSE,
    &DELAY,
    &RATE,
    &LOSE_REQUEST,
    &LOSE_RESPONSE,
    &HOLD_WRITE,
    &ERROR,
    &STALL_WATCH,
    &COMPACT_WATCH,
    &EXPIRE_LEASES,
    &HALF_OPEN,
    &REVOKE_LEASES,
    &DELAY_WATCH,
    &LAG_WATCH,
    &EXPIRE_TOKEN,
    &RESTART_SERVER,
];

pub fn describe(kind: Kind) -> &'static Description {
    match kind {
        Kind::Cut => &CUT,
        Kind::Reset => &RESET,
        Kind::Refuse => &REFUSE,
        Kind::Delay { .. } => &DELAY,
        Kind::Rate { .. } => &RATE,
        Kind::LoseRequest { .. } => &LOSE_REQUEST,
        Kind::LoseResponse { .. } => &LOSE_RESPONSE,
        Kind::HoldWrite { .. } => &HOLD_WRITE,
        Kind::Error { .. } => &ERROR,
        Kind::StallWatch => &STALL_WATCH,
        Kind::CompactWatch => &COMPACT_WATCH,
        Kind::ExpireLeases => &EXPIRE_LEASES,
        Kind::HalfOpen => &HALF_OPEN,
        Kind::RevokeLeases => &REVOKE_LEASES,
        Kind::DelayWatch { .. } => &DELAY_WATCH,
        Kind::LagWatch { .. } => &LAG_WATCH,
        Kind::ExpireToken => &EXPIRE_TOKEN,
        Kind::RestartServer => &RESTART_SERVER,
    }
}

const CUT: Description = Description {
    name: "cut",
    about: "Silence the client's connections; their bytes arrive when the fault ends",
    examples: "\
  kvctl chaos client cut worker-a --for 10s
  kvctl chaos client cut worker-a --nodes leader --direction responses",
    help_position: 1,
    parameter: Parameter::None(Kind::Cut),
    target: Target::Bytes,
};

const RESET: Description = Description {
    name: "reset",
    about: "Reset the client's open connections, and each new one",
    examples: "kvctl chaos client reset worker-a --for 100ms",
    help_position: 2,
    parameter: Parameter::None(Kind::Reset),
    target: Target::Connections,
};

const REFUSE: Description = Description {
    name: "refuse",
    about: "Reset the client's open connections, and refuse new ones\n\n\
            The fault counts as fired when the ports close.",
    examples: "kvctl chaos client refuse worker-a --nodes 1,2 --for 5s",
    help_position: 3,
    parameter: Parameter::None(Kind::Refuse),
    target: Target::Connections,
};

const DELAY: Description = Description {
    name: "delay",
    about: "Delay the bytes of the client's connections",
    examples: "kvctl chaos client delay worker-a 200ms",
    help_position: 4,
    parameter: Parameter::Delay {
        help: "Delay in each direction",
        kind: |millis| Kind::Delay { millis },
    },
    target: Target::Bytes,
};

const RATE: Description = Description {
    name: "rate",
    about: "Limit the bandwidth of each of the client's connections",
    examples: "kvctl chaos client rate worker-a 16KiB --direction responses",
    help_position: 5,
    parameter: Parameter::Rate(|bytes_per_second| Kind::Rate { bytes_per_second }),
    target: Target::Bytes,
};

const LOSE_REQUEST: Description = Description {
    name: "lose-request",
    about: "Lose a call before it reaches the node\n\n\
            The call stays unanswered until the client gives up. After seven seconds, it fails \
            with etcd's `request timed out`.",
    examples: "kvctl chaos client lose-request worker-a --method Txn --count 3",
    help_position: 6,
    parameter: Parameter::Reset(|reset| Kind::LoseRequest { reset }),
    target: Target::Writes,
};

const LOSE_RESPONSE: Description = Description {
    name: "lose-response",
    about: "Let a write commit, and lose its response\n\n\
            The client sees the same as with `lose-request`. A write that fails or changes \
            nothing is answered, and the fault waits for the next one.",
    examples: "\
  kvctl chaos client lose-response worker-a --key jobs/7
  kvctl chaos client lose-response worker-a --prefix jobs/ --skip 2 --reset",
    help_position: 7,
    parameter: Parameter::Reset(|reset| Kind::LoseResponse { reset }),
    target: Target::Writes,
};

const HOLD_WRITE: Description = Description {
    name: "hold-write",
    about: "Hold a write, and let it commit after the client has given up\n\n\
            The client sees the same as with `lose-request`. The fault fires when the write \
            arrives, and ends after its commit. `heal` commits it at once.",
    examples: "\
  kvctl chaos client hold-write worker-a --key jobs/7
  kvctl chaos client hold-write worker-a --late 1h     choose the moment with `heal`",
    help_position: 8,
    parameter: Parameter::Late(|late_millis| Kind::HoldWrite { late_millis }),
    target: Target::Writes,
};

const ERROR: Description = Description {
    name: "error",
    about: "Answer a call with a transient error; the call has no effect\n\n\
            Kubernetes' API server answers `too-many-requests` with 429, `unavailable` with \
            503, `timeout` with 504, and the others with 500.",
    examples: "kvctl chaos client error worker-a no-leader --count all --for 3s",
    help_position: 9,
    parameter: Parameter::Error(|error| Kind::Error { error }),
    target: Target::Calls,
};

const STALL_WATCH: Description = Description {
    name: "stall-watch",
    about: "Hold the events of a watch back until the fault ends",
    examples: "kvctl chaos client stall-watch worker-a --prefix jobs/ --for 5s",
    help_position: 12,
    parameter: Parameter::None(Kind::StallWatch),
    target: Target::AllEvents,
};

const COMPACT_WATCH: Description = Description {
    name: "compact-watch",
    about: "Let a watch fall behind a real compaction\n\n\
            The watch misses its next event. After one more write to any key, the history of \
            the whole store is compacted, and the watch ends with etcd's error. With \
            authentication, pass --user root, because only root may compact. `chaos test` \
            needs no password.",
    examples: "kvctl chaos client compact-watch worker-a --prefix jobs/ --yes",
    help_position: 13,
    parameter: Parameter::None(Kind::CompactWatch),
    target: Target::Events,
};

const EXPIRE_LEASES: Description = Description {
    name: "expire-leases",
    about: "Hold the client's renewals back until its leases have expired\n\n\
            This takes the rest of their time to live, because etcd never ends a lease early. \
            Other calls continue. If the client has no lease, the fault waits for one.",
    examples: "kvctl chaos client expire-leases worker-a",
    help_position: 14,
    parameter: Parameter::None(Kind::ExpireLeases),
    target: Target::Leases,
};

const HALF_OPEN: Description = Description {
    name: "half-open",
    about: "Silence the one connection that carries a watch; other connections work\n\n\
            The connection stops at its next event, without a reset, as when a firewall \
            forgets it. Only a client with keepalives of gRPC or TCP notices that.",
    examples: "kvctl chaos client half-open worker-a --prefix jobs/",
    help_position: 16,
    parameter: Parameter::None(Kind::HalfOpen),
    target: Target::Events,
};

const REVOKE_LEASES: Description = Description {
    name: "revoke-leases",
    about: "Revoke the client's leases at once, as an operator could\n\n\
            This stands for an expiry when a lease is too long to wait for. etcd itself never \
            ends a lease early. If the client has no lease, the fault waits for one.",
    examples: "kvctl chaos client revoke-leases worker-a --yes",
    help_position: 15,
    parameter: Parameter::None(Kind::RevokeLeases),
    target: Target::Leases,
};

const DELAY_WATCH: Description = Description {
    name: "delay-watch",
    about: "Delay the request that creates the next watch\n\n\
            A watch without a start revision misses what is written in the meantime. This \
            tests a program that reads first, and then watches.",
    examples: "kvctl chaos client delay-watch worker-a 2s --prefix jobs/",
    help_position: 10,
    parameter: Parameter::Delay {
        help: "Time until the node gets the request, such as 500ms",
        kind: |millis| Kind::DelayWatch { millis },
    },
    target: Target::WatchRequests,
};

const LAG_WATCH: Description = Description {
    name: "lag-watch",
    about: "Deliver the next event of a watch late\n\n\
            Later events of that watch wait behind it. With --count all, each event is late, \
            so a cache that the watch fills is always behind by that time.",
    examples: "kvctl chaos client lag-watch worker-a 1s --prefix jobs/ --count all --for 1m",
    help_position: 11,
    parameter: Parameter::Delay {
        help: "Time until the client gets the event, such as 500ms",
        kind: |millis| Kind::LagWatch { millis },
    },
    target: Target::Events,
};

const EXPIRE_TOKEN: Description = Description {
    name: "expire-token",
    about: "End the client's token, as a restart of etcd does\n\n\
            The client's connections are reset, and each call with that token fails until the \
            client logs in again. If the client has no token, the fault waits until it uses \
            one.\n\n\
            With Kubernetes, the client's kubeconfig and token file get a new token. The old one \
            expires 70 s later, or at the end of --for.",
    examples: "kvctl chaos client expire-token worker-a",
    help_position: 17,
    parameter: Parameter::None(Kind::ExpireToken),
    target: Target::Tokens,
};

const RESTART_SERVER: Description = Description {
    name: "restart-server",
    about: "Let the client see a restart of Kubernetes' API server\n\n\
            Its connections are closed, and new ones refused until the fault ends. A watch that \
            it then resumes fails with 410 Gone. Other clients are still served.",
    examples: "kvctl chaos client restart-server operator --for 3s",
    help_position: 18,
    parameter: Parameter::None(Kind::RestartServer),
    target: Target::ApiServer,
};

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::kind::TransientError;
    use super::*;

    #[test]
    fn each_description_makes_its_own_fault_and_has_its_name_in_json() {
        for description in ALL {
            let kind = match description.parameter {
                Parameter::None(kind) => kind,
                Parameter::Delay { kind, .. } | Parameter::Rate(kind) | Parameter::Late(kind) => {
                    kind(1)
                }
                Parameter::Reset(kind) => kind(true),
                Parameter::Error(kind) => kind(TransientError::Timeout),
            };
            assert_eq!(describe(kind), description);
            assert_eq!(serde_json::to_value(kind).unwrap()["kind"], description.name);
        }
        assert_eq!(BTreeSet::from_iter(ALL.map(|fault| fault.help_position)).len(), ALL.len());
    }
}
