//! Meaning of the keys.

use std::time::Duration;

use ratatui::crossterm::event::{Event, KeyCode, KeyEventKind, KeyModifiers};

use super::action::{ActionKind, UserAction};
use super::view::{Panel, ViewState};
use kvraft_control::{Action, State};
use kvraft_types::NodeId;

/// Request of the user.
#[derive(Clone, Debug, PartialEq)]
pub enum KeyCommand {
    Quit,
    Run(UserAction),
    Show(ViewChange),
}

/// Change of the view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ViewChange {
    /// Moves the selection by this number of nodes.
    MoveSelection(isize),
    Node(NodeId),
    NextPanel,
    /// Scrolls the events back by this number.
    ScrollBack(isize),
    Help(bool),
}

impl ViewChange {
    pub fn apply(self, view: &mut ViewState) {
        match self {
            ViewChange::MoveSelection(steps) => view.move_selection(steps),
            ViewChange::Node(id) if view.node(id).is_some() => view.selected = Some(id),
            ViewChange::Node(_) => {}
            ViewChange::NextPanel => {
                view.panel = match view.panel {
                    Panel::Both => Panel::Links,
                    Panel::Links => Panel::Events,
                    Panel::Events => Panel::Both,
                }
            }
            ViewChange::ScrollBack(steps) => {
                view.scroll_back =
                    view.scroll_back.saturating_add_signed(steps).min(view.events.len());
            }
            ViewChange::Help(shown) => view.help = shown,
        }
    }
}

/// Delay and loss that the keys `d` and `l` inject.
const DELAY: Duration = Duration::from_millis(100);
const LOSS: f64 = 0.3;

/// Number of events by which PageUp scrolls.
const PAGE: isize = 10;

/// Returns the meaning of `input`, if it has one.
pub fn command_for(view: &ViewState, input: &Event) -> Option<KeyCommand> {
    let Event::Key(key) = input else { return None };
    if key.kind == KeyEventKind::Release {
        return None;
    }
    let interrupts =
        key.modifiers.contains(KeyModifiers::CONTROL) && key.code == KeyCode::Char('c');
    if interrupts {
        return Some(KeyCommand::Quit);
    }
    if view.help {
        return Some(KeyCommand::Show(ViewChange::Help(false)));
    }
    let show = |change| Some(KeyCommand::Show(change));
    match key.code {
        KeyCode::Char('q') => Some(KeyCommand::Quit),
        KeyCode::Esc if view.scroll_back > 0 => {
            show(ViewChange::ScrollBack(-(view.scroll_back as isize)))
        }
        KeyCode::Char('?') => show(ViewChange::Help(true)),
        KeyCode::Up | KeyCode::Left => show(ViewChange::MoveSelection(-1)),
        KeyCode::Down | KeyCode::Right => show(ViewChange::MoveSelection(1)),
        KeyCode::Char(digit @ '1'..='9') => {
            show(ViewChange::Node(NodeId(u64::from(digit as u8 - b'0'))))
        }
        KeyCode::Tab => show(ViewChange::NextPanel),
        KeyCode::PageUp => show(ViewChange::ScrollBack(PAGE)),
        KeyCode::PageDown => show(ViewChange::ScrollBack(-PAGE)),
        KeyCode::Char('y') => view.guarded.clone().map(KeyCommand::Run),
        KeyCode::Char('h') => {
            Some(KeyCommand::Run(UserAction { kind: ActionKind::HealAll, yes: false }))
        }
        KeyCode::Char(letter) => {
            let what = node_action(view, letter)?;
            Some(KeyCommand::Run(UserAction { kind: what, yes: false }))
        }
        _ => None,
    }
}

/// Returns the action of a letter on the selected node.
fn node_action(view: &ViewState, letter: char) -> Option<ActionKind> {
    let node = view.selected?;
    let state = view.node(node)?.state;
    let act = |action| Some(ActionKind::Act(node, action));
    match letter {
        'p' => act(Action::Pause),
        'r' => act(Action::Resume),
        'k' => act(Action::Kill),
        's' if matches!(state, State::Stopped | State::CrashLooping) => act(Action::Start),
        's' => act(Action::Stop),
        'x' => act(Action::Restart),
        'i' => Some(ActionKind::Isolate(node)),
        'd' => Some(ActionKind::Delay(node, DELAY)),
        'l' => Some(ActionKind::Lose(node, LOSS)),
        't' => Some(ActionKind::Transfer(node)),
        _ => None,
    }
}
