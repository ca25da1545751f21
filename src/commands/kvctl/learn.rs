//! `kvctl learn`: lessons that step through the consensus core.

use std::path::{Path, PathBuf};

use serde_json::json;

use crate::lessons_site::{STEPPER_THREAD, Source, catalog};
use kvraft_cli::Global;
use kvraft_cli::common::browser;
use kvraft_cli::common::interrupt::Interrupt;
use kvraft_cli::common::job::{Job, Needs};
use kvraft_cli::common::output_files::{self, FileKind};
use kvraft_cli::failure::{CommandResult, Exit, Failure};
use kvraft_cli::output::{self, Format, Table};
use kvraft_text::advice::Command;
use kvraft_text::limited;

/// Maximum size of the WebAssembly module for `--embed-core`. The real one is far smaller.
const MAX_CORE_BYTES: u64 = 64 << 20;

/// Step through Raft in the browser, on the real core
///
/// A lesson shows each node, log and message, and says why each step happens. You can take over at
/// any step. In a challenge one rule of Raft is off, and you cause the damage that it prevents. No
/// cluster is needed: this command serves the page, only on this machine, until Ctrl-C. The script
/// language is described in docs/learn.md.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl learn                               choose a lesson in the browser
  kvctl learn figure-8
  kvctl learn figure-8 --export lesson.html
  kvctl learn election --text               read it in the terminal
  kvctl learn my-lesson.txt                 a run that you saved or wrote
  kvctl learn --list

With --text, the exit code is 4 if a line without `expect-break` breaks a safety property.")]
pub struct Learn {
    /// Name of a lesson, a challenge or a test script of the core, or the path of a script
    lesson: Option<PathBuf>,
    /// List the lessons, challenges and test scripts
    #[arg(long, group = "form", conflicts_with = "lesson")]
    list: bool,
    /// Print the lesson in the terminal; without a lesson, list them
    #[arg(long, group = "form")]
    text: bool,
    /// Write one HTML file that steps through the lesson offline
    #[arg(long, group = "form", value_name = "FILE", requires = "lesson")]
    export: Option<PathBuf>,
    /// For `make lessons`: print the playable HTML file with this WebAssembly module as its core
    #[arg(long, group = "form", value_name = "FILE", hide = true, conflicts_with = "lesson")]
    embed_core: Option<PathBuf>,
    /// Print the address without opening a browser
    #[arg(long, conflicts_with = "form")]
    no_open: bool,
    /// Port on 127.0.0.1, for example for an SSH tunnel [default: a free one]
    #[arg(long, conflicts_with = "form")]
    port: Option<u16>,
}

pub fn job(command: Learn) -> Job {
    Job::new(Needs::Anything, command, run)
}

async fn run(global: &Global, command: Learn) -> CommandResult {
    if global.remote.is_on_command_line() {
        return Err(Failure::usage("this command needs no cluster: omit the endpoints"));
    }
    if let Some(path) = &command.embed_core {
        let core = limited::read_file(path, MAX_CORE_BYTES)
            .map_err(|why| Failure::failed(format!("cannot read {}: {why}", path.display())))?;
        return output::verbatim(crate::lessons_site::playable_file(&core)).map(|()| 0);
    }
    output::quiet_panics(STEPPER_THREAD);
    match (command.lesson.as_deref().map(find).transpose()?, &command.export) {
        (None, _) if command.list || command.text => list(global),
        (Some(source), Some(path)) => export(global, &source, path),
        (Some(source), None) if command.text => print(global, &source),
        (source, _) => serve(global, &command, source).await,
    }
}

fn find(lesson: &Path) -> Result<Source, Failure> {
    let name = lesson.to_string_lossy();
    if catalog::text(&name).is_some() {
        return Ok(Source::BuiltIn(name.into_owned()));
    }
    if lesson.try_exists().unwrap_or(true) {
        return Ok(Source::File(lesson.to_owned()));
    }
    let lessons = catalog::items().into_iter().filter(|item| item.kind == "lesson");
    let names: Vec<_> = lessons.map(|item| item.name).collect();
    Err(Failure::usage(format!("`{name}` is neither a lesson nor a file"))
        .next(format!("the lessons are {}", names.join(", ")))
        .suggest("list the challenges and test scripts too", Command::kvctl("learn --list")))
}

fn invalid(why: String) -> Failure {
    Failure::usage(why).suggest("see the commands and limits of a script", Command::manual("learn"))
}

fn list(global: &Global) -> CommandResult {
    let items = catalog::items();
    match global.output {
        Format::Json => output::json(&json!({ "lessons": items }))?,
        Format::Name => items.iter().try_for_each(|item| output::verbatim(item.name))?,
        Format::Table => {
            let (scripts, course): (Vec<_>, _) = items.iter().partition(|it| it.kind == "script");
            let mut table = Table::new(&["NAME", "KIND", "QUESTION"]);
            table.add_rows(course.iter().map(|item| [item.name, item.kind, &item.question]));
            table.print()?;
            output::note(format!("-o name also lists the core's {} test scripts", scripts.len()));
        }
    }
    Ok(0)
}

fn print(global: &Global, source: &Source) -> CommandResult {
    let run = source.run().map_err(invalid)?;
    match global.output {
        Format::Table => output::line(crate::lessons_site::transcript(&run).trim_end())?,
        Format::Name => run.frames.iter().try_for_each(|frame| output::verbatim(&frame.command))?,
        Format::Json => {
            let steps = run.frames.iter().map(|it| {
                json!({ "command": it.command, "note": it.note, "sentences": it.sentences,
                        "violations": it.violations })
            });
            let (steps, conclusion) = (steps.collect::<Vec<_>>(), &run.conclusion);
            output::json(&json!({ "title": run.title, "steps": steps, "conclusion": conclusion }))?;
        }
    }
    let Some(line) = run.unexpected_violation else { return Ok(0) };
    Err(Failure::new(Exit::Violated, format!("line {line} breaks a safety property"))
        .next("if that is intended, begin the line with `expect-break`"))
}

fn export(global: &Global, source: &Source, path: &Path) -> CommandResult {
    let run = source.run().map_err(invalid)?;
    let page = crate::lessons_site::export(&run).map_err(Failure::failed)?;
    let (name, bytes, steps) = (path.to_string_lossy(), page.len(), run.frames.len() - 1);
    output_files::write(path, FileKind::Lesson, &page)?;
    let text = format!("wrote {name}: {steps} steps, {} kB", bytes / 1000);
    global.report(&json!({ "path": name, "bytes": bytes, "steps": steps }), &name, text)
}

async fn serve(global: &Global, command: &Learn, source: Option<Source>) -> CommandResult {
    if let Some(file @ Source::File(path)) = &source {
        file.run().map_err(invalid)?;
        if !path.is_file() {
            return Err(Failure::usage("the page cannot read a pipe again: save it as a file"));
        }
    }
    let mut interrupt = Interrupt::new()?;
    let (_server, url) = crate::lessons_site::serve(command.port.unwrap_or(0), source)
        .map_err(|why| Failure::failed(why).next("choose another --port, or omit it"))?;
    match global.output {
        Format::Json => output::json_line(&json!({ "url": url }))?,
        Format::Name | Format::Table => output::verbatim(&url)?,
    }
    output::note("this command serves the lessons at that address; Ctrl-C ends it");
    let opens = !command.no_open && global.output == Format::Table && browser::has_display();
    browser::open_and_wait(opens.then_some(&url), &mut interrupt).await;
    Ok(0)
}
