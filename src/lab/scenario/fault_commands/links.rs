//! Commands for faults of links.

use super::syntax::Body::{Clients, Fault};
use super::syntax::{Argument, FaultCommand};
use kvraft_chaos::FaultSpec;
use kvraft_chaos::link::{Policy, check_possible};
use kvraft_text::units::{parse_duration, parse_fraction, parse_positive_duration, parse_rate};

const LINKS: Argument = Argument(
    "[--links LINKS]",
    "Affected links: `2-3` for both directions, `1:2` for 1 to 2 only; separated by commas \
     [default: all]",
);

pub const COMMANDS: &[FaultCommand] = &[
    FaultCommand {
        name: "partition",
        about: "Split the cluster into groups that cannot reach each other\n\n\
                Nodes that are in no group form an additional one. A single group is thus cut \
                off from the rest.",
        examples: "\
  kvctl chaos partition '1,2|3,4,5'
  kvctl chaos partition 1,2 3,4,5             the same; `|` is also the shell's pipe
  kvctl chaos partition leader --for 30s      the leader against the rest
  kvctl chaos partition '1,2,app|3,4,5'       the named client `app` reaches only 1 and 2
  kvctl chaos partition minority --flap 2s/1s
  kvctl chaos partition 1 2 3,4,5 -o json | jq .fault.id

JSON fields: schema_version, fault (id, wish, links, policy, nodes, flap, since_millis,
until_millis, by, at_begin), warning, unheard (running nodes that did not answer: they get the
fault when they do)",
        arguments: &[Argument("GROUPS...", "Groups of nodes, separated by `|`, `/` or a space")],
        body: Clients(super::clients::partition),
    },
    FaultCommand {
        name: "isolate",
        about: "Cut nodes off from all other nodes, including each other",
        examples: "\
  kvctl chaos isolate leader
  kvctl chaos isolate 2,3 --for 10s",
        arguments: &[Argument("NODES...", "Nodes to isolate")],
        body: Fault(|it| Ok(FaultSpec::Isolate { nodes: it.nodes("NODES")? })),
    },
    FaultCommand {
        name: "one-way",
        about: "Cut links in one direction: messages from FROM do not reach TO, but the way \
                back is open",
        examples: "\
  kvctl chaos one-way leader followers        the leader can receive but not send
  kvctl chaos one-way 3 1,2 --for 10s",
        arguments: &[
            Argument("FROM", "Nodes whose messages are lost"),
            Argument("TO", "Nodes that do not receive these messages"),
        ],
        body: Fault(|it| Ok(FaultSpec::OneWay { from: it.nodes("FROM")?, to: it.nodes("TO")? })),
    },
    FaultCommand {
        name: "rings",
        about: "Cut links so that every node sees a majority, and no two nodes the same one",
        examples: "kvctl chaos rings --for 20s",
        arguments: &[],
        body: Fault(|_| Ok(FaultSpec::Rings)),
    },
    FaultCommand {
        name: "bridge",
        about: "Split the cluster into two halves that are connected through one node only",
        examples: "\
  kvctl chaos bridge 3
  kvctl chaos bridge leader --for 20s",
        arguments: &[Argument("NODE", "Node that reaches both halves")],
        body: Fault(|it| Ok(FaultSpec::Bridge { node: it.node("NODE")? })),
    },
    FaultCommand {
        name: "cut",
        about: "Cut individual links",
        examples: "\
  kvctl chaos cut 1-2                         both ways: the half-dead leader, if 1 leads
  kvctl chaos cut 1:2,3-4 --for 10s",
        arguments: &[Argument(
            "LINKS",
            "Links to cut: `2-3` for both directions, `1:2` for 1 to 2 only; separated by \
                 commas",
        )],
        body: Fault(|it| it.on_links(Policy::cut())),
    },
    FaultCommand {
        name: "stall",
        about: "Hold all messages back while connections stay open; they arrive when the fault \
                ends",
        examples: "kvctl chaos stall --links leader:followers --for 2s",
        arguments: &[LINKS],
        body: Fault(|it| it.on_links(Policy { stall: true, ..Default::default() })),
    },
    FaultCommand {
        name: "delay",
        about: "Delay messages",
        examples: "\
  kvctl chaos delay 100ms
  kvctl chaos delay 40ms --jitter 10ms --distribution long-tail --links leader-followers",
        arguments: &[
            Argument("TIME", "Delay of each message, in one direction"),
            Argument(
                "[--jitter TIME=0s]",
                "Variation of the delay. Messages keep their order, so on a busy link each also \
                 waits for slower ones before it",
            ),
            Argument(
                "[--distribution SHAPE=uniform]",
                "Shape of the variation: `uniform` within delay ± jitter; `normal`; or \
                 `long-tail`, which is never below the delay and sometimes far above it",
            ),
            LINKS,
        ],
        body: Fault(|it| {
            let delay = it.get("TIME", parse_duration)?;
            let jitter = it.get("--jitter", parse_duration)?;
            let distribution = it.get("--distribution", str::parse)?;
            let policy = Policy { delay, jitter, distribution, ..Default::default() };
            check_possible(&policy).map_err(|why| it.texts["--jitter"].error(why.to_string()))?;
            it.on_links(policy)
        }),
    },
    FaultCommand {
        name: "loss",
        about: "Drop a share of all messages",
        examples: "\
  kvctl chaos loss 5%
  kvctl chaos loss 20% --burst 10 --links 2-3    the same share, ten in a row on average",
        arguments: &[
            Argument("SHARE", "Share of messages to drop: `5%` or `0.05`; `1` is 100%"),
            Argument(
                "[--burst MESSAGES=1]",
                "Average number of messages lost in a row; with 1, each loss is independent",
            ),
            LINKS,
        ],
        body: Fault(|it| {
            let loss = it.get("SHARE", parse_fraction)?;
            let loss_burst = it.number("--burst")?;
            let policy = Policy { loss, loss_burst, ..Default::default() };
            check_possible(&policy).map_err(|why| it.texts["--burst"].error(why.to_string()))?;
            it.on_links(policy)
        }),
    },
    FaultCommand {
        name: "dup",
        about: "Deliver a share of all messages twice",
        examples: "kvctl chaos dup 10%",
        arguments: &[
            Argument("SHARE", "Share of messages to duplicate: `5%` or `0.05`; `1` is 100%"),
            LINKS,
        ],
        body: Fault(|it| {
            it.on_links(Policy {
                duplicate: it.get("SHARE", parse_fraction)?,
                ..Default::default()
            })
        }),
    },
    FaultCommand {
        name: "reorder",
        about: "Hold a share of all messages back, so that later ones overtake them",
        examples: "kvctl chaos reorder 10% --hold 20ms",
        arguments: &[
            Argument("SHARE", "Share of messages to hold back: `5%` or `0.05`; `1` is 100%"),
            Argument("[--hold TIME=10ms]", "Time for which a message is held back"),
            LINKS,
        ],
        body: Fault(|it| {
            let reorder = it.get("SHARE", parse_fraction)?;
            let reorder_hold = it.get("--hold", parse_positive_duration)?;
            it.on_links(Policy { reorder, reorder_hold, ..Default::default() })
        }),
    },
    FaultCommand {
        name: "rate",
        about: "Limit the bandwidth of links",
        examples: "kvctl chaos rate 64KiB --links leader:2",
        arguments: &[Argument("SIZE", "Bytes per second on each link: `64KiB`, `1MB`"), LINKS],
        body: Fault(|it| {
            let rate = Some(it.get("SIZE", parse_rate)? as u64);
            it.on_links(Policy { rate, ..Default::default() })
        }),
    },
];
