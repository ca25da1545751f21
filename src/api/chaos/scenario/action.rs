//! Parser for the action of a step: a fault in the syntax of `kvctl chaos`, or an operator's
//! request in that of `kvctl`.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Component, Path};

use super::admin_action::AdminAction;
use super::command_line::{CommandLine, SelectorParser};
use super::diagnostic::Diagnostic;
use super::program::ServiceFault;
use super::spanned::SpannedText;
use crate::catalog::{self, Body, Build, FaultCommand, LastingChange, ParsedFault, Values};
use crate::client::ClientInjection;
use crate::{FaultKind, FaultSpec, NodeSelector};
use kvraft_config::Region;

/// Action of a step.
#[derive(Clone, Debug, PartialEq)]
pub enum StepAction {
    /// The step only marks a moment from which something is expected.
    Nothing,
    /// Injects a fault into nodes or their links.
    Fault(FaultSpec),
    /// Injects a fault into named clients.
    ClientFault(ClientInjection),
    /// Injects a fault into a service of the program under test.
    ServiceFault(ServiceFault),
    Heal(Healed),
    Admin(AdminStep),
    /// Request for which a seed has already chosen the nodes.
    Resolved(AdminAction),
}

/// Faults that a step ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Healed {
    All,
    /// The faults of the steps with this name.
    Named(String),
    /// All faults except that of the previous step.
    Earlier,
}

impl StepAction {
    pub(crate) fn is_fault(&self) -> bool {
        matches!(self, Self::Fault(_) | Self::ClientFault(_) | Self::ServiceFault(_))
    }
}

/// Operator's request.
#[derive(Clone, Debug, PartialEq)]
pub enum AdminStep {
    /// Kills nodes (SIGKILL). The supervisor starts them again.
    Kill {
        nodes: Vec<NodeSelector>,
    },
    /// Stops nodes gracefully, and starts them again: one after the other, and the leader last.
    Restart {
        nodes: Vec<NodeSelector>,
    },
    /// Stops nodes gracefully. They stay down until they are started.
    Stop {
        nodes: Vec<NodeSelector>,
    },
    Start {
        nodes: Vec<NodeSelector>,
    },
    /// Transfers leadership to this node, or to the most advanced one.
    Transfer {
        to: Option<NodeSelector>,
    },
    /// Adds a node. It becomes a voter once it has caught up, unless it is to stay a learner.
    Add {
        learner: bool,
        region: Option<Region>,
    },
    /// Removes a node, and then adds a voter in its region.
    Replace {
        node: NodeSelector,
    },
    Promote {
        node: NodeSelector,
    },
    Remove {
        node: NodeSelector,
    },
    /// Takes a snapshot on every node.
    Snapshot,
    /// Discards the history before the leader's last revision.
    Compact,
    /// Defragments these nodes at the same time.
    Defragment {
        nodes: Vec<NodeSelector>,
    },
    /// Changes settings, each written as `KEY=VALUE`.
    Configure {
        settings: Vec<String>,
    },
    /// Restarts the running nodes one after the other, which gives them the pending settings.
    RestartCluster,
    /// Saves a backup, by default in the cluster's directory.
    Backup {
        file: Option<String>,
    },
    /// Runs a shell command.
    Run {
        command: String,
    },
}

impl AdminStep {
    /// Returns true if the next step waits until this one has finished.
    pub(crate) fn is_awaited(&self) -> bool {
        use AdminStep::{Backup, Configure, Replace, RestartCluster, Run};
        matches!(
            self,
            Replace { .. } | Configure { .. } | RestartCluster | Backup { .. } | Run { .. }
        )
    }
}

/// Formats the request as a step has it.
impl fmt::Display for AdminStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |nodes: &[NodeSelector]| {
            Vec::from_iter(nodes.iter().map(ToString::to_string)).join(",")
        };
        let (command, objects) = match self {
            AdminStep::Kill { nodes } => ("node kill", list(nodes)),
            AdminStep::Restart { nodes } => ("node restart", list(nodes)),
            AdminStep::Stop { nodes } => ("node stop", list(nodes)),
            AdminStep::Start { nodes } => ("node start", list(nodes)),
            AdminStep::Transfer { to } => ("leader transfer", list(to.as_slice())),
            AdminStep::Add { learner, region } => (
                if *learner { "member add --learner" } else { "member add" },
                region.map(|region| format!("--region {region}")).unwrap_or_default(),
            ),
            AdminStep::Replace { node } => ("member replace", node.to_string()),
            AdminStep::Promote { node } => ("member promote", node.to_string()),
            AdminStep::Remove { node } => ("member remove", node.to_string()),
            AdminStep::Snapshot => ("snapshot now", String::new()),
            AdminStep::Compact => ("compact", String::new()),
            AdminStep::Defragment { nodes } => ("defrag", list(nodes)),
            AdminStep::Configure { settings } => ("config set", settings.join(" ")),
            AdminStep::RestartCluster => ("cluster restart", String::new()),
            AdminStep::Backup { file } => ("snapshot save", file.clone().unwrap_or_default()),
            AdminStep::Run { command } => ("run", command.clone()),
        };
        f.write_str(format!("{command} {objects}").trim_end())
    }
}

impl StepAction {
    pub fn lasting_change(&self) -> Option<LastingChange> {
        match self {
            StepAction::Fault(spec) => spec.lasting_change(),
            StepAction::ClientFault(injection) => injection.lasting_change(),
            StepAction::Admin(AdminStep::Compact) => Some(LastingChange::LostHistory),
            StepAction::Admin(
                AdminStep::Add { .. }
                | AdminStep::Replace { .. }
                | AdminStep::Promote { .. }
                | AdminStep::Remove { .. },
            ) => Some(LastingChange::Members),
            StepAction::Admin(AdminStep::Configure { .. }) => Some(LastingChange::Settings),
            _ => None,
        }
    }

    /// Returns the kinds of the faults of nodes and links that the action injects.
    pub fn fault_kinds(&self) -> Vec<FaultKind> {
        match self {
            StepAction::Fault(spec) => spec.kinds(),
            StepAction::ClientFault(injection) if !injection.partition.is_empty() => {
                vec![FaultKind::Partition]
            }
            _ => Vec::new(),
        }
    }
}

/// Parses the action of a step.
pub fn parse(text: SpannedText<'_>, reader: &mut SelectorParser) -> Result<StepAction, Diagnostic> {
    let mut line = CommandLine::new(text);
    let verb = line.expect("the step's action")?;
    let admin = |request| Ok(StepAction::Admin(request));
    match verb.text {
        "heal" => line.finish().map(|()| StepAction::Heal(Healed::All)),
        "service" => ServiceFault::parse(line).map(StepAction::ServiceFault),
        "node" => admin(node(line, reader)?),
        "leader" => admin(leader(line, reader)?),
        "member" => admin(member(line, reader)?),
        "snapshot" => admin(snapshot(line)?),
        "compact" => line.finish().map(|()| StepAction::Admin(AdminStep::Compact)),
        "defrag" => admin(defrag(line, reader)?),
        "config" => admin(config(line)?),
        "cluster" => {
            line.subcommand("cluster", &["restart"])?;
            line.finish().map(|()| StepAction::Admin(AdminStep::RestartCluster))
        }
        "run" => match text.text[verb.span().end - text.at..].trim() {
            "" => Err(verb.error("the command is missing after this")),
            command => admin(AdminStep::Run { command: command.to_owned() }),
        },
        name if let Some(command) = catalog::commands().find(|it| it.is_called(name)) => {
            Ok(match fault(command, line, reader)? {
                ParsedFault::Nodes(spec) => StepAction::Fault(spec),
                ParsedFault::Clients(injection) => StepAction::ClientFault(injection),
            })
        }
        unknown => {
            let others = [
                "heal", "node", "leader", "member", "snapshot", "compact", "defrag", "config",
                "cluster", "run", "service",
            ];
            let all: Vec<_> = catalog::commands().map(|it| it.name).chain(others).collect();
            let error = verb.error(format!("`{unknown}` is not a valid action"));
            let mut guess = error.near(unknown, all.iter().copied());
            guess.help.get_or_insert(format!("expected one of {}", all.join(", ")));
            Err(guess)
        }
    }
}

fn defrag(mut line: CommandLine<'_>, reader: &mut SelectorParser) -> Result<AdminStep, Diagnostic> {
    let nodes = match line.words.is_empty() {
        true => vec![NodeSelector::All],
        false => reader.nodes(line.rest("a node")?)?,
    };
    line.finish().map(|()| AdminStep::Defragment { nodes })
}

/// Assigns the words of `line` to the arguments of `command`.
fn fault(
    command: &FaultCommand,
    mut line: CommandLine<'_>,
    selectors: &mut SelectorParser,
) -> Result<ParsedFault, Diagnostic> {
    let build: Build<'_> = match command.body {
        Body::Fault(build) => &move |values| build(values).map(ParsedFault::Nodes),
        Body::Clients(ref build) => build,
        Body::Group(commands) => {
            let names: Vec<_> = commands.iter().map(|it| it.name).collect();
            let name = line.subcommand(command.name, &names)?.text;
            let at = names.iter().take_while(|it| **it != name).count();
            return fault(&commands[at], line, selectors);
        }
    };
    let is_option = |name: &str| name.starts_with("--");
    let has_one_word = command.arguments.iter().filter(|it| !is_option(it.name())).count() == 1;
    let implied = |text| SpannedText { text, at: 0 };
    let mut texts = BTreeMap::new();
    for argument in command.arguments {
        let name = argument.name();
        let what = &format!("`{}`", argument.0.trim_end_matches('.'));
        if name == "TO" && line.words.first().is_some_and(|word| word.text == "to") {
            line.next_word();
        }
        let text = match name {
            "GROUPS" | "NODES" | "LINKS" if has_one_word => Some(line.rest(what)?),
            "NETEM" => line.rest(what).ok(),
            _ if !is_option(name) => Some(line.expect(what)?),
            _ if argument.is_required() => Some(line.required_option(name, what)?),
            _ if argument.value_name().is_none() => line.flag(name).then(|| implied("")),
            _ => line.option(name)?.or(argument.default().map(implied)),
        };
        texts.extend(text.map(|text| (name, text)));
    }
    let spec = build(&mut Values { texts, selectors })?;
    line.finish().map(|()| spec)
}

fn node(mut line: CommandLine<'_>, reader: &mut SelectorParser) -> Result<AdminStep, Diagnostic> {
    if let Some(verb) = line.words.first().filter(|verb| verb.text == "pause") {
        return Err(verb.error("a pause here would have no end").help("write `pause NODES`"));
    }
    let verb = line.subcommand("node", &["kill", "restart", "stop", "start"])?;
    let nodes = reader.nodes(line.rest("a node")?)?;
    line.finish()?;
    Ok(match verb.text {
        "kill" => AdminStep::Kill { nodes },
        "restart" => AdminStep::Restart { nodes },
        "stop" => AdminStep::Stop { nodes },
        _ => AdminStep::Start { nodes },
    })
}

fn leader(mut line: CommandLine<'_>, reader: &mut SelectorParser) -> Result<AdminStep, Diagnostic> {
    line.subcommand("leader", &["transfer"])?;
    let to = match line.next_word() {
        Some(word) => Some(reader.selector(word)?),
        None => None,
    };
    line.finish()?;
    Ok(AdminStep::Transfer { to })
}

fn member(mut line: CommandLine<'_>, reader: &mut SelectorParser) -> Result<AdminStep, Diagnostic> {
    let verb = line.subcommand("member", &["add", "promote", "remove", "replace"])?;
    let request = match verb.text {
        "add" => {
            let learner = line.flag("--learner");
            let region = line.option("--region")?.map(|name| reader.region(name)).transpose()?;
            AdminStep::Add { learner, region }
        }
        "replace" => AdminStep::Replace { node: reader.selector(line.expect("a node")?)? },
        "promote" => AdminStep::Promote { node: reader.selector(line.expect("a node")?)? },
        _ => AdminStep::Remove { node: reader.selector(line.expect("a node")?)? },
    };
    line.finish()?;
    Ok(request)
}

fn snapshot(mut line: CommandLine<'_>) -> Result<AdminStep, Diagnostic> {
    if line.subcommand("snapshot", &["now", "save"])?.text == "now" {
        return line.finish().map(|()| AdminStep::Snapshot);
    }
    let file = line.next_word();
    // Somebody else may have written the scenario.
    let is_plain = |part| matches!(part, Component::Normal(_) | Component::CurDir);
    if let Some(file) = file
        && (file.text.starts_with('-') || !Path::new(file.text).components().all(is_plain))
    {
        return Err(file.error("a step saves its backup only below the current directory"));
    }
    line.finish().map(|()| AdminStep::Backup { file: file.map(|file| file.text.to_owned()) })
}

fn config(mut line: CommandLine<'_>) -> Result<AdminStep, Diagnostic> {
    line.subcommand("config", &["set"])?;
    let settings = line.rest("KEY=VALUE")?.text.split_whitespace().map(str::to_owned).collect();
    line.finish().map(|()| AdminStep::Configure { settings })
}
