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
}

/// Delay and loss that the keys `d` and `l` inject.
const DELAY: Duration = Duration::from_millis(100);
const LOSS: f64 = 0.3;

/// Number of events by which PageUp scrolls.
const PAGE: usize = 10;

/// Applies a key that only changes the view, or returns what the key requests.
pub fn press(view: &mut ViewState, input: &Event) -> Option<KeyCommand> {
    let Event::Key(key) = input else { return None };
    if key.kind == KeyEventKind::Release {
        return None;
    }
    let run = |kind| KeyCommand::Run(UserAction { kind, yes: false });
    match key.code {
        KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => {
            return Some(KeyCommand::Quit);
        }
        _ if view.help => view.help = false,
        KeyCode::Char('?') => view.help = true,
        KeyCode::Up | KeyCode::Left => view.move_selection(-1),
        KeyCode::Down | KeyCode::Right => view.move_selection(1),
        KeyCode::Char(digit @ '1'..='9') => {
            let id = NodeId(u64::from(digit as u8 - b'0'));
            view.selected = view.node(id).map(|node| node.node).or(view.selected);
        }
        KeyCode::Tab => {
            view.panel = match view.panel {
                Panel::Both => Panel::Links,
                Panel::Links => Panel::Events,
                Panel::Events => Panel::Both,
            }
        }
        KeyCode::PageUp => view.scroll_back = (view.scroll_back + PAGE).min(view.events.len()),
        KeyCode::PageDown => view.scroll_back = view.scroll_back.saturating_sub(PAGE),
        KeyCode::Esc => view.scroll_back = 0,
        KeyCode::Char('q') => return Some(KeyCommand::Quit),
        KeyCode::Char('y') => return view.guarded.clone().map(KeyCommand::Run),
        KeyCode::Char('h') => return Some(run(ActionKind::HealAll)),
        KeyCode::Char(letter) => return node_action(view, letter).map(run),
        _ => {}
    }
    None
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
