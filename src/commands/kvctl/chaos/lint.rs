//! `kvctl chaos lint`, and loading of scenarios for other commands.

use std::path::{Path, PathBuf};

use serde::Serialize;

use crate::manual::Book;
use kvraft_chaos::scenario::expectation::Expectation;
use kvraft_chaos::scenario::{Diagnostic, Scenario, Source};
use kvraft_cli::Global;
use kvraft_cli::common::job::{Job, Needs};
use kvraft_cli::failure::{CommandResult, Exit, Failure};
use kvraft_cli::output::{self, Format};
use kvraft_sim::scenario_runner::support::{rehearsal, unsupported_steps};
use kvraft_text::advice::Command;
use kvraft_text::limited;

/// Check scenario files and report their errors
///
/// All errors are reported at once, each with its line. A valid scenario runs on a live cluster
/// and, unless the output says otherwise, in the simulator (`kvctl sim --scenario FILE`). The
/// format is described in ops/scenarios/README.md.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl chaos lint ops/scenarios/half-dead-leader.toml
  kvctl chaos lint ops/scenarios/*.toml -o json

Exit codes: 0 all scenarios are valid, 2 at least one is invalid.")]
pub struct Lint {
    /// Scenario files to check
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
}

/// Maximum size of a scenario file in bytes.
const MAX_BYTES: u64 = 1 << 20;

#[derive(Serialize)]
struct LintResult {
    file: String,
    name: Option<String>,
    /// True if the simulator runs the whole scenario.
    simulated: bool,
    mistakes: Vec<DiagnosticJson>,
}

#[derive(Serialize)]
struct DiagnosticJson {
    line: usize,
    column: usize,
    what: String,
    help: Option<String>,
}

pub fn job(command: Lint) -> Job {
    Job::new(Needs::NoCluster, command, async |global, command| run(global, &command))
}

fn run(global: &Global, command: &Lint) -> CommandResult {
    let mut linted = Vec::new();
    for path in &command.files {
        let name = path.display().to_string();
        let text = read_text(path)?;
        let source = Source { name: &name, text: &text };
        let read = read(source);
        let unsupported = read.as_ref().map(unsupported_steps).unwrap_or_default();
        let skipped = read.clone().map(|scenario| rehearsal(scenario).skipped).unwrap_or_default();
        let (scenario, mistakes) = match read {
            Ok(scenario) => (Some(scenario.name), Vec::new()),
            Err(mistakes) => (None, mistakes),
        };
        if global.output == Format::Table {
            match &scenario {
                Some(scenario) if unsupported.is_empty() => {
                    output::line(format!("{name}: {scenario} is valid"))?;
                    for skipped in &skipped {
                        output::line(format!("  the simulator skips {skipped}"))?;
                    }
                }
                Some(scenario) => {
                    output::line(format!("{name}: {scenario} is valid, but"))?;
                    output::verbatim(render_diagnostics(source, &unsupported))?;
                }
                None => output::verbatim(render_diagnostics(source, &mistakes))?,
            }
        }
        let to_json = |diagnostic: Diagnostic| {
            let position = source.place(diagnostic.at.start);
            let Diagnostic { what, help, .. } = diagnostic;
            DiagnosticJson { line: position.line, column: position.column, what, help }
        };
        let mistakes = mistakes.into_iter().map(to_json).collect();
        let simulated = scenario.is_some() && unsupported.is_empty() && skipped.is_empty();
        linted.push(LintResult { file: name.clone(), name: scenario, simulated, mistakes });
    }
    let wrong = |linted: &&LintResult| !linted.mistakes.is_empty();
    let is_wrong = linted.iter().any(|it| wrong(&it));
    match global.output {
        Format::Table => {}
        Format::Json => output::json(&serde_json::json!({ "files": linted }))?,
        Format::Name => {
            linted.iter().filter(wrong).try_for_each(|it| output::verbatim(&it.file))?
        }
    }
    Ok(if is_wrong { Exit::Usage as u8 } else { 0 })
}

/// Parses a scenario, and checks that its alerts exist.
fn read(source: Source<'_>) -> Result<Scenario, Vec<Diagnostic>> {
    let scenario = kvraft_chaos::scenario::read(source)?;
    let known = || Book::Runbooks.pages().into_iter().flat_map(|page| page.alerts).copied();
    let errors =
        Vec::from_iter(scenario.expected().filter_map(|(_, expected)| match &expected.what {
            Expectation::Alert { name, .. } if known().all(|alert| alert != name) => {
                let error =
                    Diagnostic::new(expected.at.clone(), format!("there is no alert `{name}`"));
                let mut guess = error.near(name, known());
                guess.help.get_or_insert("`kvctl help runbook` lists the alerts".to_owned());
                Some(guess)
            }
            _ => None,
        }));
    if errors.is_empty() { Ok(scenario) } else { Err(errors) }
}

/// Reads a scenario, and rejects it if `refusals` returns errors. That may also skip parts of it.
pub fn load(
    path: &Path,
    refusals: impl Fn(&mut Scenario) -> Vec<Diagnostic>,
) -> Result<Scenario, Failure> {
    let name = path.display().to_string();
    let text = read_text(path)?;
    let source = Source { name: &name, text: &text };
    let refuse = |mistakes: &[Diagnostic]| {
        Failure::usage(format!("{name} cannot be run\n{}", render_diagnostics(source, mistakes)))
            .next(Command::manual("scenarios").to_string())
    };
    let mut scenario = read(source).map_err(|mistakes| refuse(&mistakes))?;
    match refusals(&mut scenario).as_slice() {
        [] => Ok(scenario),
        mistakes => Err(refuse(mistakes)),
    }
}

/// Reads a file, or else the built-in scenario with that name.
fn read_text(path: &Path) -> Result<String, Failure> {
    let name = path.strip_prefix("ops/scenarios").unwrap_or(path).with_extension("");
    let is_named = |known: &str| {
        Path::new(known) == name && (path.extension().is_none() || path.starts_with("ops"))
    };
    match crate::manual::SCENARIOS.iter().find(|(known, _)| is_named(known)) {
        Some((_, text)) if !path.exists() => Ok((*text).to_owned()),
        _ => limited::read_text(path, MAX_BYTES).map_err(|error| {
            let failure = Failure::usage(format!("cannot read {}: {error}", path.display()));
            if path.exists() {
                return failure;
            }
            failure.next("`kvctl chaos run --list` names the built-in scenarios")
        }),
    }
}

fn render_diagnostics(source: Source<'_>, mistakes: &[Diagnostic]) -> String {
    let shown: Vec<_> = mistakes.iter().map(|diagnostic| source.show(diagnostic)).collect();
    shown.join("\n").trim_end().to_owned()
}
