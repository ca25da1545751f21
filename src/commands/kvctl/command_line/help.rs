//! Layout of the help. The texts themselves are beside their commands.

use clap::builder::{Resettable, StyledStr, Styles};
use clap::{Arg, ArgAction, Args, Command, CommandFactory};

use super::line::Line;
use super::synonyms::SHORT_FORMS;
use crate::Arguments;
use kvraft_cli::GlobalArguments;
use kvraft_cli::output::{terminal_size, wrap};

/// Maximum width of a page, in columns.
const WIDTH: usize = 100;

/// Heading, and the commands below it.
type Group = (&'static str, &'static [&'static str]);

/// Commands that a newcomer needs, in the order of a first try. Only they get a line each.
const FIRST_COMMANDS: [(&str, &str); 9] = [
    ("up", "Start a cluster on this machine"),
    ("put, get", "Write and read a key"),
    ("chaos", "Inject a fault: a partition, a delay, a crash, a full disk"),
    ("status", "Show the nodes and their roles"),
    ("heal", "End all faults"),
    ("verify", "Inject random faults, and check what the clients saw"),
    ("console", "Watch and break the cluster in the browser"),
    ("down", "Stop the cluster and keep its data"),
    ("learn", "Step through Raft in the browser, without a cluster"),
];

const MORE_COMMANDS: [Group; 7] = [
    ("Keys", &["del", "scan", "watch", "cas", "txn", "lease", "lock", "elect"]),
    ("Cluster", &["cluster", "node", "member", "leader", "config"]),
    ("Monitor", &["logs", "top", "ops", "doctor", "alarm"]),
    ("Storage", &["du", "snapshot", "import", "export", "compact", "defrag", "log"]),
    ("Testing", &["sim", "check", "replay", "bench"]),
    ("Security", &["certs", "auth", "user", "role", "audit"]),
    ("Shell", &["env", "completions", "version"]),
];

const CHAOS_COMMANDS: [Group; 6] = [
    ("Split the network", &["partition", "isolate", "cut", "one-way", "bridge", "rings"]),
    ("Disturb the network", &["delay", "loss", "rate", "stall", "dup", "reorder"]),
    ("Break processes", &["kill", "pause", "terminate", "crash-loop", "slow-cpu", "memory"]),
    ("Break disks, clocks and trust", &["disk", "corrupt", "clock", "liar"]),
    ("Test your own program", &["test", "client", "wait"]),
    ("Manage faults", &["status", "heal", "run", "lint", "drill"]),
];

const GLOBAL_OPTIONS: &str =
    "Global options: --name, -o json, --endpoints and others; see `kvctl help options`";

const TOPICS: &str = "\
`kvctl COMMAND --help` explains a command. `kvctl help` also takes these topics:
commands, options, exit-codes, json, docs. For incidents: `kvctl help runbooks`.";

const EXIT_CODES: &str = "\
Exit codes:
  0    done
  1    failed
  2    the command line, or the input that it names, is wrong
  3    no quorum, or timed out; the error says whether a write may still take effect
  4    an expectation was violated
  5    a check could not decide
  130  interrupted

A command that wraps another, such as `lock`, returns that command's exit code.";

/// Arranges the help of all commands.
pub fn lay_out(root: Command) -> Command {
    let overview = overview(&root);
    root.mut_args(|option| option.hide(true))
        .mut_subcommands(lay_out_command)
        .before_help(overview)
        .help_template("{before-help}".to_owned() + TOPICS + "\n")
}

/// Returns the page that `kvctl help TOPIC` asks for.
pub fn topic(line: &Line) -> Option<String> {
    let [help, topic] = &line.words[..] else { return None };
    let mut page = match (help.to_str()?, topic.to_str()?) {
        ("help", "exit-codes") => return Some(wrap::lines(EXIT_CODES, width(), 0)),
        ("help", "options") => {
            let options = GlobalArguments::augment_args(Command::new("kvctl"));
            options.mut_args(compact).disable_help_flag(true)
        }
        ("help", "commands") => {
            let root = Arguments::command();
            let commands = short_forms(&root).chain(root.get_subcommands().cloned());
            let commands = commands.map(|command| command.display_order(0));
            Command::new("kvctl").subcommands(commands).disable_help_flag(true)
        }
        _ => return None,
    };
    page = page.help_template("{all-args}").max_term_width(WIDTH);
    Some(page.render_help().to_string().trim_end().to_owned())
}

/// Returns copies of the commands that have a short form.
pub fn short_forms(root: &Command) -> impl Iterator<Item = Command> {
    let find = |[parent, name]: [&str; 2]| root.find_subcommand(parent)?.find_subcommand(name);
    SHORT_FORMS.into_iter().filter_map(find).cloned()
}

fn overview(root: &Command) -> String {
    let mut lines = vec![text(root.get_about()), String::new()];
    lines.push(format!("{} kvctl [OPTIONS] <COMMAND>\n", heading("Usage")));
    lines.push(heading("Start here"));
    for (names, purpose) in FIRST_COMMANDS {
        lines.push(format!("  {} {purpose}", literal(&format!("{names:<9}"))));
    }
    lines.push(format!("\n{}", heading("More commands")));
    for (group, names) in MORE_COMMANDS {
        lines.push(format!("  {group:<9} {}", literal(&names.join(", "))));
    }
    lines.push(format!("\n{}", style_examples(&text(root.get_after_help()))));
    lines.join("\n")
}

/// Shows a command's purpose, its examples, its own options and then the details.
///
/// `--help` and `-h` print the same page. clap's long form would give each option three lines.
fn lay_out_command(command: Command) -> Command {
    let purpose = text(command.get_long_about().or(command.get_about()));
    let after_help = text(command.get_after_help());
    let (examples, details) = after_help.split_once("\n\n").unwrap_or((&after_help, ""));
    let details = fit_details(details);
    let mut before = format!("{purpose}\n\n{}", style_examples(examples));
    let mut template = "{before-help}{usage-heading} {usage}\n\n{all-args}{after-help}";
    if command.get_name() == "chaos" {
        before = format!("{before}\n\n{}", grouped(&command, &CHAOS_COMMANDS));
        template = "{before-help}{usage-heading} {usage}{after-help}";
    }
    command
        .long_about(Resettable::Reset)
        .before_help(before)
        .after_help(format!("{details}\n\n{GLOBAL_OPTIONS}").trim_start().to_owned())
        .help_template(template)
        .mut_args(compact)
        .mut_subcommands(lay_out_command)
}

/// Moves everything that clap shows only in its long form into an option's short help.
fn compact(option: Arg) -> Arg {
    let mut help = text(option.get_long_help().or(option.get_help())).replace("\n\n", ". ");
    help = help.replace(".. ", ". ");
    let takes_value = matches!(option.get_action(), ArgAction::Set | ArgAction::Append);
    let is_listed = takes_value && !option.is_hide_possible_values_set();
    let values = if is_listed { option.get_possible_values() } else { Vec::new() };
    let option = option.long_help(Resettable::Reset).hide_short_help(false);
    if values.iter().all(|value| value.get_help().is_none()) {
        return option.help(help);
    }
    for value in values.iter().filter(|value| !value.is_hide_set()) {
        let is_default = option.get_default_values().iter().any(|it| it == value.get_name());
        let mark = if is_default { " (default)" } else { "" };
        help.push_str(&format!("\n- {}{mark}: {}", value.get_name(), text(value.get_help())));
    }
    option.help(help).hide_possible_values(true).hide_default_value(true)
}

/// Lists the subcommands under their headings. Those without a group come last.
fn grouped(command: &Command, groups: &[Group]) -> String {
    let is_grouped = |name: &&str| groups.iter().any(|(_, names)| names.contains(name));
    let others: Vec<_> =
        command.get_subcommands().map(Command::get_name).filter(|it| !is_grouped(it)).collect();
    let mut paragraphs = Vec::new();
    for (group, names) in groups.iter().copied().chain([("Others", &others[..])]) {
        let mut lines = vec![heading(group)];
        for subcommand in names.iter().filter_map(|name| command.find_subcommand(name)) {
            let name = literal(&format!("{:<11}", subcommand.get_name()));
            let purpose = textwrap::fill(&text(subcommand.get_about()), width().saturating_sub(14));
            lines.push(format!("  {name} {}", purpose.replace('\n', "\n              ")));
        }
        if !names.is_empty() {
            paragraphs.push(lines.join("\n"));
        }
    }
    paragraphs.join("\n\n")
}

fn text(styled: Option<&StyledStr>) -> String {
    styled.map(ToString::to_string).unwrap_or_default()
}

fn style_examples(examples: &str) -> String {
    let fitted = Vec::from_iter(examples.split('\n').map(fit_example)).join("\n");
    fitted.replacen("Examples:", &heading("Examples"), 1)
}

/// Returns the number of columns that a page may use.
fn width() -> usize {
    terminal_size().map_or(WIDTH, |(columns, _)| WIDTH.min(columns.into()))
}

/// Keeps the command of an example whole. If the line is too long, its remark moves below it.
fn fit_example(line: &str) -> String {
    if width() == WIDTH || line.chars().count() <= width() || !line.starts_with(' ') {
        return line.to_owned();
    }
    match line.trim_start().split_once("  ") {
        Some((command, remark)) => {
            format!("{}\n      {}", wrap::unbreakable(&format!("  {command}")), remark.trim_start())
        }
        None => wrap::unbreakable(line),
    }
}

/// Joins the lines of each paragraph, which a narrow terminal would break once more.
fn fit_details(details: &str) -> String {
    let fit = |block: &str| match width() < WIDTH && !block.contains("\n ") {
        true => block.replace('\n', " "),
        false => block.to_owned(),
    };
    Vec::from_iter(details.split("\n\n").map(fit)).join("\n\n")
}

fn heading(title: &str) -> String {
    let style = *Styles::styled().get_header();
    format!("{style}{title}:{style:#}")
}

fn literal(words: &str) -> String {
    let style = *Styles::styled().get_literal();
    format!("{style}{words}{style:#}")
}
