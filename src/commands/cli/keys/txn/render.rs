//! Output of a transaction's results.

use serde::Serialize;

use super::parse::TransactionParts;
use crate::Global;
use crate::common::listing::line;
use crate::failure::Failure;
use crate::keys::key_encoding::{Encoding, JsonItem, printable};
use crate::output::{self, Format};
use kvraft_kv::{KeyValue, RequestOp, ResponseOp, TransactionResult};
use kvraft_types::Revision;

/// JSON output of the command.
#[derive(Serialize)]
struct TxnOutput<'a> {
    succeeded: bool,
    revision: Revision,
    responses: Vec<OperationOutput<'a>>,
}

#[derive(Serialize)]
#[serde(tag = "operation", rename_all = "snake_case")]
enum OperationOutput<'a> {
    Get { items: Vec<JsonItem<'a>>, count: u64, more: bool },
    Put { prev: Option<JsonItem<'a>> },
    Del { deleted: u64, prev: Vec<JsonItem<'a>> },
}

pub fn print(
    global: &Global,
    encoding: Encoding,
    parts: &TransactionParts,
    revision: Revision,
    result: &TransactionResult,
) -> Result<(), Failure> {
    let succeeded = result.succeeded;
    let request = if succeeded { &parts.success } else { &parts.failure };
    if request.len() != result.responses.len() {
        return Err(Failure::failed("the response does not have one result per operation"));
    }
    let both = || request.iter().zip(&result.responses);
    match global.output {
        Format::Json => {
            let responses = both().map(|(request, it)| response(&request.operation, it));
            let responses = responses.collect::<Result<_, _>>()?;
            output::json(&TxnOutput { succeeded, revision, responses })
        }
        Format::Name => output::verbatim(if succeeded { "success" } else { "failure" }),
        Format::Table => {
            let what = match succeeded {
                true => "the comparisons hold; applied the success branch",
                false => "the comparisons do not hold; applied the failure branch",
            };
            output::line(format!("{what} at revision {revision}:"))?;
            both().try_for_each(|(request, result)| {
                print_operation(encoding, &request.text, response(&request.operation, result)?)
            })
        }
    }
}

fn response<'a>(
    request: &RequestOp,
    response: &'a ResponseOp,
) -> Result<OperationOutput<'a>, Failure> {
    let keys_only = matches!(request, RequestOp::Range(range) if range.keys_only);
    let item = |item: &'a KeyValue| JsonItem { item, key_only: keys_only };
    Ok(match response {
        ResponseOp::Range { items, more, count } => OperationOutput::Get {
            items: items.iter().map(item).collect(),
            count: *count,
            more: *more,
        },
        ResponseOp::Put { prev } => OperationOutput::Put { prev: prev.as_ref().map(item) },
        ResponseOp::DeleteRange { deleted, prev } => {
            OperationOutput::Del { deleted: *deleted, prev: prev.iter().map(item).collect() }
        }
        ResponseOp::Transaction(_) => {
            return Err(Failure::failed("the response contains an unexpected nested transaction"));
        }
    })
}

/// Prints one operation as it was written, and its results with indentation.
fn print_operation(
    encoding: Encoding,
    text: &str,
    output: OperationOutput<'_>,
) -> Result<(), Failure> {
    let counted =
        |count: u64| if count == 1 { "1 key".to_owned() } else { format!("{count} keys") };
    let (result, label, items) = match output {
        OperationOutput::Get { items, count, .. } => (counted(count), "", items),
        OperationOutput::Put { prev } => ("ok".to_owned(), "before: ", Vec::from_iter(prev)),
        OperationOutput::Del { deleted, prev } => {
            (format!("{} deleted", counted(deleted)), "before: ", prev)
        }
    };
    output::verbatim(format!("{}: {result}", printable(text.as_bytes())))?;
    items.into_iter().try_for_each(|JsonItem { item, key_only }| {
        output::verbatim(format!("  {label}{}", line(encoding, item, !key_only)))
    })
}
