//! `kvctl help runbook` and `kvctl help docs`: the pages that travel with the program.

use clap::Parser;
use serde::Serialize;

use super::line::Line;
use crate::GlobalArguments;
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format, Table};
use kvraft_manual::{Book, Page};

/// Maximum number of pages that are suggested for an unknown name.
const MAX_SUGGESTIONS: usize = 3;

/// Print a runbook or a page of the documentation, or list them
#[derive(Debug, Parser)]
#[command(
    bin_name = "kvctl help",
    after_help = "\
Examples:
  kvctl help runbooks
  kvctl help runbook quorum-loss
  kvctl help runbook KvraftNoLeader
  kvctl help docs tls

JSON fields: schema_version, name, subject, path, alerts, command, text; of a list: pages, without
their text"
)]
pub struct Help {
    #[command(flatten)]
    global: GlobalArguments,
    /// `runbook` or `docs`
    #[arg(value_parser = parse_book)]
    book: Book,
    /// Name or path of a page, or name of an alert [default: list the pages]
    #[arg(id = "page", value_name = "NAME")]
    page: Option<String>,
    #[arg(long, hide = true)]
    json: bool,
}

#[derive(Serialize)]
struct PageJson {
    name: &'static str,
    subject: &'static str,
    path: &'static str,
    alerts: &'static [&'static str],
    command: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<String>,
}

#[derive(Serialize)]
struct ListJson {
    pages: Vec<PageJson>,
}

impl From<&Page> for PageJson {
    fn from(page: &Page) -> PageJson {
        PageJson {
            name: page.name,
            subject: page.subject(),
            path: page.path,
            alerts: page.alerts,
            command: page.command(),
            text: None,
        }
    }
}

fn parse_book(word: &str) -> Result<Book, &'static str> {
    match word.trim_end_matches('/') {
        "runbook" | "runbooks" | "ops/runbooks" => Ok(Book::Runbooks),
        "doc" | "docs" => Ok(Book::Docs),
        _ => Err("it is neither `runbook` nor `docs`"),
    }
}

/// Returns the word after `help`.
pub fn asked_name(line: &Line) -> Option<&str> {
    let [help, name, ..] = &line.words[..] else { return None };
    name.to_str().filter(|_| help == "help")
}

impl Help {
    /// Parses `help runbook …` or `help docs …`. Returns `None` for any other line.
    pub fn of_book(line: &Line) -> Option<Result<Help, clap::Error>> {
        parse_book(asked_name(line)?).ok()?;
        // clap takes the word `help` for the name of the program.
        Some(Help::try_parse_from(line.arguments()))
    }

    /// Parses `help NAME`, where the name is that of `page`.
    pub fn of_page(line: &Line, page: &Page) -> Result<Help, clap::Error> {
        let mut arguments = line.arguments();
        arguments.insert(1, page.book.topic().into());
        Help::try_parse_from(arguments)
    }

    pub fn run(&self) -> CommandResult {
        let format = if self.json { Format::Json } else { self.global.output };
        match &self.page {
            Some(name) => print(Page::find(name).ok_or_else(|| self.unknown(name))?, format)?,
            None => list(self.book, format)?,
        }
        Ok(0)
    }

    fn unknown(&self, name: &str) -> Failure {
        let mut failure = Failure::usage(format!("no page or alert has the name `{name}`"));
        for page in Page::similar_to(name).into_iter().take(MAX_SUGGESTIONS) {
            failure = failure.next(format!("did you mean: {}", page.command()));
        }
        failure.next(format!("list the pages: kvctl help {}", self.book.topic()))
    }
}

fn print(page: &Page, format: Format) -> Result<(), Failure> {
    match format {
        Format::Table => output::line(page.text()),
        Format::Json => output::json(&PageJson { text: Some(page.text()), ..page.into() }),
        Format::Name => output::line(page.name),
    }
}

fn list(book: Book, format: Format) -> Result<(), Failure> {
    match format {
        Format::Table => {
            let mut table = Table::new(&["name", "subject"]);
            table.add_rows(book.pages().map(|page| [page.name, page.subject()]));
            table.print()?;
            output::note(format!("print a page: kvctl help {} NAME", book.topic()));
            Ok(())
        }
        Format::Json => output::json(&ListJson { pages: book.pages().map(Into::into).collect() }),
        Format::Name => book.pages().try_for_each(|page| output::line(page.name)),
    }
}
