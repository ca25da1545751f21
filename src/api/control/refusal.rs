//! Refusals of requests, and whether the client can override them.

use std::fmt;

/// Reason why a request was refused.
#[derive(Debug)]
pub enum Refused {
    /// The request cannot be carried out.
    Impossible(String),
    /// A safety check refused the request. The client can override it with `yes`.
    Guarded(String),
}

impl Refused {
    /// True if the client can override the refusal with `yes`.
    pub fn can_override(&self) -> bool {
        matches!(self, Refused::Guarded(_))
    }
}

impl From<String> for Refused {
    fn from(why: String) -> Refused {
        Refused::Impossible(why)
    }
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Refused::Impossible(why) | Refused::Guarded(why)) = self;
        f.write_str(why)
    }
}
