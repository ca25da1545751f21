//! The [fault commands](catalog::commands) as subcommands of `kvctl chaos`.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, Subcommand};

use crate::common::regions;
use crate::common::units::parse_positive_duration;
use kvraft_chaos::catalog::{self, Argument, Body, Build, FaultCommand, ParsedFault, Values};
use kvraft_chaos::{Flap, SelectorParser};
use kvraft_config::Region;
use kvraft_text::spanned::SpannedText;
use kvraft_types::NodeId;

/// Duration and origin of a fault.
#[derive(Clone, Debug, clap::Args)]
pub struct FaultOptions {
    /// Duration of the fault [default: until `chaos heal`]
    #[arg(long = "for", value_name = "TIME", value_parser = parse_positive_duration)]
    pub lasts: Option<Duration>,
    /// Times for which the fault is alternately on and off, such as `2s/1s`
    #[arg(long, value_name = "ON/OFF", value_parser = str::parse::<Flap>)]
    pub flap: Option<Flap>,
    /// Name to show in `chaos status` and in the history [default: your user name]
    #[arg(long, value_name = "NAME")]
    pub by: Option<String>,
    /// Proceed even if the fault outlasts `heal`, or a protected cluster loses its quorum
    #[arg(long)]
    pub yes: bool,
}

#[derive(Debug)]
pub struct FaultArgs {
    pub spec: ParsedFault,
    pub options: FaultOptions,
    /// Nodes that must be members, each with an excerpt that points at its name.
    pub mentions: Vec<(NodeId, String)>,
    matches: ArgMatches,
}

impl FaultArgs {
    /// Parses the arguments again, with the regions of their cluster. That may also have a client
    /// whose name is `follower`.
    pub fn for_cluster(
        &self,
        regions: BTreeSet<Region>,
        follower_is_client: bool,
    ) -> Result<FaultArgs, clap::Error> {
        parse(&self.matches, SelectorParser { regions, follower_is_client, ..Default::default() })
    }
}

fn command(fault: &FaultCommand) -> Command {
    let command = Command::new(fault.name).aliases(fault.alias());
    let command = command.args(fault.arguments.iter().map(|it| arg(fault.name, *it)));
    // An argument with the id of the global `--key` takes its place, and frees that name.
    let has_key = fault.arguments.iter().any(|it| it.name() == "--key");
    let tls_key =
        Arg::new("private_key").long("tls-key").value_parser(clap::value_parser!(PathBuf));
    let command = command.args(has_key.then(|| tls_key.help("Private key for --cert").hide(true)));
    let command = match fault.body {
        Body::Fault(_) | Body::Clients(_) => FaultOptions::augment_args(command),
        Body::Group(faults) => command
            .subcommands(faults.iter().map(self::command))
            .subcommand_required(true)
            .arg_required_else_help(true),
    };
    let command = match fault.about.split_once('\n') {
        Some((summary, _)) => command.about(summary).long_about(fault.about),
        None => command.about(fault.about),
    };
    command.after_help(format!("Examples:\n  {}", fault.examples))
}

fn arg(fault: &str, argument: Argument) -> Arg {
    let name = argument.name();
    let Argument(_, help) = argument;
    let arg = Arg::new(name).long(name.strip_prefix("--")).help(help);
    let arg = arg.required(argument.is_required()).default_value(argument.default());
    match argument.value_name() {
        None => {
            arg.action(ArgAction::Set).num_args(0).default_missing_value("").help_heading(
                (fault == "liar").then_some("Lies (any number; default: --equivocate)"),
            )
        }
        Some(value) if argument.takes_several_words() => {
            arg.value_name(value).action(ArgAction::Append)
        }
        // A jump may be negative, and a negative delay gets a clear error. Elsewhere, this would
        // take an option such as `-ojson` for the time.
        Some(value) => arg
            .value_name(value)
            .allow_hyphen_values(matches!((fault, name), ("jump" | "delay", "TIME"))),
    }
}

fn parse(matches: &ArgMatches, selectors: SelectorParser) -> Result<FaultArgs, clap::Error> {
    let parsed = parse_below("kvctl chaos", &mut catalog::commands(), matches, selectors)?;
    Ok(FaultArgs { matches: matches.clone(), ..parsed })
}

fn parse_below(
    path: &str,
    faults: &mut dyn Iterator<Item = &FaultCommand>,
    matches: &ArgMatches,
    mut selectors: SelectorParser,
) -> Result<FaultArgs, clap::Error> {
    let mut found = faults.filter_map(|it| Some((it, matches.subcommand_matches(it.name)?)));
    let (fault, matches) = found.next().ok_or(clap::Error::new(ErrorKind::MissingSubcommand))?;
    let path = format!("{path} {}", fault.name);
    let build: Build<'_> = match fault.body {
        Body::Fault(build) => &move |values| build(values).map(ParsedFault::Nodes),
        Body::Clients(ref build) => build,
        Body::Group(faults) => {
            return parse_below(&path, &mut faults.iter(), matches, selectors);
        }
    };
    // Positions count as if the values were on one line.
    let mut values = Vec::new();
    let mut end = 0;
    for argument in fault.arguments {
        let name = argument.name();
        let Some(words) = matches.get_many::<String>(name) else { continue };
        let text = words.cloned().collect::<Vec<_>>().join(" ");
        let at = end;
        end += text.len() + 1;
        values.push((name, text, at));
    }
    let locate = |position: usize| {
        let (name, text, at) = &values[values.partition_point(|it| it.2 <= position) - 1];
        let column = text[..position - at].chars().count();
        (*name, format!("  {text}\n  {:column$}^", ""))
    };
    let texts = values.iter().map(|(name, text, at)| (*name, SpannedText { text, at: *at }));
    let mut values = Values { texts: texts.collect(), selectors: &mut selectors };
    let spec = build(&mut values).map_err(|error| {
        let (name, excerpt) = locate(error.at.start);
        let error = format!("invalid value for '{name}': {}\n{excerpt}", error.what);
        command(fault).bin_name(path).error(ErrorKind::ValueValidation, error)
    })?;
    let mentions = values.selectors.mentions.iter().filter_map(|(id, span)| {
        let (name, excerpt) = locate(span.start);
        // The supervisor refuses an unknown bridge, which has another exit code.
        (name != "NODE").then_some((*id, excerpt))
    });
    let options = FaultOptions::from_arg_matches(matches)?;
    let mentions = mentions.collect();
    Ok(FaultArgs { spec, options, mentions, matches: ArgMatches::default() })
}

impl FromArgMatches for FaultArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        parse(matches, SelectorParser { regions: regions::of_all_clusters(), ..Default::default() })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|parsed| *self = parsed)
    }
}

impl Subcommand for FaultArgs {
    fn augment_subcommands(chaos: Command) -> Command {
        chaos.subcommands(catalog::commands().map(command))
    }

    fn augment_subcommands_for_update(chaos: Command) -> Command {
        Self::augment_subcommands(chaos)
    }

    fn has_subcommand(name: &str) -> bool {
        catalog::commands().any(|it| it.is_called(name))
    }
}
