//! Refusals of requests, as their clients get them.
//!
//! Programs decide by a refusal's [`RefusalKind`]. Its reason is a sentence for people, which may
//! change in any version.

use strum::{EnumString, IntoStaticStr};

/// Refusal of a request, which had no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
#[non_exhaustive]
pub struct ControlRefusal {
    pub kind: RefusalKind,
    /// Sentence for people.
    pub why: String,
}

/// Reason for a refusal, as far as programs must know it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumString, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
#[non_exhaustive]
pub enum RefusalKind {
    /// The request names a node that the cluster does not have.
    NoSuchNode,
    /// Only a safety check refused the request. The client can override it with `yes`.
    Guarded,
    Other,
}

impl RefusalKind {
    /// Returns the word for the field `refusalKind` of a response.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

impl ControlRefusal {
    pub fn new(kind: RefusalKind, why: String) -> ControlRefusal {
        ControlRefusal { kind, why }
    }

    /// True if the client can override the refusal with `yes`.
    pub fn can_override(&self) -> bool {
        self.kind == RefusalKind::Guarded
    }
}

impl From<String> for ControlRefusal {
    fn from(why: String) -> ControlRefusal {
        ControlRefusal::new(RefusalKind::Other, why)
    }
}
