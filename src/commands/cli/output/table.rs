//! Tables. A pipe gets every column, and each row on one line.
//!
//! A row that is wider than a terminal would continue under the wrong columns. So a terminal first
//! loses the table's optional columns, and then the text wraps within the remaining ones.

use comfy_table::presets::NOTHING;
use comfy_table::{ColumnConstraint, ContentArrangement};

use super::{escaped, styled_line, terminal_width};
use crate::failure::Failure;

/// Spaces between two columns.
const GAP: u16 = 2;

/// Table with a header and no borders.
pub struct Table {
    titles: Vec<String>,
    rows: Vec<Vec<String>>,
    /// Positions of the optional columns, the least useful first.
    optional: Vec<usize>,
}

impl Table {
    pub fn new(titles: &[&str]) -> Table {
        let titles = titles.iter().map(|title| title.to_uppercase()).collect();
        Table { titles, rows: Vec::new(), optional: Vec::new() }
    }

    /// Names the columns that a narrow terminal may lose, the least useful first.
    #[must_use]
    pub fn optional(self, titles: &[&str]) -> Table {
        let position = |title: &&str| self.titles.iter().position(|it| *it == title.to_uppercase());
        Table { optional: titles.iter().filter_map(position).collect(), ..self }
    }

    pub fn add_row(&mut self, cells: impl IntoIterator<Item = impl AsRef<str>>) {
        self.add_styled_row(cells.into_iter().map(escaped).collect());
    }

    pub fn add_rows<Row>(&mut self, rows: impl IntoIterator<Item = Row>)
    where
        Row: IntoIterator<Item: AsRef<str>>,
    {
        rows.into_iter().for_each(|row| self.add_row(row));
    }

    /// Adds a row with colours. Its other text must be [`escaped`].
    pub fn add_styled_row(&mut self, cells: Vec<String>) {
        self.rows.push(cells);
    }

    pub fn print(&self) -> Result<(), Failure> {
        self.lines(terminal_width()).iter().try_for_each(styled_line)
    }

    fn lines(&self, max_width: Option<u16>) -> Vec<String> {
        let mut table = comfy_table::Table::new();
        table.load_style(NOTHING).set_content_arrangement(ContentArrangement::Disabled);
        table.set_header(&self.titles).add_rows(&self.rows);
        for column in table.column_iter_mut() {
            column.set_padding((0, GAP));
        }
        if let Some(max_width) = max_width {
            let widths = table.column_max_content_widths();
            let dropped = columns_to_drop(&widths, GAP, &self.optional, max_width);
            for column in table.column_iter_mut().filter(|it| dropped.contains(&it.index)) {
                column.set_constraint(ColumnConstraint::Hidden);
            }
            // The gap after the last column is not printed.
            table.set_width(max_width.saturating_add(GAP));
            table.set_content_arrangement(ContentArrangement::Dynamic);
        }
        table.lines().map(|line| line.trim_end().to_owned()).collect()
    }
}

/// Returns the first of the `optional` columns, as many as must go for the others to fit.
pub fn columns_to_drop<'o>(
    widths: &[u16],
    gap: u16,
    optional: &'o [usize],
    max_width: u16,
) -> &'o [usize] {
    let fits_without = |count: &usize| {
        let kept = widths.iter().enumerate().filter(|(at, _)| !optional[..*count].contains(at));
        let total: u32 = kept.map(|(_, width)| u32::from(*width) + u32::from(gap)).sum();
        total <= u32::from(max_width) + u32::from(gap)
    };
    &optional[..(0..optional.len()).find(fits_without).unwrap_or(optional.len())]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(max_width: Option<u16>) -> Vec<String> {
        let mut table = Table::new(&["id", "pid", "note", "up"]).optional(&["pid", "up"]);
        table.add_row(["1", "4711", "is cut off", "5s"]);
        table.lines(max_width)
    }

    #[test]
    fn columns_go_in_their_order_and_only_if_necessary() {
        assert_eq!(lines(None), ["ID  PID   NOTE        UP", "1   4711  is cut off  5s"]);
        assert_eq!(lines(Some(24)), lines(None));
        assert_eq!(lines(Some(23))[1], "1   is cut off  5s");
        assert_eq!(lines(Some(17))[1], "1   is cut off");
    }

    #[test]
    fn the_text_of_a_required_column_wraps_and_stays_complete() {
        assert_eq!(lines(Some(11)), ["ID  NOTE", "1   is cut", "    off"]);
    }
}
