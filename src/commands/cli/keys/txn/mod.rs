//! `kvctl txn`: compares keys, and applies one of two lists of operations at one revision.

mod etcdctl;
mod parse;
mod render;

use std::io::{BufRead, IsTerminal, Write};
use std::path::PathBuf;

use crate::common::connection::{self, ConnectOptions};
use crate::common::job::{Job, Needs};
use crate::failure::{CommandResult, Failure};
use crate::keys::key_encoding::Encoding;
use crate::keys::put::read_input;
use crate::{Global, output};
use kvraft_kv::{Operation, OperationResult};
use kvraft_types::limits::LARGEST_REQUEST_BYTES;
use parse::{Part, TransactionParts};

/// Compare keys, then apply one of two lists of operations, at one revision
///
/// The transaction is read from FILE or from standard input. On a terminal, kvctl asks for it line
/// by line. It has three parts: comparisons, the operations to apply if all of them hold, and those
/// to apply if not. Either name the parts, or separate them by an empty line, as for etcdctl. With
/// names, lines are split into words as in a shell: quotes preserve spaces, and `#` begins a
/// comment. Without names, every line has the same meaning as in etcdctl.
///
/// A comparison is `value(KEY)`, `version(KEY)`, `create(KEY)`, `modify(KEY)` or `lease(KEY)`, then
/// `=`, `!=`, `<` or `>`, then the value to compare with. If a key does not exist, everything
/// except its value is zero, so `version(KEY) = 0` tests whether it is absent. Operations are
/// `get`, `put` and `del` with the options that kvctl's own commands have for keys, and END after
/// KEY for a range.
///
/// The exit code is 0 for both lists of operations.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl txn transfer.txt
  kvctl txn                                 interactive on a terminal
  kvctl txn - -o json < transfer.txt

A file, transfer.txt:
  compare:
    value(\"account/alice\") = 100            # quote words that contain spaces
    version(account/bob) > 0
  success:
    put account/alice 70
    put account/bob 30 --prev-kv
  failure:
    get account/ --prefix

The format that both kvctl and etcdctl read, with Go strings:
  value(\"account/alice\") = \"100\"

  put account/alice {\"left\":70}
  put account/bob \"thirty\\tdollars\"

  get account/ --prefix")]
pub struct Txn {
    /// File with the transaction; `-` or no file reads standard input
    pub file: Option<PathBuf>,
    #[command(flatten)]
    pub encoding: Encoding,
    #[command(flatten)]
    pub reach: ConnectOptions,
}

pub fn job(command: Txn) -> Job {
    Job::new(Needs::Nodes, command, run)
}

async fn run(global: &Global, command: Txn) -> CommandResult {
    let parts = match command.file.filter(|file| file.as_os_str() != "-") {
        Some(file) => {
            let what = format!("`{}`", file.display());
            let source = std::fs::File::open(&file)
                .map_err(|error| Failure::usage(format!("cannot read {what}: {error}")))?;
            parse(&read_input(&what, source)?, command.encoding)
                .map_err(|failure| failure.with_context(what))?
        }
        None if std::io::stdin().is_terminal() => prompt(command.encoding)?,
        None => {
            let what = "standard input";
            parse(&read_input(what, std::io::stdin())?, command.encoding)
                .map_err(|failure| failure.with_context(what))?
        }
    };
    let cluster = connection::connect(global, &command.reach, None).await?;
    let operation = Operation::Transaction(parts.transaction());
    let outcome = cluster.client.write(operation).await?;
    match &outcome.effect {
        OperationResult::Transaction(result) => {
            render::print(global, command.encoding, &parts, outcome.revision, result)?;
        }
        _ => return Err(Failure::failed("unexpected response to a transaction")),
    }
    Ok(0)
}

fn parse(file: &[u8], encoding: Encoding) -> Result<TransactionParts, Failure> {
    let parts = parse::parse(file, encoding)?;
    parts.warnings.iter().for_each(output::warn);
    Ok(parts)
}

/// Asks for a transaction line by line. An empty line ends a part. An invalid line must be entered
/// again.
fn prompt(encoding: Encoding) -> Result<TransactionParts, Failure> {
    let mut parts = TransactionParts::default();
    let mut input = std::io::stdin().lock();
    let mut bytes_read = 0;
    for (part, what) in [
        (Part::Compare, "comparisons, such as value(KEY) = VALUE (an empty line ends them)"),
        (Part::Success, "if they hold: get, put, del (an empty line ends them)"),
        (Part::Failure, "if not: get, put, del (an empty line ends them)"),
    ] {
        output::note(what);
        loop {
            // The prompt is not a result, so it goes to standard error like the questions.
            eprint!("> ");
            let _ = std::io::stderr().flush();
            let mut line = String::new();
            let limit = (LARGEST_REQUEST_BYTES - bytes_read) as u64;
            let read = std::io::Read::take(&mut input, limit).read_line(&mut line);
            bytes_read += read.map_err(|error| Failure::failed(format!("cannot read: {error}")))?;
            if bytes_read >= LARGEST_REQUEST_BYTES {
                return Err(Failure::usage("the transaction exceeds the request size limit"));
            }
            if line.trim().is_empty() {
                break;
            }
            match parts.add_for_etcdctl(part, line.trim(), encoding) {
                Ok(()) => parts.warnings.drain(..).for_each(output::warn),
                Err(why) => output::warn(format!("{why}; enter the line again")),
            }
        }
    }
    match parts.longest() {
        0 => Err(Failure::usage("the transaction is empty")),
        _ => Ok(parts),
    }
}
