//! `kvctl help runbook` and `kvctl help docs`: the pages that travel with the program.

use clap::Parser;
use serde::Serialize;

use super::line::Line;
use crate::manual::{Book, GROUPS, Group, Page};
use kvraft_cli::GlobalArguments;
use kvraft_cli::failure::{CommandResult, Failure};
use kvraft_cli::output::{self, Format, Table};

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
  kvctl help docs tls"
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
    group: Option<&'static str>,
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
            group: Group::of(page).map(|group| group.title),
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
        let help = |book: Book| kvraft_text::advice::Command::kvctl("help").arg(book.topic());
        let mut failure = Failure::usage(format!("no page or alert has the name `{name}`"));
        for page in Page::similar_to(name).into_iter().take(MAX_SUGGESTIONS) {
            failure = failure.suggest("did you mean", help(page.book).arg(page.name));
        }
        failure.suggest("list the pages", help(self.book))
    }
}

fn print(page: &Page, format: Format) -> Result<(), Failure> {
    match format {
        Format::Table => output::page(&match output::terminal_size() {
            Some((width, _)) => output::wrap::markdown(&page.text(), width.into()),
            None => page.text(),
        }),
        Format::Json => output::json(&PageJson { text: Some(page.text()), ..page.into() }),
        Format::Name => output::verbatim(page.name),
    }
}

fn list(book: Book, format: Format) -> Result<(), Failure> {
    let pages = book.pages().into_iter();
    match format {
        Format::Table => {
            match book {
                Book::Runbooks => {
                    let mut table = Table::new(&["name", "subject"]);
                    table.add_rows(pages.map(|page| [page.name, page.subject()]));
                    table.print()?;
                }
                Book::Docs => print_groups()?,
            }
            output::note(format!("print a page: kvctl help {} NAME", book.topic()));
            Ok(())
        }
        Format::Json => output::json(&ListJson { pages: pages.map(Into::into).collect() }),
        Format::Name => pages.map(|page| page.name).try_for_each(output::verbatim),
    }
}

/// Prints the pages of the documentation under the titles of their groups.
fn print_groups() -> Result<(), Failure> {
    let width = Book::Docs.pages().iter().map(|page| page.name.len()).max().unwrap_or_default();
    for group in GROUPS {
        output::line(format!("{}:", group.title))?;
        for page in group.pages() {
            output::line(format!("  {:width$}  {}", page.name, page.subject()))?;
        }
    }
    Ok(())
}
