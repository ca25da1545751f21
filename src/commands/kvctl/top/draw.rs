//! Drawing of the screen. A terminal that is too narrow for a line loses its least useful parts.
//! The colours only repeat what the text says.

use std::time::Duration;

use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Style};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Clear, Paragraph};
use textwrap::WordSplitter;

use super::nodes;
use super::text::{BOLD, DIM, fit, seconds, style};
use super::view::{HISTORY_WINDOW, Panel, ViewState};
use kvraft_chaos::Fault;
use kvraft_cli::common::sparkline;
use kvraft_cli::common::units::timestamp;
use kvraft_cli::output::wrap::{restore_spaces, unbreakable};
use kvraft_control::{Event, EventKind, Health, Throughput};
use kvraft_text::unix_millis;
use kvraft_types::NodeId;

/// Width of each of the three charts for the last two minutes.
const HISTORY_CELLS: usize = 16;

/// Minimum number of rows for events if links are shown as well.
const MIN_EVENT_ROWS: u16 = 4;

/// Maximum number of lines of one event.
const MAX_EVENT_LINES: usize = 2;

/// Width from which events have room for milliseconds, and for their kind as a column.
const WIDTH_FOR_EVENT_COLUMNS: u16 = 120;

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

/// Maximum number of lines in the footer.
const MAX_FOOTER_LINES: usize = 6;

/// Maximum number of lines for the problems of the cluster, and for its faults.
const MAX_PROBLEM_LINES: usize = 2;

/// Draws the whole screen.
pub fn screen(frame: &mut Frame<'_>, view: &ViewState) {
    let nodes = view.nodes().len() as u16;
    let width = frame.area().width;
    let footer_lines = footer(view, width);
    let problems = diagnosis_lines(view, width);
    let heights = [1 + problems.len() as u16, nodes + 1, 1, 0, footer_lines.len() as u16];
    let [head, table, history, rest, foot] = Layout::vertical(heights.map(|height| match height {
        0 => Constraint::Fill(1),
        height => Constraint::Length(height),
    }))
    .areas(frame.area());
    header(frame, head, view, problems);
    frame.render_widget(Paragraph::new(nodes::lines(view, width)), table);
    frame.render_widget(Paragraph::new(history_line(view, width)), history);
    let links = nodes + 1;
    let both = view.panel == Panel::Both && rest.height >= links + 1 + MIN_EVENT_ROWS;
    let height = match view.panel {
        Panel::Links => rest.height,
        Panel::Both if both => links + 1,
        Panel::Both | Panel::Events => 0,
    };
    let [above, below] =
        Layout::vertical([Constraint::Length(height), Constraint::Fill(1)]).areas(rest);
    frame.render_widget(Paragraph::new(link_lines(view, width)), above);
    frame.render_widget(Paragraph::new(event_lines(view, below)), below);
    frame.render_widget(Paragraph::new(footer_lines), foot);
    if view.help {
        help(frame);
    }
}

fn header(frame: &mut Frame<'_>, area: Rect, view: &ViewState, problems: Vec<Line<'static>>) {
    let Some(status) = &view.status else {
        frame.render_widget(Paragraph::new("waiting for the supervisor …"), area);
        return;
    };
    let leader = status.leader.map_or("nobody".to_owned(), |id| format!("node {id}"));
    let total = view.total();
    let mut first = vec![
        Span::styled(status.name.to_string(), BOLD),
        Span::styled(view.foreign_engine.map_or_else(String::new, |it| format!(" ({it})")), BOLD),
        Span::raw(match view.capabilities().stable_leader {
            false => format!(" BFT, view {}  ", status.term),
            true => format!(" {leader} leads, term {}  ", status.term),
        }),
    ];
    match (view.unreachable_for(), status.health.health) {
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
    let decimals = usize::from(total.failed > 0.0 && total.failed < 10.0);
    let writes = first.len();
    first.extend([
        Span::raw(format!("  write {:.0}/s", total.writes)),
        Span::raw(format!(" {commit}")),
        Span::raw(format!("  read {:.0}/s", total.reads)),
        Span::raw(format!("  fail {:.decimals$}/s", total.failed)),
    ]);
    // The latency goes first, then the reads, the failures and the writes.
    let first = fit(first, &[writes + 1, writes + 2, writes + 3, writes], area.width);
    let lines = [vec![Line::from(first)], problems].concat();
    frame.render_widget(Paragraph::new(lines), area);
}

/// Returns the diagnosis, with the faults as its causes, and the remedy.
fn diagnosis_lines(view: &ViewState, width: u16) -> Vec<Line<'static>> {
    let faults = fault_lines(view, width);
    let trouble = view.trouble.as_ref().filter(|_| view.unreachable_for().is_none());
    let Some((diagnosis, remedy)) = trouble else { return faults };
    let color = if diagnosis.headline.accepts_writes() { Color::Yellow } else { Color::Red };
    let symptoms = diagnosis.clone().without_causes();
    let mut lines = Vec::new();
    if !symptoms.is_healthy() {
        lines = wrap(&symptoms.to_string(), width, MAX_PROBLEM_LINES, style(color));
    }
    let commands = Vec::from_iter(remedy.commands.iter().map(|it| unbreakable(&it.to_string())));
    let next = format!("next: {}: {}", remedy.text, commands.join("; "));
    let next = next.trim_end_matches(": ");
    [lines, faults, wrap(next, width, MAX_PROBLEM_LINES, style(Color::Cyan))].concat()
}

/// Breaks `text` into at most `max_lines` lines, and marks the place at which it is cut.
fn wrap(text: &str, width: u16, max_lines: usize, style: Style) -> Vec<Line<'static>> {
    const MARK: &str = "...";
    let width = usize::from(width.max(1));
    let options = textwrap::Options::new(width).word_splitter(WordSplitter::NoHyphenation);
    let mut lines =
        Vec::from_iter(textwrap::wrap(text, options).iter().map(|it| restore_spaces(it)));
    if lines.len() > max_lines {
        lines.truncate(max_lines);
        let last = lines.pop().unwrap_or_default();
        let kept = last.chars().take(width.saturating_sub(MARK.len()));
        lines.push(kept.chain(MARK.chars()).collect());
    }
    lines.into_iter().map(|line| Line::styled(line, style)).collect()
}

fn fault_lines(view: &ViewState, width: u16) -> Vec<Line<'static>> {
    let mut words: Vec<_> = view.faults.iter().map(|it| format!("{} {it}", it.id)).collect();
    words.extend(view.client_faults.iter().map(|it| format!("{} {it}", it.id)));
    if words.is_empty() {
        return vec![Line::styled("no active faults", DIM)];
    }
    let text = format!("FAULTS {}", words.join("; "));
    wrap(&text, width, MAX_PROBLEM_LINES, style(Color::Magenta).add_modifier(BOLD))
}

/// Returns the charts for the last two minutes. Each one is scaled to its own maximum.
fn history_line(view: &ViewState, width: u16) -> Line<'static> {
    let end = unix_millis();
    let span = (end.saturating_sub(HISTORY_WINDOW.as_millis() as u64), end);
    let row = |name: &str, of: fn(&Throughput) -> Option<f64>| {
        let figures =
            view.history.iter().filter_map(|sample| Some((sample.at_millis, of(sample)?)));
        let chart = sparkline::line(figures, span, HISTORY_CELLS, view.ascii);
        Span::raw(format!("  {name} {chart}"))
    };
    let parts = vec![
        Span::raw("  2 min"),
        row("write", |sample| sample.writes),
        row("read", |sample| sample.reads),
        row("fail", |sample| sample.failed),
    ];
    // The reads go first, then the failures.
    Line::from(fit(parts, &[2, 3], width)).style(DIM)
}

/// Returns a table of the links, from rows to columns, with messages per second and delivery time.
/// Narrow cells have only a link's fault, or else its messages.
fn link_lines(view: &ViewState, width: u16) -> Vec<Line<'static>> {
    const FULL_CELL: usize = 13;
    const TITLE: &str = "  LINKS ";
    let ids: Vec<NodeId> = view.nodes().iter().map(|node| node.node).collect();
    let room = usize::from(width).saturating_sub(TITLE.len()) / ids.len().max(1);
    let cell = room.clamp(1, FULL_CELL);
    let arrow = if view.ascii { ">" } else { "→" };
    let head = ids.iter().map(|id| format!("{:>cell$}", format!("{arrow} {id}")));
    let mut lines = vec![Line::styled(format!("{TITLE}{}", head.collect::<String>()), BOLD)];
    for from in &ids {
        let rates = view.rates.of(*from);
        let mut spans = vec![Span::raw(format!("  {from:<6}"))];
        for to in &ids {
            let faulty = fault_on(&view.faults, *from, *to);
            let rate = rates.links.get(to).copied().unwrap_or_default();
            let took = rate.delivery.map_or(String::new(), short);
            let text = match faulty {
                _ if from == to => String::new(),
                Some(word) if cell < FULL_CELL => word.to_owned(),
                None if cell < FULL_CELL => format!("{:.0}/s", rate.messages),
                Some(word) => format!("{word} {:.0}/s", rate.messages),
                None => format!("{:.0}/s {took}", rate.messages),
            };
            let of = if faulty.is_some() { style(Color::Magenta) } else { Style::new() };
            spans.push(Span::styled(format!(" {:>width$}", text.trim_end(), width = cell - 1), of));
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

fn event_lines(view: &ViewState, area: Rect) -> Vec<Line<'static>> {
    let title = match view.scroll_back {
        0 => "  EVENTS".to_owned(),
        back => format!("  EVENTS, {back} newer ones below: Esc"),
    };
    let rows = usize::from(area.height).saturating_sub(1);
    let mut lines = Vec::new();
    for event in view.events.iter().rev().skip(view.scroll_back) {
        let own = lines_of_event(event, area.width, rows);
        if lines.len() + own.len() > rows {
            break;
        }
        lines.splice(..0, own);
    }
    lines.insert(0, Line::styled(title, BOLD));
    lines
}

/// Returns an event in at most `rows` lines.
fn lines_of_event(event: &Event, width: u16, rows: usize) -> Vec<Line<'static>> {
    let node = event.node.map_or("-".to_owned(), |id| format!("node {id}"));
    // Show only the time of day.
    let time = timestamp(event.time_millis);
    let time = time.split_once('T').map_or(&*time, |it| it.1);
    let Event { kind, detail, .. } = event;
    let (start, text) = if width >= WIDTH_FOR_EVENT_COLUMNS {
        (format!("  {time:<13} {node:<7} {kind:<19} "), detail.clone())
    } else {
        let seconds = time.split('.').next().unwrap_or(time);
        let colon = if detail.is_empty() { "" } else { ": " };
        (format!("  {seconds} {node:<6} "), format!("{kind}{colon}{detail}"))
    };
    let of_kind = match kind {
        EventKind::LeaderChanged => style(Color::Yellow),
        EventKind::LeaderLost
        | EventKind::LiarConvicted
        | EventKind::NodeCrashLooping
        | EventKind::TrialViolation
        | EventKind::AlertFires => style(Color::Red),
        EventKind::FaultBegan | EventKind::FaultEnded => style(Color::Magenta),
        _ => Style::new(),
    };
    let room = width.saturating_sub(start.len() as u16);
    let mut lines = wrap(&text, room, rows.clamp(1, MAX_EVENT_LINES), of_kind);
    for (at, line) in lines.iter_mut().enumerate() {
        let margin = if at == 0 { start.clone() } else { " ".repeat(start.len()) };
        line.spans.insert(0, margin.into());
    }
    lines
}

/// Returns the latest message, wrapped into at most `MAX_FOOTER_LINES` lines.
fn footer(view: &ViewState, width: u16) -> Vec<Line<'static>> {
    let (text, text_style) = match (view.supervisor_error(), &view.message) {
        (Some(error), _) => (error, style(Color::Red).add_modifier(BOLD)),
        (None, Some(message)) => (message.as_str(), Style::new().add_modifier(BOLD)),
        (None, None) => (SHORT_KEYS, Style::new().add_modifier(DIM)),
    };
    wrap(text, width, MAX_FOOTER_LINES, text_style)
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

fn short(time: Duration) -> String {
    match time.as_micros() {
        0..=9_999 => format!("{:.1}ms", time.as_secs_f64() * 1e3),
        10_000..=999_999 => format!("{}ms", time.as_millis()),
        _ => format!("{:.1}s", time.as_secs_f64()),
    }
}
