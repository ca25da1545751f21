//! Refusals of requests, as their clients get them.
//!
//! Programs decide by a refusal's [`RefusalKind`]. Its reason is a sentence for people, which may
//! change in any version.

use strum::{EnumString, IntoStaticStr};

use crate::error::{ControlError, ControlRefusal};

/// Refusal of a request, which had no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub struct Refused {
    pub kind: RefusalKind,
    pub why: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumString, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum RefusalKind {
    /// The request names a node that the cluster does not have.
    NoSuchNode,
    /// Only a safety check refused the request. The client can override it with `yes`.
    Guarded,
    Other,
}

impl RefusalKind {
    pub fn name(self) -> &'static str {
        self.into()
    }

    /// Returns the kind that a response names as `word`. The releases up to 504835f named none, so
    /// their sentence must tell it. That sentence never changes, whatever this version writes.
    pub(crate) fn of_response(word: Option<&str>, refusal: &ControlRefusal) -> RefusalKind {
        match word {
            Some(word) => word.parse().unwrap_or(RefusalKind::Other),
            None if refusal.guarded => RefusalKind::Guarded,
            None if refusal.why.contains("there is no node") => RefusalKind::NoSuchNode,
            None => RefusalKind::Other,
        }
    }
}

impl Refused {
    /// True if the client can override the refusal with `yes`.
    pub fn can_override(&self) -> bool {
        self.kind == RefusalKind::Guarded
    }
}

impl From<String> for Refused {
    fn from(why: String) -> Refused {
        Refused { kind: RefusalKind::Other, why }
    }
}

/// Error of a request that names a node. The released [`ControlError`] has no place for the kind of
/// a refusal.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RequestError {
    #[error(transparent)]
    Refused(Refused),
    #[error(transparent)]
    Failed(#[from] ControlError),
}

impl From<RequestError> for ControlError {
    fn from(error: RequestError) -> ControlError {
        match error {
            RequestError::Refused(refused) => {
                let guarded = refused.can_override();
                ControlError::Refused(ControlRefusal { why: refused.why, guarded })
            }
            RequestError::Failed(error) => error,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_sentence_of_a_release_tells_the_kind() {
        let kind = |word, why: &str| RefusalKind::of_response(word, &why.to_owned().into());
        let unknown = "there is no node 9: the nodes are 1 to 3";
        let removed = "node 4 was removed, so there is no node 4 any more: the nodes are 1 to 3";
        assert_eq!(kind(None, unknown), RefusalKind::NoSuchNode);
        assert_eq!(kind(None, removed), RefusalKind::NoSuchNode);
        assert_eq!(kind(None, "no node is running"), RefusalKind::Other);
        assert_eq!(kind(Some("no-such-node"), "other words"), RefusalKind::NoSuchNode);
        assert_eq!(kind(Some("of-a-newer-version"), unknown), RefusalKind::Other);
    }
}
