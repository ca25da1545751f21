//! Characters that must not reach a terminal.

/// True if a terminal would obey the character instead of showing it. Besides control characters,
/// these are Unicode's embeddings, overrides and isolates, which reorder the text after them.
pub fn is_terminal_control(c: char) -> bool {
    c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}
