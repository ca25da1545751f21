//! Commands for faults of named clients.

use super::syntax::Body::{Clients, Group};
use super::syntax::{Argument, FaultCommand, ParsedFault, Values};
use crate::FaultSpec;
use crate::client::ClientFaultKind::{self, *};
use crate::client::{ClientFaultSpec, ClientInjection, check_client_name, method, validate};
use kvraft_text::diagnostic::Diagnostic;
use kvraft_text::spanned::SpannedText;
use kvraft_text::units::{parse_count, parse_duration, parse_rate};

const CLIENT: Argument = Argument("CLIENT", "Name from `kvctl env --client NAME`");
const NODES: Argument =
    Argument("[--nodes NODES]", "Affect only the connections to these nodes [default: all]");
const DIRECTION: Argument =
    Argument("[--direction WAY=both]", "Affected direction: `requests`, `responses` or `both`");
const METHOD: Argument = Argument(
    "[--method NAME]",
    "Select a method such as `Put`, `Txn` or `LeaseKeepAlive`, or else `write`, `read` or `any` \
     [default: the calls that write keys; for `error`, all that can get it]",
);
const KEY: Argument = Argument("[--key KEY]", "Select only what touches this key");
const PREFIX: Argument = Argument("[--prefix TEXT]", "Select only what touches such a key");
const DELETIONS: Argument = Argument("[--deletions]", "Select only the events that delete a key");
const SKIP: Argument = Argument("[--skip N=0]", "Let this many selected messages pass first");
const COUNT: Argument = Argument("[--count N=1]", "End after firing this many times, or `all`");
const RESET: Argument = Argument("[--reset]", "Reset the connection at once, instead of waiting");

pub const COMMAND: FaultCommand = FaultCommand {
    name: "client",
    about: "Disturb the connections or single calls of your own program\n\n\
            The program must use the endpoints from `kvctl env --client NAME`. The first five \
            faults also apply to the native protocol.",
    examples: "\
  eval \"$(kvctl env --client worker-a)\"       then start the program
  kvctl chaos client cut worker-a --for 10s
  kvctl chaos client lose-response worker-a --key jobs/7
  kvctl chaos wait 2                          until fault 2 has fired

JSON fields: schema_version, id, client_faults (as in `kvctl chaos status`); for a partition with
clients also fault, warning, unheard",
    arguments: &[],
    body: Group(FAULTS),
};

const FAULTS: &[FaultCommand] = &[
    FaultCommand {
        name: "cut",
        about: "Silence the client's connections; their bytes arrive when the fault ends",
        examples: "\
  kvctl chaos client cut worker-a --for 10s
  kvctl chaos client cut worker-a --nodes leader --direction responses",
        arguments: &[CLIENT, NODES, DIRECTION],
        body: Clients(|it| fault(Cut, it)),
    },
    FaultCommand {
        name: "reset",
        about: "Reset the client's open connections, and each new one",
        examples: "kvctl chaos client reset worker-a --for 100ms",
        arguments: &[CLIENT, NODES],
        body: Clients(|it| fault(Reset, it)),
    },
    FaultCommand {
        name: "refuse",
        about: "Reset the client's open connections, and refuse new ones\n\n\
                The fault counts as fired when the ports close.",
        examples: "kvctl chaos client refuse worker-a --nodes 1,2 --for 5s",
        arguments: &[CLIENT, NODES],
        body: Clients(|it| fault(Refuse, it)),
    },
    FaultCommand {
        name: "delay",
        about: "Delay the bytes of the client's connections",
        examples: "kvctl chaos client delay worker-a 200ms",
        arguments: &[CLIENT, Argument("DELAY", "Delay in each direction"), NODES, DIRECTION],
        body: Clients(|it| fault(Delay { millis: it.millis("DELAY")? }, it)),
    },
    FaultCommand {
        name: "rate",
        about: "Limit the bandwidth of each of the client's connections",
        examples: "kvctl chaos client rate worker-a 16KiB --direction responses",
        arguments: &[CLIENT, Argument("SIZE", "Bytes per second"), NODES, DIRECTION],
        body: Clients(|it| {
            fault(Rate { bytes_per_second: it.get("SIZE", parse_rate)? as u64 }, it)
        }),
    },
    FaultCommand {
        name: "lose-request",
        about: "Lose a call before it reaches the node\n\n\
                The call stays unanswered until the client gives up. After seven seconds, it fails \
                with etcd's `request timed out`.",
        examples: "kvctl chaos client lose-request worker-a --method Txn --count 3",
        arguments: &[CLIENT, METHOD, KEY, PREFIX, SKIP, COUNT, RESET, NODES],
        body: Clients(|it| fault(LoseRequest { reset: it.has("--reset") }, it)),
    },
    FaultCommand {
        name: "lose-response",
        about: "Let a write commit, and lose its response\n\n\
                The client sees the same as with `lose-request`. A write that fails or changes \
                nothing is answered, and the fault waits for the next one.",
        examples: "\
  kvctl chaos client lose-response worker-a --key jobs/7
  kvctl chaos client lose-response worker-a --prefix jobs/ --skip 2 --reset",
        arguments: &[CLIENT, METHOD, KEY, PREFIX, SKIP, COUNT, RESET, NODES],
        body: Clients(|it| fault(LoseResponse { reset: it.has("--reset") }, it)),
    },
    FaultCommand {
        name: "hold-write",
        about: "Hold a write, and let it commit after the client has given up\n\n\
                The client sees the same as with `lose-request`. The fault fires when the write \
                arrives, and ends after its commit. `heal` commits it at once.",
        examples: "\
  kvctl chaos client hold-write worker-a --key jobs/7
  kvctl chaos client hold-write worker-a --late 1h     choose the moment with `heal`",
        arguments: &[
            CLIENT,
            Argument("[--late TIME=1s]", "Time from the client's giving up until the commit"),
            METHOD,
            KEY,
            PREFIX,
            SKIP,
            COUNT,
            NODES,
        ],
        body: Clients(|it| {
            let late = it.get("--late", parse_duration)?.as_millis();
            fault(HoldWrite { late_millis: late.try_into().unwrap_or(u64::MAX) }, it)
        }),
    },
    FaultCommand {
        name: "error",
        about: "Answer a call with one of etcd's transient errors; the call has no effect",
        examples: "kvctl chaos client error worker-a no-leader --count all --for 3s",
        arguments: &[
            CLIENT,
            Argument("ERROR", "`no-leader`, `leader-changed`, `timeout` or `too-many-requests`"),
            METHOD,
            KEY,
            PREFIX,
            SKIP,
            COUNT,
            NODES,
        ],
        body: Clients(|it| fault(Error { error: it.get("ERROR", str::parse)? }, it)),
    },
    FaultCommand {
        name: "delay-watch",
        about: "Delay the request that creates the next watch\n\n\
                A watch without a start revision misses what is written in the meantime. This \
                tests a program that reads first, and then watches.",
        examples: "kvctl chaos client delay-watch worker-a 2s --prefix jobs/",
        arguments: &[
            CLIENT,
            Argument("DELAY", "Time until the node gets the request, such as 500ms"),
            KEY,
            PREFIX,
            SKIP,
            COUNT,
            NODES,
        ],
        body: Clients(|it| fault(DelayWatch { millis: it.millis("DELAY")? }, it)),
    },
    FaultCommand {
        name: "lag-watch",
        about: "Deliver the next event of a watch late\n\n\
                Later events of that watch wait behind it. With --count all, each event is late, \
                so a cache that the watch fills is always behind by that time.",
        examples: "kvctl chaos client lag-watch worker-a 1s --prefix jobs/ --count all --for 1m",
        arguments: &[
            CLIENT,
            Argument("DELAY", "Time until the client gets the event, such as 500ms"),
            KEY,
            PREFIX,
            DELETIONS,
            SKIP,
            COUNT,
            NODES,
        ],
        body: Clients(|it| fault(LagWatch { millis: it.millis("DELAY")? }, it)),
    },
    FaultCommand {
        name: "stall-watch",
        about: "Hold the events of a watch back until the fault ends",
        examples: "kvctl chaos client stall-watch worker-a --prefix jobs/ --for 5s",
        arguments: &[CLIENT, KEY, PREFIX, DELETIONS, SKIP, NODES],
        body: Clients(|it| fault(StallWatch, it)),
    },
    FaultCommand {
        name: "compact-watch",
        about: "Let a watch fall behind a real compaction\n\n\
                The watch misses its next event. After one more write to any key, the history of \
                the whole store is compacted, and the watch ends with etcd's error. With \
                authentication, pass --user root, because only root may compact.",
        examples: "kvctl chaos client compact-watch worker-a --prefix jobs/",
        arguments: &[CLIENT, KEY, PREFIX, DELETIONS, SKIP, COUNT, NODES],
        body: Clients(|it| fault(CompactWatch, it)),
    },
    FaultCommand {
        name: "expire-leases",
        about: "Hold the client's renewals back until its leases have expired\n\n\
                This takes the rest of their time to live, because etcd never ends a lease early. \
                Other calls continue. If the client has no lease, the fault waits for one.",
        examples: "kvctl chaos client expire-leases worker-a",
        arguments: &[CLIENT],
        body: Clients(|it| fault(ExpireLeases, it)),
    },
    FaultCommand {
        name: "revoke-leases",
        about: "Revoke the client's leases at once, as an operator could\n\n\
                This stands for an expiry when a lease is too long to wait for. etcd itself never \
                ends a lease early. If the client has no lease, the fault waits for one.",
        examples: "kvctl chaos client revoke-leases worker-a",
        arguments: &[CLIENT],
        body: Clients(|it| fault(RevokeLeases, it)),
    },
    FaultCommand {
        name: "half-open",
        about: "Silence the one connection that carries a watch; other connections work\n\n\
                The connection stops at its next event, without a reset, as when a firewall \
                forgets it. Only a client with keepalives of gRPC or TCP notices that.",
        examples: "kvctl chaos client half-open worker-a --prefix jobs/",
        arguments: &[CLIENT, KEY, PREFIX, DELETIONS, SKIP, COUNT, NODES],
        body: Clients(|it| fault(HalfOpen, it)),
    },
];

fn fault(kind: ClientFaultKind, values: &mut Values<'_>) -> Result<ParsedFault, Diagnostic> {
    let client = values.texts["CLIENT"];
    let mut spec = ClientFaultSpec::new(client.parse(check_client_name)?, kind);
    spec.only_deletions = values.has("--deletions");
    values.selectors.clients.push((spec.client.clone(), client.span()));
    for (name, word) in values.texts.clone() {
        match name {
            "--nodes" => spec.nodes = values.nodes(name)?,
            "--direction" => spec.direction = word.parse(str::parse)?,
            "--method" => spec.method = Some(word.parse(method::parse)?.to_owned()),
            "--key" => spec.key = Some(word.text.to_owned()),
            "--prefix" => spec.prefix = Some(word.text.to_owned()),
            "--skip" => spec.skip = values.number(name)?,
            "--count" if word.text == "all" => spec.count = None,
            "--count" => spec.count = Some(word.parse(parse_count)?),
            _ => {}
        }
        // Checking after each option lets the error point at the one that conflicts.
        if matches!(name, "--method" | "--key" | "--prefix" | "--late" | "DELAY" | "SIZE") {
            validate(&mut spec).map_err(|why| word.error(why))?;
        }
    }
    Ok(ParsedFault::Clients(ClientInjection { clients: vec![spec], ..Default::default() }))
}

/// Parses a partition. A client in it is cut off from all nodes outside of its group.
pub fn partition(values: &mut Values<'_>) -> Result<ParsedFault, Diagnostic> {
    let all = values.texts["GROUPS"];
    let text = all.text.strip_suffix("the rest").unwrap_or(all.text);
    let words = || text.split([',', '|', '/', ' ']).filter(|word| !word.is_empty());
    if words().all(|word| check_client_name(word).is_err()) {
        return Ok(ParsedFault::Nodes(FaultSpec::Partition { groups: values.groups("GROUPS")? }));
    }
    let mut groups = Vec::<Vec<_>>::new();
    let mut clients = Vec::new();
    let mut end = 0;
    for word in words() {
        let start = word.as_ptr().addr() - text.as_ptr().addr();
        let word = SpannedText { text: word, at: all.at + start };
        match (text[end..start].trim(), groups.is_empty()) {
            ("", _) | ("|" | "/", false) => groups.push(Vec::new()),
            (",", false) => {}
            _ => return Err(word.error("a node or a client is missing before this")),
        }
        end = start + word.text.len();
        let group = groups.len() - 1;
        match check_client_name(word.text) {
            Ok(name) if clients.iter().any(|(other, _)| *other == name) => {
                return Err(word.error(format!("{name} is listed twice")));
            }
            Ok(name) => {
                values.selectors.clients.push((name.clone(), word.span()));
                clients.push((name, group));
            }
            Err(_) => groups[group].push(values.selectors.selector(word)?),
        }
    }
    let cut = |(name, group): (String, usize)| {
        let mut spec = ClientFaultSpec::new(name, Cut);
        spec.except = groups[group].clone();
        spec
    };
    let clients = clients.into_iter().map(cut).collect();
    groups.retain(|nodes| !nodes.is_empty());
    Ok(ParsedFault::Clients(ClientInjection { clients, partition: groups, ..Default::default() }))
}
