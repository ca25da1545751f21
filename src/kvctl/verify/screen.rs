//! Text that gives up its details until it fits a small terminal.

use kvraft_cli::failure::Failure;
use kvraft_cli::output;

/// Importance of a part. The least important ones are shortened first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Importance {
    Background,
    Context,
    Timeline,
    Evidence,
    Essential,
}

#[derive(Default)]
pub struct Screen {
    parts: Vec<Part>,
}

struct Part {
    importance: Importance,
    text: String,
    /// Replacement if there is too little room.
    short: String,
}

impl Screen {
    /// Adds text that is escaped and wrapped.
    pub fn add(&mut self, importance: Importance, text: String) {
        self.add_with_short_form(importance, text, String::new());
    }

    pub fn add_with_short_form(&mut self, importance: Importance, text: String, short: String) {
        self.parts.push(Part { importance, text, short });
    }

    /// Prints at most this many rows, unless the essential parts alone have more.
    pub fn print(mut self, rows: usize) -> Result<(), Failure> {
        let mut order = Vec::from_iter(0..self.parts.len());
        order.retain(|index| self.parts[*index].importance != Importance::Essential);
        order.sort_by_key(|index| self.parts[*index].importance);
        for index in order {
            if self.parts.iter().map(|part| part.text.lines().count()).sum::<usize>() > rows {
                self.parts[index].text = std::mem::take(&mut self.parts[index].short);
            }
        }
        self.parts.retain(|part| !part.text.is_empty());
        self.parts.iter().try_for_each(|part| output::styled_line(&part.text))
    }
}
