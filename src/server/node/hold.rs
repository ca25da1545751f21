//! A node's part in `kvctl cluster fork`: it stands still, and saves its messages in flight.
//!
//! While a node is held, its replica gets no turn. So it acknowledges nothing and gives its disk no
//! new work. The copy of a node delivers the saved messages at its first start. That is safe,
//! because a network may delay any message beyond a restart of its receiver.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use capnp::message::{Builder, ReaderOptions};
use tokio::time::Instant;

use super::inbox::{Gate, Inbox};
use super::peers::Peers;
use crate::peer::{self as peer_messages, WireFormat};
use kvraft_config::NodeConfig;
use kvraft_control::{IN_FLIGHT_FILE, saved_messages_file};
use kvraft_schema::control_capnp::hold as schema;
use kvraft_types::NodeId;

/// Maximum duration of a hold, in case its owner is suspended.
const MAX_HOLD: Duration = Duration::from_secs(60);

/// Writes the messages in flight, and returns their number.
pub(crate) type SaveMessages = Rc<dyn Fn() -> io::Result<u64>>;

/// Holds a node until it is dropped.
pub(crate) struct Hold {
    gate: Rc<Gate>,
    until: Instant,
    save: SaveMessages,
}

impl Hold {
    pub fn begin(gate: Rc<Gate>, save: SaveMessages) -> capnp::Result<Hold> {
        if gate.closed_until.get().is_some() {
            return Err(capnp::Error::failed("another fork is in progress".to_owned()));
        }
        let until = Instant::now() + MAX_HOLD;
        gate.closed_until.set(Some(until));
        Ok(Hold { gate, until, save })
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.gate.closed_until.set(None);
        self.gate.opened.notify_waiters();
    }
}

impl schema::Server for Hold {
    async fn save_messages(
        self: Rc<Self>,
        _: schema::SaveMessagesParams,
        mut results: schema::SaveMessagesResults,
    ) -> capnp::Result<()> {
        results.get().set_messages((self.save)()?);
        Ok(())
    }

    async fn check(
        self: Rc<Self>,
        _: schema::CheckParams,
        _: schema::CheckResults,
    ) -> capnp::Result<()> {
        match Instant::now() < self.until {
            true => Ok(()),
            false => Err(capnp::Error::failed(format!("it stands still for at most {MAX_HOLD:?}"))),
        }
    }
}

/// Writes the messages that wait in `inbox` and in `peers` to one file per receiver.
pub(crate) fn save_messages<C: WireFormat>(
    config: &NodeConfig,
    inbox: &Inbox<C>,
    peers: &Peers<C>,
) -> io::Result<u64> {
    let own = config.node;
    let received = inbox.peer_messages().into_iter().map(|(from, it)| (from, own, vec![it]));
    let unsent = peers.unsent().into_iter().map(|(to, messages)| (own, to, messages));
    let (mut files, mut count) = (BTreeMap::<NodeId, Vec<u8>>::new(), 0);
    for (from, to, messages) in received.chain(unsent) {
        for messages in messages.chunks(peer_messages::MAX_MESSAGES) {
            let (mut batch, route) = (Builder::new_default(), (config.cluster, from, to));
            peer_messages::write_batch::<C>(route, messages.iter(), batch.init_root());
            files.entry(to).or_default().extend(capnp::serialize::write_message_to_words(&batch));
            count += messages.len() as u64;
        }
    }
    for (to, bytes) in files {
        fs::write(config.directory.join(saved_messages_file(to)), bytes)?;
    }
    Ok(count)
}

/// Delivers the messages that were in flight to this node's original, if it is a new copy.
pub(crate) fn deliver_saved_messages<C: WireFormat>(config: &NodeConfig, inbox: &Inbox<C>) {
    let path = config.directory.join(IN_FLIGHT_FILE);
    match deliver(&path, config, inbox) {
        Ok(None) => {}
        Ok(Some(count)) => {
            tracing::info!("received {count} messages from before the fork");
        }
        // Consensus tolerates their loss.
        Err(error) => tracing::warn!("{}: {error}", path.display()),
    }
}

fn deliver<C: WireFormat>(
    path: &Path,
    config: &NodeConfig,
    inbox: &Inbox<C>,
) -> Result<Option<usize>, Box<dyn std::error::Error>> {
    let Ok(file) = File::open(path) else { return Ok(None) };
    fs::remove_file(path)?;
    let (mut file, mut count) = (BufReader::new(file), 0);
    while !file.fill_buf()?.is_empty() {
        let message = capnp::serialize::read_message(&mut file, ReaderOptions::new())?;
        let batch = peer_messages::read_batch::<C>(message.get_root()?)?;
        if (batch.cluster, batch.to) != (config.cluster, config.node) {
            return Err("the messages are for another node".into());
        }
        count += batch.messages.len();
        inbox.deliver(batch.from, batch.messages);
    }
    Ok(Some(count))
}
