//! `kvctl top`: the live console in the terminal.
//!
//! ```text
//!   keys (a thread) ──┐
//!   poll (a task) ────┼──► one loop: what is known (view) ──► one screen (draw)
//!   running actions ──┘
//! ```
//!
//! Actions take the same path as those of other commands. The screen is updated meanwhile.

mod action;
mod draw;
mod key_bindings;
mod nodes;
mod poll;
mod rates;
mod text;
mod view;

use std::io::IsTerminal;

use ratatui::crossterm::event::{self, Event as Input};
use tokio::sync::mpsc;

use self::action::UserAction;
use self::key_bindings::KeyCommand;
use self::poll::Update;
use self::view::ViewState;
use kvraft_cli::Global;
use kvraft_cli::common::interrupt::Interrupt;
use kvraft_cli::common::job::{Job, Needs};
use kvraft_cli::failure::{CommandResult, Failure};
use kvraft_control::SupervisorClient;
use kvraft_supervisor::diagnosis::Diagnosis;

/// Monitor the cluster and inject faults in the terminal
///
/// Four times a second, shows the nodes with their progress and the leader that they know, the
/// links between them, the current throughput and that of the last two minutes, and the latest
/// events. The arrow keys select a node; letter keys act on it.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl top
  kvctl top --ascii                         for terminals without Unicode

Keys: arrows select a node; p pause, r resume, k kill, s stop or start, x restart, i isolate,
d delay its links by 100 ms, l drop 30 % of its messages; t transfer leadership to it; h heal
everything; Tab links or events; ? all keys; q or Ctrl-C quits. Press y to force an action that
would cost a protected cluster its quorum. Colours follow NO_COLOR.")]
pub struct Top {
    /// Draw with ASCII characters only
    #[arg(long)]
    pub ascii: bool,
}

pub fn job(command: Top) -> Job {
    Job::new(Needs::Session, command, run)
}

async fn run(global: &Global, command: Top) -> CommandResult {
    if !std::io::stdout().is_terminal() || !std::io::stdin().is_terminal() {
        return Err(Failure::usage("`kvctl top` needs a terminal")
            .suggest("print the status once", global.command("cluster status")));
    }
    let supervisor = global.cluster().supervisor().await?;
    let mut interrupt = Interrupt::new()?;
    let mut terminal = ratatui::try_init().map_err(terminal_error)?;
    let watched = watch(global, &command, supervisor, &mut terminal, &mut interrupt).await;
    ratatui::restore();
    watched.map(|()| 0)
}

fn terminal_error(error: std::io::Error) -> Failure {
    Failure::failed(format!("cannot draw on this terminal: {error}"))
}

/// Reads keys in a separate thread, because the read blocks.
fn keyboard() -> mpsc::Receiver<Input> {
    let (sender, receiver) = mpsc::channel(64);
    // The thread ends with the process, or with the first key after the receiver is gone.
    std::thread::spawn(move || {
        while let Ok(input) = event::read() {
            if sender.blocking_send(input).is_err() {
                return;
            }
        }
    });
    receiver
}

async fn watch(
    global: &Global,
    command: &Top,
    supervisor: SupervisorClient,
    terminal: &mut ratatui::DefaultTerminal,
    interrupt: &mut Interrupt,
) -> Result<(), Failure> {
    let mut keyboard = keyboard();
    let mut view = ViewState::new(command.ascii);
    let mut polled = poll::start(global.clone(), supervisor);
    let mut ticker = tokio::time::interval(poll::POLL_INTERVAL);
    ticker.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let (done, mut outcomes) = mpsc::channel(16);
    loop {
        tokio::select! {
            // Redraw even if there is no response: the times on the screen advance.
            _ = ticker.tick() => {}
            Some(polled) = polled.recv() => match polled {
                Ok(Update { status, faults, client_faults, events, moments }) => {
                    view.client_faults = client_faults;
                    let diagnosis = Diagnosis::of(&status);
                    view.trouble = global.cluster().remedy(&diagnosis).map(|it| (diagnosis, it));
                    view.update(status, faults, events);
                    view.add_samples(moments);
                }
                Err(failure) => view.poll_error = Some(failure.message),
            },
            Some(input) = keyboard.recv() => match key_bindings::press(&mut view, &input) {
                Some(KeyCommand::Quit) => return Ok(()),
                Some(KeyCommand::Run(action)) => start_action(global, action, &done, &mut view),
                None => {}
            },
            Some(outcome) = outcomes.recv() => view.action_finished(outcome),
            () = interrupt.signalled() => return Ok(()),
        }
        terminal.draw(|frame| draw::screen(frame, &view)).map_err(terminal_error)?;
    }
}

/// Starts an action in its own task, because it may take seconds.
fn start_action(
    global: &Global,
    user_action: UserAction,
    done: &mpsc::Sender<action::ActionOutcome>,
    view: &mut ViewState,
) {
    view.action_started(&user_action);
    let (global, done) = (global.clone(), done.clone());
    tokio::task::spawn_local(async move {
        let outcome = action::perform(&global, user_action).await;
        // The receiver is gone if the screen has been closed.
        let _ = done.send(outcome).await;
    });
}
