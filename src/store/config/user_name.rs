//! Names of users and roles, in requests and in certificates.
//!
//! The state machine applies this rule, so replicas would diverge if it changed.

/// Maximum bytes of the name of a user or role.
pub const MAX_NAME_BYTES: usize = 256;

/// Returns false for a name that could forge or flood the lines of a log or a terminal.
pub fn is_valid(name: &str) -> bool {
    // Explicit ranges, because replicas must agree whatever version of Unicode they were built
    // with: control characters, line separators, and overrides of the writing direction.
    let is_forbidden = |c| {
        matches!(c, '\0'..='\x1f' | '\x7f'..='\u{9f}' | '\u{2028}'..='\u{202e}')
            || matches!(c, '\u{2066}'..='\u{2069}')
    };
    name.len() <= MAX_NAME_BYTES && !name.chars().any(is_forbidden)
}
