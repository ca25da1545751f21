//! Violations of the whole messages, in a [`History`] that omits those messages.
//!
//! That released type has no field for them. So it gets a key without operations for each violated
//! property, under a name that is reserved for this purpose.

use super::{Property, Subject, SubjectVerdict, Violation};
use crate::explanation::Explanation;
use crate::history::{History, Key, KeyKind};

pub(crate) fn key(property: Property) -> Key {
    Key { kind: KeyKind::Data, name: format!("(whole messages: {})", property.name()) }
}

/// Returns a violated subject for each such key of a history.
pub(super) fn subjects(history: &History) -> impl Iterator<Item = Subject> {
    Property::ALL.into_iter().filter_map(|property| {
        let reserved = key(property);
        let index = history.keys.iter().rposition(|it| *it == reserved)?;
        let why = "The whole requests and responses contradict each other. A `History` omits them, \
                   so pass the text to `check` for the explanation.";
        let story = Explanation { lines: Vec::new(), why: why.to_owned() };
        let violation = Box::new(Violation { property, part: Vec::new(), story });
        Some(Subject { keys: vec![index], verdict: SubjectVerdict::Violated(violation) })
    })
}
