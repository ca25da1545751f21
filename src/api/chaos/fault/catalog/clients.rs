//! Commands for faults of named clients. Each follows from the fault's [`Description`].

use std::sync::LazyLock;

use super::syntax::Body::{Clients, Group};
use super::syntax::{Argument, FaultCommand, ParsedFault, Values};
use crate::client::{
    self, ClientFaultKind, ClientFaultSpec, ClientInjection, Description, Filter, Parameter,
    check_client_name, validate,
};
use crate::{FaultSpec, NodeSelector};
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
    "Select a method such as `Put` or `Txn`, a verb of Kubernetes such as `patch`, or else \
     `write`, `read` or `any` [default: the calls that write keys; for `error`, all that can \
     get it]",
);
const KEY: Argument = Argument("[--key KEY]", "Select only what touches this key");
const PREFIX: Argument = Argument("[--prefix TEXT]", "Select only what touches such a key");
const DELETIONS: Argument = Argument("[--deletions]", "Select only the events that delete a key");
const SKIP: Argument = Argument("[--skip N=0]", "Let this many selected messages pass first");
const COUNT: Argument = Argument("[--count N=1]", "End after firing this many times, or `all`");
const RESET: Argument = Argument("[--reset]", "Reset the connection at once, instead of waiting");
const SIZE: Argument = Argument("SIZE", "Bytes per second");
const LATE: Argument =
    Argument("[--late TIME=1s]", "Time from the client's giving up until the commit");
const ERROR: Argument = Argument(
    "ERROR",
    "`no-leader`, `leader-changed`, `timeout`, `too-many-requests` or `unavailable`",
);

/// It is built once and never freed, so its parts can be static like those of the other commands.
pub static COMMAND: LazyLock<FaultCommand> = LazyLock::new(|| FaultCommand {
    name: "client",
    about: "Disturb the connections or single calls of your own program\n\n\
            The program must use the endpoints from `kvctl env --client NAME`. The first five \
            faults also apply to the native protocol. With Kubernetes, the faults also apply to \
            the client's requests to the API server, whose keys are RESOURCE/NAMESPACE/NAME.",
    examples: "\
  eval \"$(kvctl env --client worker-a)\"       then start the program
  kvctl chaos client cut worker-a --for 10s
  kvctl chaos client lose-response worker-a --key jobs/7
  kvctl chaos wait 2                          until fault 2 has fired",
    arguments: &[],
    body: Group(subcommands().leak()),
});

fn subcommands() -> Vec<FaultCommand> {
    let mut all = client::ALL;
    all.sort_by_key(|description| description.help_position);
    let command = |description: &'static Description| FaultCommand {
        name: description.name,
        about: description.about,
        examples: description.examples,
        arguments: arguments(description).leak(),
        body: Clients(Box::leak(Box::new(|values: &mut Values<'_>| fault(description, values)))),
    };
    all.into_iter().map(command).collect()
}

fn arguments(description: &Description) -> Vec<Argument> {
    let mut arguments = vec![CLIENT];
    for filter in description.target.filters() {
        arguments.extend_from_slice(match filter {
            Filter::Method => &[METHOD],
            Filter::Key => &[KEY, PREFIX],
            Filter::Deletions => &[DELETIONS],
            Filter::Skip => &[SKIP],
            Filter::Count => &[COUNT],
            Filter::Nodes => &[NODES],
            Filter::Direction => &[DIRECTION],
        });
    }
    match description.parameter {
        Parameter::None(_) => {}
        Parameter::Delay { help, .. } => arguments.insert(1, Argument("DELAY", help)),
        Parameter::Rate(_) => arguments.insert(1, SIZE),
        Parameter::Late(_) => arguments.insert(1, LATE),
        Parameter::Error(_) => arguments.insert(1, ERROR),
        // The help lists it after the options that select the calls, and before `--nodes`.
        Parameter::Reset(_) => arguments.insert(arguments.len() - 1, RESET),
    }
    arguments
}

fn kind(parameter: Parameter, values: &Values<'_>) -> Result<ClientFaultKind, Diagnostic> {
    Ok(match parameter {
        Parameter::None(kind) => kind,
        Parameter::Delay { kind, .. } => kind(values.millis("DELAY")?),
        Parameter::Rate(kind) => kind(values.get("SIZE", parse_rate)? as u64),
        Parameter::Reset(kind) => kind(values.has("--reset")),
        Parameter::Late(kind) => {
            let millis = values.get("--late", parse_duration)?.as_millis();
            kind(millis.try_into().unwrap_or(u64::MAX))
        }
        Parameter::Error(kind) => kind(values.get("ERROR", str::parse)?),
    })
}

fn fault(description: &Description, values: &mut Values<'_>) -> Result<ParsedFault, Diagnostic> {
    let kind = kind(description.parameter, values)?;
    let client = values.texts["CLIENT"];
    let mut spec = ClientFaultSpec::new(client.parse(check_client_name)?, kind);
    spec.only_deletions = values.has("--deletions");
    values.selectors.clients.push((spec.client.clone(), client.span()));
    for (name, word) in values.texts.clone() {
        match name {
            "--nodes" => spec.nodes = values.nodes(name)?,
            "--direction" => spec.direction = word.parse(str::parse)?,
            "--method" => spec.method = Some(word.parse(str::parse)?),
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
    let follower_is_client = values.selectors.follower_is_client;
    let regions = values.selectors.regions.clone();
    let client_name = |word: &str| match word.parse() {
        _ if word.parse().is_ok_and(|region| regions.contains(&region)) => None,
        Ok(NodeSelector::Follower) if !follower_is_client => None,
        _ => check_client_name(word).ok(),
    };
    if words().all(|word| client_name(word).is_none()) {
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
        match client_name(word.text) {
            Some(name) if clients.iter().any(|(other, _)| *other == name) => {
                return Err(word.error(format!("{name} is listed twice")));
            }
            Some(name) => {
                values.selectors.clients.push((name.clone(), word.span()));
                clients.push((name, group));
            }
            None => groups[group].push(values.selectors.selector(word)?),
        }
    }
    let cut = |(name, group): (String, usize)| {
        let mut spec = ClientFaultSpec::new(name, ClientFaultKind::Cut);
        spec.except = groups[group].clone();
        spec
    };
    let clients = clients.into_iter().map(cut).collect();
    groups.retain(|nodes| !nodes.is_empty());
    Ok(ParsedFault::Clients(ClientInjection { clients, partition: groups, ..Default::default() }))
}
