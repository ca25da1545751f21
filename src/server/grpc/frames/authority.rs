//! Removal of `:authority` from header blocks (HPACK, RFC 7541).
//!
//! # The problem
//! A client may store a field in a table, and later send only its position there (RFC 7541, 2.3.2).
//! The HTTP/2 library keeps a copy of that table. If it never sees the authorities, its copy lacks
//! them, and the client's positions are wrong for it.
//!
//! # The rule
//! Positions count from the newest entry. So each position is reduced by the number of authorities
//! that the client has stored since that entry. The sizes of the entries do not matter: both tables
//! evict their oldest entries at the same limit, and the library's holds less, so it still has
//! every other entry that the client has. No string needs to be decoded.

/// Index of `:authority` in the static table (RFC 7541, appendix A).
const AUTHORITY: usize = 1;

/// Index of the newest entry of the dynamic table.
const FIRST_DYNAMIC: usize = 62;

/// The name `:authority` as a string, plain and in Huffman code.
const PLAIN_NAME: &[u8] = b":authority";
const HUFFMAN_NAME: &[u8] = &[0xb8, 0x3b, 0x53, 0x39, 0xec, 0x32, 0x7d, 0x7f];

/// Element of a header block (RFC 7541, 6).
#[derive(Clone, Copy, PartialEq, Eq)]
enum Representation {
    /// Index of a whole field.
    Indexed,
    /// Field that is added to the table.
    Stored,
    /// New size of the table.
    SizeUpdate,
    /// Field that leaves the table unchanged.
    Literal,
}

impl Representation {
    fn of(first_byte: u8) -> Representation {
        match first_byte {
            0x80.. => Representation::Indexed,
            0x40.. => Representation::Stored,
            0x20.. => Representation::SizeUpdate,
            _ => Representation::Literal,
        }
    }

    /// Returns the bits of the first byte in which the index or the size begins.
    fn mask(self) -> u8 {
        match self {
            Representation::Indexed => 0x7f,
            Representation::Stored => 0x3f,
            Representation::SizeUpdate => 0x1f,
            Representation::Literal => 0x0f,
        }
    }
}

/// Removes the authorities from all header blocks of one connection. See the [module](self).
#[derive(Default)]
pub struct AuthorityRemover {
    /// One bit for each entry of the client's table, the newest in the lowest bit. It is set for an
    /// authority. The server allows a table of 4,096 bytes, and an entry takes at least 32.
    authorities: u128,
}

impl AuthorityRemover {
    /// Appends `block` without its authorities to `output`. Returns `None` if it is malformed.
    pub fn rewrite(&mut self, mut block: &[u8], output: &mut Vec<u8>) -> Option<()> {
        while let Some(&first_byte) = block.first() {
            let representation = Representation::of(first_byte);
            let mask = representation.mask();
            let number = read_integer(&mut block, mask)?;
            if representation == Representation::SizeUpdate {
                write_integer(output, first_byte, mask, number);
                continue;
            }
            let strings = block;
            let mut index = self.translate(number)?;
            if representation != Representation::Indexed {
                if number == 0 && read_string(&mut block)?.is_authority() {
                    index = AUTHORITY;
                }
                read_string(&mut block)?;
            }
            if index != AUTHORITY {
                write_integer(output, first_byte, mask, index);
                output.extend_from_slice(&strings[..strings.len() - block.len()]);
            }
            if representation == Representation::Stored {
                self.authorities = self.authorities << 1 | u128::from(index == AUTHORITY);
            }
        }
        Some(())
    }

    /// Returns the library's index for the client's, which is [`AUTHORITY`] for any authority.
    /// Returns `None` if no table has that many entries.
    fn translate(&self, index: usize) -> Option<usize> {
        let Some(position) = index.checked_sub(FIRST_DYNAMIC) else { return Some(index) };
        let entry = 1_u128.checked_shl(position.try_into().ok()?)?;
        if self.authorities & entry != 0 {
            return Some(AUTHORITY);
        }
        let newer_authorities = (self.authorities & (entry - 1)).count_ones();
        Some(index - newer_authorities as usize)
    }
}

/// String as it is on the wire (RFC 7541, 5.2).
struct EncodedString<'a> {
    is_huffman: bool,
    bytes: &'a [u8],
}

impl EncodedString<'_> {
    fn is_authority(&self) -> bool {
        self.bytes == if self.is_huffman { HUFFMAN_NAME } else { PLAIN_NAME }
    }
}

fn read_string<'a>(input: &mut &'a [u8]) -> Option<EncodedString<'a>> {
    let is_huffman = input.first()? & 0x80 != 0;
    let length = read_integer(input, 0x7f)?;
    Some(EncodedString { is_huffman, bytes: input.split_off(..length)? })
}

/// Reads an integer that begins in the bits `mask` of the next byte (RFC 7541, 5.1). Like the
/// library, it accepts at most four further bytes.
fn read_integer(input: &mut &[u8], mask: u8) -> Option<usize> {
    let mut number = usize::from(input.split_off_first()? & mask);
    if number < usize::from(mask) {
        return Some(number);
    }
    for shift in [0, 7, 14, 21] {
        let byte = input.split_off_first()?;
        number += usize::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(number);
        }
    }
    None
}

/// Writes an integer that begins in the bits `mask` of `first_byte`, whose other bits are kept.
fn write_integer(output: &mut Vec<u8>, first_byte: u8, mask: u8, number: usize) {
    let Some(mut rest) = number.checked_sub(usize::from(mask)) else {
        return output.push(first_byte & !mask | number as u8);
    };
    output.push(first_byte | mask);
    while rest >= 0x80 {
        output.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    output.push(rest as u8);
}
