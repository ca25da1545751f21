//! The table of nodes.

use ratatui::layout::HorizontalAlignment::{self, Left, Right};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};

use super::text::{BOLD, DIM, seconds, style};
use super::view::{LogExtent, ViewState};
use kvraft_cli::output::columns_to_drop;
use kvraft_control::{NodeState, Role, State};
use kvraft_core_api::Capabilities;

/// Width of the bar that shows the progress of a node's log.
const BAR: usize = 14;

/// Minimum number of entries covered by the bar, counted from the newest.
const WINDOW: u64 = 64;

/// Least width and alignment of each column. The usual values fit, so that the table keeps still.
const COLUMNS: [(u16, HorizontalAlignment); 8] = [
    (6, Left),
    (12, Left),
    (9, Left),
    (4, Right),
    (8, Right),
    (5, Right),
    (BAR as u16, Left),
    (9, Left),
];

/// Columns that a narrow terminal loses, in this order: the log's bar, the commit index, the
/// believed leader and the lag.
const OPTIONAL_COLUMNS: [usize; 4] = [6, 4, 7, 5];

type Row = [Span<'static>; COLUMNS.len()];

pub fn lines(view: &ViewState, width: u16) -> Vec<Line<'static>> {
    let Capabilities { term_name, signatures, .. } = view.capabilities();
    let term = term_name.to_uppercase();
    let last = if signatures { "EVIDENCE" } else { "BELIEVES" };
    let titles = ["  NODE", "STATE", "ROLE", &term, "COMMIT", "LAG", "LOG", last];
    let mut rows = vec![(titles.map(|title| Span::raw(title.to_owned())), BOLD)];

    let extents: Vec<_> = view.nodes().iter().map(|node| view.extent(node)).collect();
    let most = extents.iter().flatten().map(LogExtent::behind).max().unwrap_or(0);
    let window = WINDOW.max(most.saturating_mul(6) / 5);
    for (node, extent) in view.nodes().iter().zip(extents) {
        let mut modifier = Modifier::empty();
        modifier.set(DIM, view.unknown_for(node).is_some());
        modifier.set(Modifier::REVERSED, Some(node.node) == view.selected);
        rows.push((row(view, node, extent, window), modifier));
    }

    let widths = Vec::from_iter(COLUMNS.iter().enumerate().map(|(at, (least, _))| {
        rows.iter().map(|(row, _)| row[at].width() as u16).fold(*least, u16::max)
    }));
    let dropped = columns_to_drop(&widths, 1, &OPTIONAL_COLUMNS, width);
    let line = |(row, modifier): (Row, Modifier)| {
        let cells = row.into_iter().enumerate().filter(|(at, _)| !dropped.contains(at));
        Line::from_iter(cells.map(|(at, cell)| padded(cell, widths[at], COLUMNS[at].1)))
            .patch_style(modifier)
    };
    rows.into_iter().map(line).collect()
}

fn padded(cell: Span<'static>, width: u16, alignment: HorizontalAlignment) -> Span<'static> {
    let width = usize::from(width);
    let text = match alignment {
        Right => format!("{:>width$} ", cell.content),
        _ => format!("{:<width$} ", cell.content),
    };
    cell.content(text)
}

fn row(view: &ViewState, node: &NodeState, extent: Option<LogExtent>, window: u64) -> Row {
    let mark = if Some(node.node) == view.selected { ">" } else { " " };
    let unknown = view.unknown_for(node);
    let state = match (unknown, node.state) {
        (Some(since), State::Running) => format!("unknown {}", seconds(since)),
        (Some(since), state) => format!("{} {}", state.as_str(), seconds(since)),
        (None, state) => state.as_str().to_owned(),
    };
    let report = node.report.as_ref();
    let core = view.capabilities();
    let role = view.status.as_ref().and_then(|status| status.describe_role(node)).unwrap_or("-");
    let role = role.replace(Role::PreCandidate.as_str(), "pre-cand.");
    let number = |value: Option<u64>| value.map_or("-".to_owned(), |value| value.to_string());
    let commit = report.map(|it| it.commit_index.0);
    let lag = extent.as_ref().map(LogExtent::behind);
    let believes = match (report.and_then(|it| it.leader), &view.status) {
        (_, Some(status)) if core.signatures => {
            if status.convicted().contains(&node.node) { "has lied" } else { "none" }.to_owned()
        }
        (Some(leader), Some(status)) if Some(leader) == status.leader => format!("{leader}"),
        (Some(leader), _) => format!("{leader} (stale)"),
        (None, _) => "nobody".to_owned(),
    };
    let bar = extent.map_or(String::new(), |LogExtent { committed, durable, last }| {
        let at = |index: u64| (index + window).saturating_sub(last) * BAR as u64 / window.max(1);
        bar(view.ascii, at(committed.min(durable)), at(durable), at(last))
    });
    let of_state = match node.state {
        State::Running if unknown.is_none() => style(Color::Green),
        State::Running | State::Starting | State::Stopping => style(Color::Yellow),
        State::Paused => style(Color::Magenta),
        _ => style(Color::Red),
    };
    let of_role = match report.map(|it| it.role) {
        Some(Role::Leader) if unknown.is_none() && core.stable_leader => {
            style(Color::Yellow).add_modifier(BOLD)
        }
        _ => Style::new(),
    };
    [
        Span::raw(format!("{mark} {}", node.node)),
        Span::styled(state, of_state),
        Span::styled(role, of_role),
        Span::raw(number(report.map(|it| it.term.0))),
        Span::raw(number(commit)),
        Span::raw(number(lag)),
        Span::raw(bar),
        Span::raw(believes),
    ]
}

/// Returns a bar of the committed entries, the durable entries and those that only the leader has.
fn bar(ascii: bool, committed: u64, durable: u64, last: u64) -> String {
    let [full, half, light] = if ascii { ['#', '=', '-'] } else { ['█', '▓', '░'] };
    (0..BAR as u64)
        .map(|at| match at {
            at if at < committed => full,
            at if at < durable => half,
            at if at < last => light,
            _ => ' ',
        })
        .collect()
}
