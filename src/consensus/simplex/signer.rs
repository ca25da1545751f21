//! The [`Signer`] through which a driver uses a [`Keyring`].

use bytes::Bytes;
use kvraft_core_api::{CommandCheck, SignedCommand, Signer};

use crate::keys::{Keyring, Scheme};
use crate::requests::Request;
use crate::{Message, Simplex};

impl<S: Scheme> Signer<Simplex> for Keyring<S> {
    fn sign(&mut self, request: Message) -> Option<Message> {
        let Message::Sign(statement) = request else { return None };
        self.vote(statement).map(Message::Vote)
    }

    fn verify(
        &mut self,
        core: &Simplex,
        message: &Message,
        check: CommandCheck,
    ) -> Result<bool, String> {
        if core.is_redundant(message) {
            return Ok(false);
        }
        self.check(message).map_err(|forgery| forgery.to_string())?;
        // Honest nodes have checked the commands of fetched blocks, because these are notarized.
        let mut commands: Vec<&Bytes> = match message {
            Message::Propose { block, .. } => block.commands().iter().collect(),
            Message::Requests { requests, .. } => {
                requests.iter().filter_map(Request::command).collect()
            }
            _ => return Ok(true),
        };
        commands.retain(|command| !core.pool.knows(command));
        let checked = commands.iter().copied().try_for_each(check);
        checked.map_err(|why| format!("it has an invalid command: {why}"))?;
        let signed: Vec<_> = commands.iter().filter_map(|it| SignedCommand::open(it)).collect();
        match signed.is_empty() || self.scheme().verify_commands(&signed) {
            true => Ok(true),
            false => Err("it has a command with a forged signature".to_owned()),
        }
    }

    fn find_forged(&self, core: &Simplex, commands: &[&Bytes]) -> Vec<usize> {
        let unknown = commands.iter().enumerate().filter(|(_, it)| !core.pool.knows(it));
        let (places, signed): (Vec<_>, Vec<_>) =
            unknown.filter_map(|(at, it)| Some((at, SignedCommand::open(it)?))).unzip();
        if signed.is_empty() || self.scheme().verify_commands(&signed) {
            return Vec::new();
        }
        let forged = places.into_iter().zip(signed);
        forged.filter(|(_, it)| !self.scheme().verify_commands(&[*it])).map(|it| it.0).collect()
    }
}
