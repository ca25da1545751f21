//! A core's hard state, for the tools that work on the log of a stopped node.

use bytes::Bytes;

use kvraft_consensus::{Consensus, TermAndVote, ToBytes};
use kvraft_types::Term;

/// Encoding of one core's hard state. It is a value, so that the tools are compiled only once.
#[derive(Clone, Copy, Debug)]
pub struct HardStateFormat {
    core: &'static str,
    decode: fn(&[u8]) -> Option<TermAndVote>,
    after_loss: fn(&[u8]) -> Option<Vec<u8>>,
    encode: fn(Term) -> Option<Vec<u8>>,
}

impl HardStateFormat {
    /// Returns the encoding of the core `C`.
    pub const fn of<C: Consensus>() -> HardStateFormat {
        HardStateFormat {
            core: C::NAME,
            decode: |bytes| Some(C::term_and_vote(&C::HardState::from_bytes(bytes)?)),
            after_loss: |bytes| Some(C::after_loss(&C::HardState::from_bytes(bytes)?)?.to_bytes()),
            encode: |term| Some(C::hard_state_in(term)?.to_bytes()),
        }
    }

    /// Returns the term and the vote in `bytes`, which are empty if the node never wrote any.
    pub(crate) fn decode(self, bytes: &[u8]) -> Result<TermAndVote, String> {
        if bytes.is_empty() {
            return Ok(TermAndVote::default());
        }
        (self.decode)(bytes).ok_or_else(|| format!("cannot decode its {} hard state", self.core))
    }

    /// Returns true for the hard state of a log that may lack entries which it has acknowledged.
    pub(crate) fn is_after_loss(self, bytes: &[u8]) -> bool {
        (self.after_loss)(bytes).is_some_and(|after| after == bytes)
    }

    /// Returns such a hard state for a member in `term`.
    pub(crate) fn encode_after_loss(self, term: Term) -> Result<Bytes, String> {
        let after = (self.after_loss)(&self.encode(term)?.0);
        after.map(Bytes::from).ok_or_else(|| format!("{} cannot recover from a loss", self.core))
    }

    /// Returns the hard state of a member that has entered `term` and promised nothing in it.
    pub(crate) fn encode(self, term: Term) -> Result<EncodedHardState, String> {
        let refusal = || format!("only a running node can write a {} hard state", self.core);
        (self.encode)(term).map(EncodedHardState).ok_or_else(refusal)
    }
}

/// Hard state of any core, as the log stores it.
pub(crate) struct EncodedHardState(Vec<u8>);

impl ToBytes for EncodedHardState {
    fn to_bytes(&self) -> Vec<u8> {
        self.0.clone()
    }

    fn from_bytes(bytes: &[u8]) -> Option<EncodedHardState> {
        Some(EncodedHardState(bytes.to_vec()))
    }
}
