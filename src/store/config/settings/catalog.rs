//! Every setting, in the order of the file.

use super::{Change, Setting};

impl Setting {
    const fn new(key: &'static str, meaning: &'static str) -> Setting {
        Setting { key, meaning, change: Change::RestartNodes, example: None }
    }

    const fn changed_by(self, change: Change) -> Setting {
        Setting { change, ..self }
    }

    const fn optional(self, example: &'static str) -> Setting {
        Setting { example: Some(example), ..self }
    }
}

pub static SETTINGS: &[Setting] = &[
    Setting::new("name", "Name of the cluster, which is also that of its directory.")
        .changed_by(Change::Never),
    Setting::new(
        "id",
        "Random identity of the cluster. Every segment of every node's log contains it.",
    )
    .changed_by(Change::Never),
    Setting::new("nodes", "Initial number of nodes. The log holds the current membership.")
        .changed_by(Change::Never),
    Setting::new(
        "consensus",
        "Consensus algorithm: `raft`, or `bft`, which tolerates nodes that lie.",
    )
    .changed_by(Change::Never),
    Setting::new(
        "transport",
        "`unix`: sockets in the cluster's directory. `tcp`: ports on 127.0.0.1.",
    )
    .changed_by(Change::Never),
    Setting::new(
        "durability",
        "`fsync` acknowledges a write once it is on a majority of disks. With \
         `fsync-drop-unsynced`, killing a node also loses what was not synced, as a power cut \
         would. `none` never syncs, and is for comparison only.",
    ),
    Setting::new(
        "protected",
        "If true, a command that would break the quorum or remove the cluster needs --yes. Set it \
         if other people use the cluster.",
    )
    .changed_by(Change::AtOnce),
    Setting::new(
        "record",
        "If true, each node records the latest inputs of its core, for `kvctl replay`.",
    ),
    Setting::new(
        "log_format",
        "Format of the logs: `text`, or `json` with one object per line. The supervisor's own log \
         changes at its next start.",
    ),
    Setting::new(
        "timeouts",
        "`adaptive`: election timeouts grow while links or disks are slow, and a slow leader hands \
         over. `fixed` turns both off.",
    ),
    Setting::new("lowered_limits", "Lower limits of each node, with which tests reach them.")
        .optional("\"calls=256\""),
    Setting::new("regions", "Regions with their initial numbers of nodes, from `--regions`.")
        .optional("\"eu=2,us=2,ap=1\"")
        .changed_by(Change::Never),
    Setting::new("round_trips", "Round trips between regions that differ from the typical ones.")
        .optional("\"ap-us=120ms,eu-us=70ms\"")
        .changed_by(Change::AtOnce),
    Setting::new("timings.slow", "Slow motion: multiplies the other timings, by 1 to 50."),
    Setting::new(
        "timings.election_timeout_min_millis",
        "Shortest time without a leader after which a node starts an election.",
    ),
    Setting::new(
        "timings.election_timeout_max_millis",
        "Longest such time. Each node draws a random time in between.",
    ),
    Setting::new("timings.heartbeat_millis", "Interval between the leader's heartbeats."),
    Setting::new(
        "timings.lease_clock_error_millis",
        "Enables lease reads, which save a round of messages. Set it to the most that two nodes' \
         clocks drift apart during one election timeout; if they drift further, reads may be \
         stale. A lease lasts for the minimum timeout minus this value, and a starting node \
         waits one timeout before it votes.",
    )
    .optional("10")
    .changed_by(Change::DownAndUp),
    Setting::new("storage.segment_bytes", "Size of one file of the log; at least 4 MiB."),
    Setting::new(
        "storage.snapshot_log_bytes",
        "Approximate size of the log between two snapshots. With Raft, a larger state raises it.",
    ),
    Setting::new(
        "storage.keep_entries",
        "Number of entries that are kept from before a snapshot, for followers that are behind.",
    ),
    Setting::new("storage.keep_bytes", "Limit of those entries' size. A large snapshot raises it."),
    Setting::new(
        "storage.history",
        "Old revisions to keep for reads and watches: a number, a time such as 5m, both \
         (10000+5m keeps whichever is more), or all. With a number, they take at most 256 MiB \
         and an eighth of the quota.",
    ),
    Setting::new(
        "storage.quota",
        "Writes are refused once this much is stored, including history and overhead: a size, or \
         off.",
    ),
    Setting::new(
        "clients.max_connections",
        "Limit of connections to etcd's API per node. By default, the limit on open files \
         determines it, up to 32768.",
    )
    .optional("10000"),
    Setting::new(
        "clients.threads",
        "Number of threads with which each node serves etcd's API. By default, it follows the \
         node's cores.",
    )
    .optional("4"),
    Setting::new(
        "clients.gateway_errors",
        "Version of etcd whose errors the JSON gateway sends: `3.5`, or `3.6`, which has dropped \
         fields that older clients read.",
    ),
    Setting::new(
        "clients.watch_progress_millis",
        "Interval between progress notifications on idle watches that request them. Kubernetes \
         needs 5000.",
    ),
    Setting::new(
        "clients.allowed_origins",
        "Web pages that may read and change the store, such as `http://localhost:3000`.",
    ),
    Setting::new(
        "clients.allowed_hosts",
        "Host names that HTTP requests may use, besides localhost and IP addresses.",
    ),
    Setting::new(
        "clients.allowed_local_users",
        "Users of this machine who may read and change the store like its owner, such as the user \
         of a container: names, numbers, or * for everyone.",
    ),
    Setting::new(
        "clients.metrics_token_file",
        "File with a token that requests for /metrics must send.",
    )
    .optional("\"/path/to/token\""),
    Setting::new(
        "clients.tokens.ttl_seconds",
        "Life of a simple token after its last use, or of a JWT after the login.",
    ),
    Setting::new(
        "clients.tokens.jwt_key",
        "Private key (RSA, P-256 or Ed25519) with which nodes issue JWTs instead of simple \
         tokens.",
    )
    .optional("\"/path/to/key.pem\""),
    Setting::new(
        "clients.audit.level",
        "What the audit log records: off, admin (administration, logins and refusals), writes \
         (those too), or all.",
    ),
    Setting::new("clients.audit.files", "Number of files in each of a node's two audit logs."),
    Setting::new("clients.audit.file_bytes", "Size of each such file."),
    Setting::new(
        "clients.limits.default.requests_per_second",
        "Limit of requests for each user but root, on each node.",
    )
    .optional("1000"),
    Setting::new(
        "clients.limits.default.bytes_per_second",
        "Limit of such a user's requests, responses and watch events together.",
    )
    .optional("10000000"),
    Setting::new("clients.limits.default.watches", "Limit of such a user's open watches.")
        .optional("1000"),
    Setting::new(
        "requests.max_txn_ops",
        "Limit of the operations in each branch of a transaction, like etcd's --max-txn-ops.",
    ),
    Setting::new(
        "requests.max_request_bytes",
        "Limit of a write's size, like etcd's --max-request-bytes; at most 10 MiB.",
    ),
    Setting::new(
        "tls.mode",
        "`off` or `require`; `allow` and `prefer` also accept plain text. `kvctl cluster tls` \
         changes it.",
    )
    .changed_by(Change::SwitchTls),
    Setting::new(
        "tls.client_certificates",
        "If false, any client may use the store over TLS, even without a certificate.",
    ),
    Setting::new(
        "supervisor.backoff_min_millis",
        "Delay before the second restart of a node that crashes. The first is immediate, and \
         each further delay is twice as long.",
    )
    .changed_by(Change::AtOnce),
    Setting::new("supervisor.backoff_max_millis", "Longest such delay.").changed_by(Change::AtOnce),
    Setting::new(
        "supervisor.crash_loop_deaths",
        "Number of crashes after which a node stays down until you start it.",
    )
    .changed_by(Change::AtOnce),
    Setting::new("supervisor.crash_loop_within_millis", "Time within which those crashes count.")
        .changed_by(Change::AtOnce),
    Setting::new(
        "supervisor.unresponsive_after_millis",
        "Time without a response after which a running node is reported, but not killed.",
    )
    .changed_by(Change::AtOnce),
    Setting::new(
        "supervisor.stop_grace_millis",
        "Time between SIGTERM and SIGKILL when a node is stopped.",
    )
    .changed_by(Change::AtOnce),
];
