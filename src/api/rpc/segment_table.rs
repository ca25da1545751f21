//! The table with which each message of Cap'n Proto begins, and which tells its size.

pub const WORD_BYTES: usize = 8;

/// Number of segments above which the library rejects a message.
const MAX_SEGMENTS: usize = 512;

pub enum Table {
    /// The table needs at least this many further bytes.
    Lacks(usize),
    /// The size includes the table.
    Whole {
        message_bytes: usize,
    },
    TooLong,
}

/// Reads the table at the beginning of `bytes`.
pub fn read_table(bytes: &[u8]) -> Table {
    let (numbers, _) = bytes.as_chunks();
    let mut numbers = numbers.iter().map(|number| u32::from_le_bytes(*number) as usize);
    let segments = numbers.next().map_or(1, |last| last.saturating_add(1));
    if segments > MAX_SEGMENTS {
        return Table::TooLong;
    }
    let table_bytes = (4 + 4 * segments).next_multiple_of(WORD_BYTES);
    if bytes.len() < table_bytes {
        return Table::Lacks(table_bytes - bytes.len());
    }
    let words = numbers.take(segments).fold(table_bytes / WORD_BYTES, usize::saturating_add);
    Table::Whole { message_bytes: words.saturating_mul(WORD_BYTES) }
}
