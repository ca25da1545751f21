//! Styles and short texts that the parts of the screen share.

use std::env;
use std::time::Duration;

use ratatui::style::{Color, Modifier, Style};
use ratatui::text::Span;

use kvraft_cli::output::columns_to_drop;

pub fn style(color: Color) -> Style {
    match env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty()) {
        true => Style::new(),
        false => Style::new().fg(color),
    }
}

pub const BOLD: Modifier = Modifier::BOLD;
pub const DIM: Modifier = Modifier::DIM;

pub fn seconds(time: Duration) -> String {
    match time.as_secs() {
        0..=99 => format!("{} s", time.as_secs()),
        100..=5999 => format!("{} min", time.as_secs() / 60),
        _ => format!("{} h", time.as_secs() / 3600),
    }
}

/// Removes `optional` parts of a line, the least useful first, until the rest fits into `width`.
pub fn fit<'t>(parts: Vec<Span<'t>>, optional: &[usize], width: u16) -> Vec<Span<'t>> {
    let widths = Vec::from_iter(parts.iter().map(|part| part.width() as u16));
    let dropped = columns_to_drop(&widths, 0, optional, width);
    let kept = parts.into_iter().enumerate().filter(|(at, _)| !dropped.contains(at));
    kept.map(|(_, part)| part).collect()
}
