//! Violations of the whole messages, in a [`History`](crate::History) that omits those messages.
//!
//! That released type has no field for them. So it gets a key without operations for each violated
//! property, under a name that is reserved for this purpose.

use super::{Property, Violation};
use crate::explanation::Explanation;
use crate::history::{Key, KeyKind};

pub(crate) fn key(property: Property) -> Key {
    Key { kind: KeyKind::Data, name: format!("(whole messages: {})", property.name()) }
}

/// Returns the violation for which a key without operations stands.
pub(super) fn violation(unused: &Key) -> Option<Violation> {
    let property = Property::ALL.into_iter().find(|property| key(*property) == *unused)?;
    let why = "The whole requests and responses contradict each other. A `History` omits them, so \
               pass the text to `check` for the explanation.";
    let story = Explanation { lines: Vec::new(), why: why.to_owned() };
    Some(Violation { property, part: Vec::new(), story })
}
