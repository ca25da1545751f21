//! The options `-s` and `-h` of coreutils' du.
//!
//! Every other command prints its help for `-h`, and clap would do so in the middle of `-sh`. So
//! `-h` is an ordinary flag here. It asks for the help unless `-s` or `--depth` shows the habit of
//! coreutils.

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};

const SUMMARIZE: &str = "summarize";
const HUMAN_READABLE: &str = "human-readable";

#[derive(Debug)]
pub struct SummaryOption {
    pub is_set: bool,
}

impl Args for SummaryOption {
    fn augment_args(command: Command) -> Command {
        let flag = |id, short| Arg::new(id).short(short).action(ArgAction::SetTrue);
        let summarize = flag(SUMMARIZE, 's').long(SUMMARIZE).help("Show only the total");
        let human_readable = flag(HUMAN_READABLE, 'h')
            .help("Print help; ignored with -s or --depth, because sizes always have units");
        let help = Arg::new("help").long("help").action(ArgAction::Help).help("Print help");
        let last = [human_readable, help].map(|option| option.display_order(usize::MAX));
        command.disable_help_flag(true).arg(summarize).args(last)
    }

    fn augment_args_for_update(command: Command) -> Command {
        SummaryOption::augment_args(command)
    }
}

impl FromArgMatches for SummaryOption {
    fn from_arg_matches(matches: &ArgMatches) -> Result<SummaryOption, clap::Error> {
        let is_set = matches.get_flag(SUMMARIZE);
        let has_depth = matches.value_source("depth") == Some(ValueSource::CommandLine);
        if matches.get_flag(HUMAN_READABLE) && !is_set && !has_depth {
            return Err(help());
        }
        Ok(SummaryOption { is_set })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        SummaryOption::from_arg_matches(matches).map(|option| *self = option)
    }
}

/// Asks the parser of the whole command line for this command's help.
fn help() -> clap::Error {
    let mut request = clap::Error::new(ErrorKind::DisplayHelp);
    request.insert(ContextKind::Custom, ContextValue::String("du".to_owned()));
    request
}
