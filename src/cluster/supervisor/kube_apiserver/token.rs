//! Bearer tokens.
//!
//! The server reads its only token when it starts. A rotation therefore keeps that secret, and
//! appends a number. The relay removes the number again, unless the token has expired.

use std::fmt;
use std::time::Duration;

/// Time for which a token stays valid after its rotation. client-go reads its file once a minute.
pub const TOKEN_OVERLAP: Duration = Duration::from_secs(70);

const SEPARATOR: &str = "-rotation-";

#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    /// The part that the server knows.
    pub secret: String,
    rotations: u64,
}

impl Token {
    pub(crate) fn generate() -> Token {
        Token { secret: hex::encode(rand::random::<[u8; 24]>()), rotations: 0 }
    }

    /// Any other token, such as that of a service account, counts as one that was never rotated.
    pub fn parse(text: &str) -> Token {
        let rotated = text.rsplit_once(SEPARATOR).and_then(|(secret, number)| {
            Some(Token { secret: secret.to_owned(), rotations: number.parse().ok()? })
        });
        rotated.unwrap_or_else(|| Token { secret: text.to_owned(), rotations: 0 })
    }

    pub(crate) fn rotated(&self) -> Token {
        Token { secret: self.secret.clone(), rotations: self.rotations.saturating_add(1) }
    }

    /// Returns true if this is `other`, or a token that `other` has replaced.
    pub fn is_no_newer_than(&self, other: &Token) -> bool {
        self.secret == other.secret && self.rotations <= other.rotations
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.rotations {
            0 => f.write_str(&self.secret),
            rotations => write!(f, "{}{SEPARATOR}{rotations}", self.secret),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rotation_keeps_the_secret_and_outlives_its_predecessors() {
        let first = Token::generate();
        let second = Token::parse(&first.rotated().to_string());
        assert_eq!(second.secret, first.to_string());
        assert!(first.is_no_newer_than(&second) && !second.is_no_newer_than(&first));
        let foreign = Token::parse("a.b-rotation-c.d");
        assert_eq!(foreign.secret, "a.b-rotation-c.d");
        assert!(!foreign.is_no_newer_than(&second));
    }
}
