//! The commands of the scripts.
//!
//! | command | effect |
//! |---|---|
//! | `cluster N [liar=ID] [bug=NAME] [disks=by-hand] [snapshots=N]` | starts a group |
//! | `propose ID x=1`, `read ID` | passes a client's request to a node |
//! | `hop [from=IDS] [to=IDS]` | delivers the messages that are in flight now |
//! | `deliver`, `drop` | delivers until no message is left; loses all messages in flight |
//! | `isolate IDS`, `heal` | partitions nodes from the rest; ends the partition |
//! | `timeout IDS`, `run MILLIS` | fires timers; lets time pass and delivers everything |
//! | `persist IDS`, `crash IDS`, `restart IDS` | completes writes; stops and starts nodes |
//! | `lie notarize BLOCK`, `lie finalize BLOCK`, `lie nullify VIEW` | sends a vote of the liar |
//! | `lie propose VIEW PARENT x=1` | sends its block, with the certificates that it can form |
//! | `lie view VIEW` | answers the last question of a reader |
//! | `lie offer` | offers a snapshot that only the liar has |
//! | `quietly COMMAND`, `status` | runs a command without output; shows each node |
//!
//! A lie goes to all honest nodes, or to `to=IDS`. In the output, `3/2 x=1` is the command `x=1` at
//! index 3 in the block of view 2. The first view is 2, and view `v` has the proposer
//! `v mod 4 + 1`.

use std::time::Duration;

use goldenscript::{Command, Context, Runner};
use kvraft_core_api::Input;
use kvraft_simplex::block::{Header, Justification};
use kvraft_simplex::keys::Keyring;
use kvraft_simplex::snapshot::{Content, SnapshotOffer};
use kvraft_simplex::{Block, Certificate, GENESIS, Message, Statement, View, Vote};
use kvraft_types::known_bugs::{ByzantineBug, EnabledBug};
use kvraft_types::{LogIndex, NodeId};

use crate::group::{Group, Outcome, Setup};
use crate::node::FastScheme;

/// Runs a script's commands on one group.
pub struct Script(Group);

impl Runner for Script {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Outcome<String> {
        // `x=1` is parsed as a key and a value, and printed as it was written.
        let arguments = command.args.iter().map(|it| it.to_string().replace(['"', '\''], ""));
        let words: Vec<String> = [command.name.clone()].into_iter().chain(arguments).collect();
        self.execute(&words.iter().map(String::as_str).collect::<Vec<_>>())?;
        let broken = self.0.violation.take().map(|violation| format!("BROKEN: {violation}\n"));
        Ok(self.0.take_trace() + &broken.unwrap_or_default())
    }
}

fn ids(text: &str) -> Outcome<Vec<NodeId>> {
    text.split(',').map(|id| Ok(NodeId(id.parse()?))).collect()
}

fn option<'a>(words: &[&'a str], key: &str) -> Option<&'a str> {
    words.iter().find_map(|word| word.strip_prefix(key)?.strip_prefix('='))
}

impl Script {
    fn execute(&mut self, words: &[&str]) -> Outcome {
        let group = &mut self.0;
        let chosen = |key| option(words, key).map(ids).transpose();
        let (from, to) = (chosen("from")?, chosen("to")?);
        match *words {
            ["cluster", count, ..] => *group = Group::new(count.parse()?, setup(words)?),
            ["propose", id, command] => group.request(NodeId(id.parse()?), Some(command.into())),
            ["read", id] => group.request(NodeId(id.parse()?), None),
            ["hop", ..] => {
                let has = |ids: &Option<Vec<_>>, id| ids.as_ref().is_none_or(|it| it.contains(&id));
                group.hop(|sender, receiver| has(&from, sender) && has(&to, receiver));
            }
            ["deliver"] => group.deliver_all(),
            ["drop"] => group.drop_all(),
            ["isolate", nodes] => group.isolated = ids(nodes)?.into_iter().collect(),
            ["heal"] => group.isolated.clear(),
            ["run", millis] => group.run(Duration::from_millis(millis.parse()?)),
            ["status"] => group.trace_status(),
            ["quietly", ..] => {
                self.execute(&words[1..])?;
                self.0.take_trace();
            }
            ["lie", ..] => {
                let (liar, message) = (group.liar()?, lie(group, &words[1..])?);
                for to in to.unwrap_or(group.honest()) {
                    group.send(liar, to, message.clone());
                }
                group.hop(|sender, _| sender == liar);
            }
            [verb @ ("timeout" | "persist" | "crash" | "restart"), nodes] => {
                for id in ids(nodes)? {
                    group.with(id, |node, now| match verb {
                        "timeout" => node.step(now, Input::Campaign),
                        "persist" => {
                            while node.has_disk_work() {
                                node.complete_disk_work(now);
                            }
                        }
                        "crash" => node.crash(0),
                        _ => node.start(now),
                    });
                }
            }
            _ => return Err(format!("unknown command: {}", words.join(" ")).into()),
        }
        Ok(())
    }
}

fn setup(words: &[&str]) -> Outcome<Setup> {
    let named = |slug| ByzantineBug::ALL.iter().find(|bug| bug.slug() == slug).ok_or("unknown bug");
    let bug = option(words, "bug").map(named).transpose()?;
    Ok(Setup {
        bugs: bug.map_or(EnabledBug::none(), |bug| EnabledBug::with(*bug)),
        liar: option(words, "liar").map(str::parse).transpose()?.map(NodeId),
        has_manual_disks: option(words, "disks") == Some("by-hand"),
        snapshot_every: option(words, "snapshots").map(str::parse).transpose()?,
    })
}

pub fn sign(id: NodeId, statement: Statement) -> Vote {
    Keyring::new(id, FastScheme(id), EnabledBug::none()).vote(statement).expect("it has a key")
}

fn lie(group: &Group, words: &[&str]) -> Outcome<Message> {
    let liar = group.liar()?;
    let statement = match *words {
        ["nullify", view, ..] => Statement::Nullify { view: view.parse::<u64>()?.into() },
        [kind @ ("notarize" | "finalize"), name, ..] => {
            let block = group.block_named(name)?;
            let (view, block) = (block.view(), block.hash());
            match kind {
                "notarize" => Statement::Notarize { view, block },
                _ => Statement::Finalize { view, block },
            }
        }
        ["propose", view, parent, command, ..] => {
            let block = block(group, view.parse::<u64>()?.into(), parent, command)?;
            let vote = sign(liar, Statement::Propose { view: block.view(), block: block.hash() });
            return Ok(Message::Propose { vote, block });
        }
        ["view", view, ..] => {
            let nonce = group.last_nonce.ok_or("no node has asked")?;
            return Ok(Message::InView { nonce, view: view.parse::<u64>()?.into() });
        }
        ["offer", ..] => {
            let last = group.blocks.last().ok_or("there is no block")?;
            let (index, view, content) = (last.last_index(), last.view(), Content::default());
            return Ok(Message::SnapshotOffer(SnapshotOffer { index, view, content }));
        }
        _ => return Err(format!("unknown lie: {}", words.join(" ")).into()),
    };
    Ok(Message::Vote(sign(liar, statement)))
}

/// Returns a block of the liar, with every certificate that its own vote can complete.
fn block(group: &Group, view: View, parent: &str, command: &str) -> Outcome<Block> {
    let liar = group.liar()?;
    let certify = |statement| {
        let honest = group.votes.iter().copied().filter(|vote| vote.statement == statement);
        let votes = honest.chain([sign(liar, statement)]);
        let signatures = votes.map(|vote| (vote.signer, vote.signature)).collect();
        Some(Certificate { statement, signatures })
            .filter(|certificate| certificate.signatures.len() >= group.voters.quorum())
    };
    let parent = (parent != "genesis").then(|| group.block_named(parent)).transpose()?;
    let (after, last) =
        parent.as_ref().map_or((GENESIS, LogIndex(1)), |it| (it.view(), it.last_index()));
    let skipped = (after.0 + 1..view.0).map(|view| Statement::Nullify { view: view.into() });
    let justification = Justification {
        parent: parent
            .and_then(|it| certify(Statement::Notarize { view: after, block: it.hash() })),
        skipped: skipped.filter_map(certify).collect(),
        finalized: None,
    };
    let header = Header { view, index: last.next(), justification, reads: Vec::new() };
    Ok(Block::new(header, vec![command.to_owned().into()]))
}

#[test]
fn scripts() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scripts");
    let scripts: Vec<_> =
        std::fs::read_dir(directory).unwrap().map(|it| it.unwrap().path()).collect();
    assert!(!scripts.is_empty());
    for path in scripts {
        goldenscript::run(&mut Script(Group::new(4, Setup::default())), &path)
            .unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    }
}
