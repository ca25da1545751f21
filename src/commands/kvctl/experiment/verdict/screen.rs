//! Text that gives up its details until it fits a small terminal.

use kvraft_cli::failure::Failure;
use kvraft_cli::output;
use textwrap::core::display_width;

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

    /// Shortens the parts until they fit a terminal of this size, above `end` and a shell's prompt.
    /// The essential parts stay even if they do not fit.
    pub fn fit(&mut self, (columns, rows): (u16, u16), end: &str) {
        let room = usize::from(rows).saturating_sub(rows_of(end, columns) + 1);
        let mut order = Vec::from_iter(0..self.parts.len());
        order.retain(|index| self.parts[*index].importance != Importance::Essential);
        order.sort_by_key(|index| self.parts[*index].importance);
        for index in order {
            if self.parts.iter().map(|part| rows_of(&part.text, columns)).sum::<usize>() > room {
                self.parts[index].text = std::mem::take(&mut self.parts[index].short);
            }
        }
    }

    pub fn print(mut self) -> Result<(), Failure> {
        self.parts.retain(|part| !part.text.is_empty());
        self.parts.iter().try_for_each(|part| output::styled_line(&part.text))
    }
}

/// Counts the rows of `text`. The terminal itself breaks a command or a path that is too long.
fn rows_of(text: &str, columns: u16) -> usize {
    text.lines().map(|line| display_width(line).div_ceil(columns.into()).max(1)).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_that_is_wider_than_the_terminal_takes_several_rows() {
        for (width, is_kept) in [(80, true), (81, false)] {
            let mut screen = Screen::default();
            screen.add(Importance::Context, "x".repeat(width));
            screen.fit((80, 3), "verdict");
            assert_eq!(!screen.parts[0].text.is_empty(), is_kept, "{width} columns");
        }
    }
}
