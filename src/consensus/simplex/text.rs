//! Text descriptions of Simplex's messages.

use crate::Message;
use crate::requests::Request;
use kvraft_core_api::printer::Printer;

impl Message {
    /// Describes a Simplex message in one line.
    pub fn describe(&self, printer: Printer) -> String {
        let list = |parts: Vec<String>| parts.join(", ");
        match self {
            Message::Sign(statement) => format!("sign {statement}"),
            Message::Requests { requests, .. } => {
                let describe = |request: &Request| match request {
                    Request::Command(command) => (printer.command)(command),
                    Request::Read(_) => "a read".to_owned(),
                };
                format!("requests: {}", list(requests.iter().map(describe).collect()))
            }
            Message::Propose { block, .. } => {
                let commands = block.commands().iter().map(|command| (printer.command)(command));
                format!("proposes {block:?} [{}]", list(commands.collect()))
            }
            Message::Vote(vote) => vote.statement.to_string(),
            Message::Certificate(certificate) => {
                let signers =
                    list(certificate.signatures.keys().map(|id| id.to_string()).collect());
                format!("certificate for {}, signed by {signers}", certificate.statement)
            }
            Message::Progress(progress) => {
                format!("in view {}, finalized {}", progress.view, progress.finalized)
            }
            Message::Fetch { from, view } => {
                format!("who has the blocks from index {from} to view {view}?")
            }
            Message::Blocks { blocks, .. } => match (blocks.first(), blocks.last()) {
                (Some(first), Some(last)) => {
                    format!("blocks of views {}–{}", first.view(), last.view())
                }
                _ => "no blocks".to_owned(),
            },
            Message::SnapshotOffer(offer) => {
                format!(
                    "offers snapshot {}/{}, digest {}",
                    offer.index, offer.view, offer.content.digest
                )
            }
            Message::FetchSnapshot { index, offset } => {
                format!("wants snapshot {index} from byte {offset}")
            }
            Message::Snapshot { index, offset, .. } => {
                format!("snapshot {index} from byte {offset}")
            }
            Message::WhichView { nonce } => format!("which view, for the reads {nonce}?"),
            Message::InView { nonce, view } => format!("in view {view}, for the reads {nonce}"),
            Message::Evidence(evidence) => format!("evidence: {evidence}"),
        }
    }
}
