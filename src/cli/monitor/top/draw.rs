//! Drawing of the screen. It fits into 80 columns and 24 rows, and its colours only repeat what the
//! text says.

use std::env;
use std::time::Duration;

use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Clear, Paragraph};

use super::sparkline;
use super::view::{HISTORY_WINDOW, LogExtent, Panel, ViewState};
use crate::common::units::timestamp;
use kvraft_chaos::Fault;
use kvraft_consensus::Capabilities;
use kvraft_control::{EventKind, Health, NodeState, Role, State, Throughput};
use kvraft_text::unix_millis;
use kvraft_types::NodeId;

/// Width of the bar that shows the progress of a node's log.
const BAR: usize = 14;

/// Width of each of the three charts for the last two minutes.
const HISTORY_CELLS: usize = 16;

/// Minimum number of entries covered by the bar, counted from the newest.
const WINDOW: u64 = 64;

/// Minimum number of rows for events if links are shown as well.
const MIN_EVENT_ROWS: u16 = 4;

const SHORT_KEYS: &str =
    "p pause  r resume  k kill  s stop  i isolate  d delay  h heal  ? keys  q quit";

const KEYS: &str = "\
arrows, 1-9   select a node                 Tab           links, events, both
p  pause it (SIGSTOP)                       PgUp, PgDn    scroll the events
r  resume it                                Esc           back to the newest
k  kill it; it restarts at once             h             heal everything
s  stop it, or start it                     y             force refused action
x  restart it                               ?             this help
i  isolate it                               q, Ctrl-C     quit
d  delay its links by 100 ms
l  drop 30 % of its messages
t  transfer leadership to it                any key closes this";

fn style(color: Color) -> Style {
    match env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty()) {
        true => Style::new(),
        false => Style::new().fg(color),
    }
}

/// Maximum number of lines in the footer.
const MAX_FOOTER_LINES: usize = 6;

/// Maximum number of lines for the problems of the cluster.
const MAX_PROBLEM_LINES: usize = 2;

const BOLD: Modifier = Modifier::BOLD;
const DIM: Modifier = Modifier::DIM;

/// Draws the whole screen.
pub fn screen(frame: &mut Frame<'_>, view: &ViewState) {
    let nodes = view.nodes().len() as u16;
    let footer_lines = footer(view, frame.area().width);
    let problems = problem_lines(view, frame.area().width);
    let heights = [2 + problems.len() as u16, nodes + 1, 1, 0, footer_lines.len() as u16];
    let [head, table, history, rest, foot] = Layout::vertical(heights.map(|height| match height {
        0 => Constraint::Fill(1),
        height => Constraint::Length(height),
    }))
    .areas(frame.area());
    header(frame, head, view, problems);
    frame.render_widget(Paragraph::new(node_lines(view)), table);
    frame.render_widget(Paragraph::new(history_line(view)), history);
    let links = nodes + 1;
    let both = view.panel == Panel::Both && rest.height >= links + 1 + MIN_EVENT_ROWS;
    let height = match view.panel {
        Panel::Links => rest.height,
        Panel::Both if both => links + 1,
        Panel::Both | Panel::Events => 0,
    };
    let [above, below] =
        Layout::vertical([Constraint::Length(height), Constraint::Fill(1)]).areas(rest);
    frame.render_widget(Paragraph::new(link_lines(view)), above);
    frame.render_widget(Paragraph::new(event_lines(view, below.height)), below);
    frame.render_widget(Paragraph::new(footer_lines), foot);
    if view.help {
        help(frame);
    }
}

fn capabilities(view: &ViewState) -> Capabilities {
    view.status.as_ref().map(|status| status.consensus()).unwrap_or_default().capabilities()
}

fn header(frame: &mut Frame<'_>, area: Rect, view: &ViewState, problems: Vec<Line<'static>>) {
    let (Some(status), Some(report)) = (&view.status, &view.health) else {
        frame.render_widget(Paragraph::new("waiting for the supervisor …"), area);
        return;
    };
    let leader = status.leader.map_or("nobody".to_owned(), |id| format!("node {id}"));
    let total = view.total();
    let mut first = vec![
        Span::styled(status.name.to_string(), BOLD),
        Span::styled(view.foreign_engine.map_or_else(String::new, |it| format!(" ({it})")), BOLD),
        Span::raw(match capabilities(view).stable_leader {
            false => format!(" BFT, view {}  ", status.term),
            true => format!(" {leader} leads, term {}  ", status.term),
        }),
    ];
    match (view.unreachable_for(), report.health) {
        (Some(since), _) => first.push(Span::styled(
            format!("UNKNOWN: no supervisor for {}", seconds(since)),
            style(Color::Red).add_modifier(BOLD),
        )),
        (None, Health::NotReady) => first.push(Span::styled("NOT READY", style(Color::Red))),
        (None, health) => {
            let color = if health == Health::Ready { Color::Green } else { Color::Yellow };
            first.push(Span::styled(health.to_string(), style(color)));
        }
    }
    let commit = if total.commits > 0.0 { short(total.commit) } else { "-".to_owned() };
    first.push(Span::raw(format!(
        "  write {:.0}/s {commit}  read {:.0}/s  fail {:.0}/s",
        total.writes, total.reads, total.failed,
    )));
    let lines = [vec![Line::from(first)], problems, vec![fault_line(view)]].concat();
    frame.render_widget(Paragraph::new(lines), area);
}

/// Returns the problems that the table of nodes does not show.
fn problem_lines(view: &ViewState, width: u16) -> Vec<Line<'static>> {
    let problems = view.health.iter().flat_map(|report| &report.problems);
    let causes = problems.filter(|problem| problem.kind.label().is_some());
    let details: Vec<_> = causes.map(|problem| problem.detail.as_str()).collect();
    if details.is_empty() || view.unreachable_for().is_some() {
        return Vec::new();
    }
    let text = details.join("; ");
    let lines = textwrap::wrap(&text, usize::from(width.max(1)));
    let shown = lines.into_iter().take(MAX_PROBLEM_LINES);
    shown.map(|line| Line::styled(line.into_owned(), style(Color::Red))).collect()
}

fn fault_line(view: &ViewState) -> Line<'static> {
    let mut words: Vec<_> = view.faults.iter().map(|it| format!("{} {it}", it.id)).collect();
    words.extend(view.client_faults.iter().map(|it| format!("{} {it}", it.id)));
    if words.is_empty() {
        return Line::styled("no active faults", DIM);
    }
    let text = format!("FAULTS {}", words.join("; "));
    Line::styled(text, style(Color::Magenta).add_modifier(BOLD))
}

/// Returns the charts for the last two minutes. Each one is scaled to its own maximum.
fn history_line(view: &ViewState) -> Line<'static> {
    let end = unix_millis();
    let span = (end.saturating_sub(HISTORY_WINDOW.as_millis() as u64), end);
    let row = |name: &str, of: fn(&Throughput) -> Option<f64>| {
        let figures =
            view.history.iter().filter_map(|sample| Some((sample.at_millis, of(sample)?)));
        format!("  {name} {}", sparkline::line(figures, span, HISTORY_CELLS, view.ascii))
    };
    let rows = [
        row("write", |sample| sample.writes),
        row("read", |sample| sample.reads),
        row("fail", |sample| sample.failed),
    ];
    Line::styled(format!("  2 min{}", rows.concat()), DIM)
}

fn node_lines(view: &ViewState) -> Vec<Line<'static>> {
    let Capabilities { term_name, signatures, .. } = capabilities(view);
    let (term, last) =
        (&term_name.to_uppercase(), if signatures { "EVIDENCE" } else { "BELIEVES" });
    let head = format!(
        "  {:<4} {:<13} {:<9} {:>5} {:>8} {:>6}  {:<BAR$}  {}",
        "NODE", "STATE", "ROLE", term, "COMMIT", "LAG", "LOG", last,
    );
    let mut lines = vec![Line::styled(head, BOLD)];
    let extents: Vec<_> = view.nodes().iter().map(|node| view.extent(node)).collect();
    let most = extents.iter().flatten().map(LogExtent::behind).max().unwrap_or(0);
    let window = WINDOW.max(most.saturating_mul(6) / 5);
    let nodes = view.nodes().iter().zip(extents);
    lines.extend(nodes.map(|(node, extent)| node_line(view, node, extent, window)));
    lines
}

fn node_line(
    view: &ViewState,
    node: &NodeState,
    extent: Option<LogExtent>,
    window: u64,
) -> Line<'static> {
    let chosen = Some(node.node) == view.selected;
    let mark = if chosen { ">" } else { " " };
    let unknown = view.unknown_for(node);
    let state = match (unknown, node.state) {
        (Some(since), State::Running) => format!("unknown {}", seconds(since)),
        (Some(since), state) => format!("{} {}", state.as_str(), seconds(since)),
        (None, state) => state.as_str().to_owned(),
    };
    let (report, core) = (node.report.as_ref(), capabilities(view));
    let role = match report.map(|it| it.role) {
        Some(_) if !core.stable_leader => "voter".to_owned(),
        Some(Role::PreCandidate) => "pre-cand.".to_owned(),
        Some(role) => role.to_string(),
        None => "-".to_owned(),
    };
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
    let term = number(report.map(|it| it.term.0));
    let mut line = Line::from(vec![
        Span::raw(format!("{mark} {:<4} ", node.node)),
        Span::styled(format!("{state:<13} "), of_state),
        Span::styled(format!("{role:<9} "), of_role),
        Span::raw(format!("{term:>5} {:>8} {:>6}  ", number(commit), number(lag))),
        Span::raw(format!("{bar:<BAR$}  ")),
        Span::raw(believes),
    ]);
    if unknown.is_some() {
        line = line.patch_style(DIM);
    }
    if chosen {
        line = line.patch_style(Modifier::REVERSED);
    }
    line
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

/// Returns a table of the links, from rows to columns, with messages per second and delivery time.
fn link_lines(view: &ViewState) -> Vec<Line<'static>> {
    const CELL: usize = 13;
    let ids: Vec<NodeId> = view.nodes().iter().map(|node| node.node).collect();
    let arrow = if view.ascii { ">" } else { "→" };
    let head = ids.iter().map(|id| format!("{:>CELL$}", format!("{arrow} {id}")));
    let mut lines = vec![Line::styled(format!("  LINKS {}", head.collect::<String>()), BOLD)];
    for from in &ids {
        let rates = view.rates.of(*from);
        let mut spans = vec![Span::raw(format!("  {from:<6}"))];
        for to in &ids {
            let faulty = fault_on(&view.faults, *from, *to);
            let rate = rates.links.get(to).copied().unwrap_or_default();
            let took = rate.delivery.map_or(String::new(), short);
            let text = match faulty {
                _ if from == to => String::new(),
                Some(word) => format!("{word} {:.0}/s", rate.messages),
                None => format!("{:.0}/s {took}", rate.messages),
            };
            let of = if faulty.is_some() { style(Color::Magenta) } else { Style::new() };
            spans.push(Span::styled(format!(" {:>width$}", text.trim_end(), width = CELL - 1), of));
        }
        lines.push(Line::from(spans));
    }
    lines
}

/// Returns a word for the fault injected on a link, if there is one.
fn fault_on(faults: &[Fault], from: NodeId, to: NodeId) -> Option<&'static str> {
    let fault = faults.iter().find(|fault| fault.links.contains(&(from, to)))?;
    let policy = &fault.policy;
    Some(match policy {
        _ if policy.cut => "CUT",
        _ if policy.stall => "STALL",
        _ if policy.loss > 0.0 => "LOSS",
        _ if !policy.delay.is_zero() => "DELAY",
        _ => "FAULT",
    })
}

fn event_lines(view: &ViewState, height: u16) -> Vec<Line<'static>> {
    let rows = usize::from(height).saturating_sub(1);
    let end = view.events.len().saturating_sub(view.scroll_back);
    let begin = end.saturating_sub(rows);
    let title = match view.scroll_back {
        0 => "  EVENTS".to_owned(),
        back => format!("  EVENTS, {back} newer ones below: Esc"),
    };
    let mut lines = vec![Line::styled(title, BOLD)];
    lines.extend(view.events.range(begin..end).map(|event| {
        let node = event.node.map_or("-".to_owned(), |id| format!("node {id}"));
        // Show only the time of day.
        let time = timestamp(event.time_millis);
        let time = time.split_once('T').or(time.split_once(' ')).map_or(&*time, |it| it.1);
        let of = match event.kind {
            EventKind::LeaderChanged => style(Color::Yellow),
            EventKind::LeaderLost
            | EventKind::LiarConvicted
            | EventKind::NodeCrashLooping
            | EventKind::TrialViolation
            | EventKind::AlertFires => style(Color::Red),
            EventKind::FaultBegan | EventKind::FaultEnded => style(Color::Magenta),
            _ => Style::new(),
        };
        let text = format!("  {time:<13} {node:<7} {:<19} {}", event.kind, event.detail);
        Line::styled(text, of)
    }));
    lines
}

/// Returns the latest message, wrapped into at most `MAX_FOOTER_LINES` lines.
fn footer(view: &ViewState, width: u16) -> Vec<Line<'static>> {
    let (text, text_style) = match (view.supervisor_error(), &view.message) {
        (Some(error), _) => (error, style(Color::Red).add_modifier(BOLD)),
        (None, Some(message)) => (message.as_str(), Style::new().add_modifier(BOLD)),
        (None, None) => (SHORT_KEYS, Style::new().add_modifier(DIM)),
    };
    let lines = textwrap::wrap(text, usize::from(width.max(1)));
    lines
        .into_iter()
        .take(MAX_FOOTER_LINES)
        .map(|line| Line::styled(line.into_owned(), text_style))
        .collect()
}

fn help(frame: &mut Frame<'_>) {
    let lines: Vec<Line<'_>> = KEYS.lines().map(Line::raw).collect();
    let (width, height) = (80.min(frame.area().width), lines.len() as u16 + 2);
    let area = frame.area();
    let popup = Rect {
        x: (area.width - width) / 2,
        y: area.height.saturating_sub(height) / 2,
        width,
        height: height.min(area.height),
    };
    frame.render_widget(Clear, popup);
    let block = ratatui::widgets::Block::bordered().title(" Keys ");
    frame.render_widget(Paragraph::new(lines).block(block), popup);
}

fn seconds(time: Duration) -> String {
    match time.as_secs() {
        0..=99 => format!("{} s", time.as_secs()),
        100..=5999 => format!("{} min", time.as_secs() / 60),
        _ => format!("{} h", time.as_secs() / 3600),
    }
}

fn short(time: Duration) -> String {
    match time.as_micros() {
        0..=9_999 => format!("{:.1}ms", time.as_secs_f64() * 1e3),
        10_000..=999_999 => format!("{}ms", time.as_millis()),
        _ => format!("{:.1}s", time.as_secs_f64()),
    }
}
