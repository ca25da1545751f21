//! The [`Signer`] through which a driver uses a [`Keyring`].

use kvraft_consensus::{CommandCheck, Signer};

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
        let checked = match message {
            Message::Propose { block, .. } => block.commands().iter().try_for_each(check),
            Message::Requests { requests, .. } => requests.iter().try_for_each(|it| match it {
                Request::Command(command) => check(command),
                Request::Read(_) => Ok(()),
            }),
            _ => Ok(()),
        };
        checked.map(|()| true).map_err(|why| format!("it has an invalid command: {why}"))
    }
}
