//! Services: processes of the program that run until its test has ended.
//!
//! A service that exits starts again, as under systemd or Kubernetes. Many programs exit on purpose
//! when they lose their lease.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout, timeout_at};

use crate::program_link::ProgramLink;
use crate::search::program::{Program, RunningProgram};
use crate::search::record::{RunRecord, ServiceExit};
use kvraft_chaos::scenario::program::ServiceFaultKind;
use kvraft_control::call_record::unix_micros;
use kvraft_host::process::Signal;

/// Time from an exit that no fault has caused until the next start.
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// Longest time for which the services wait for the one that starts first.
const MAX_HEAD_START: Duration = Duration::from_secs(10);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Name and program of a service. The name is also that of its client.
pub type Service = (String, Program);

pub struct Services {
    tasks: JoinSet<io::Result<()>>,
    is_stopping: watch::Sender<bool>,
}

impl Services {
    /// Starts the services in their order, or else `first` before the others. Must run on a
    /// `LocalSet`.
    pub fn start(
        services: &[Service],
        first: Option<&str>,
        link: &Rc<ProgramLink>,
        record: &Rc<RefCell<RunRecord>>,
    ) -> io::Result<Services> {
        let is_stopping = watch::Sender::new(false);
        let mut tasks = JoinSet::new();
        for (name, program) in services.iter().cloned() {
            let follows = first.filter(|first| *first != name).map(str::to_owned);
            let running =
                follows.is_none().then(|| program.start(Some(&name), record)).transpose()?;
            let keeper = Keeper {
                name,
                program,
                follows,
                running,
                link: link.clone(),
                record: record.clone(),
            };
            tasks.spawn_local(keeper.run(is_stopping.subscribe()));
        }
        Ok(Services { tasks, is_stopping })
    }

    /// Returns when none of their processes is left.
    pub async fn stop(self) -> io::Result<()> {
        self.is_stopping.send_replace(true);
        self.tasks.join_all().await.into_iter().collect()
    }
}

async fn until_first_write(link: &ProgramLink, service: &str) {
    while !link.has_written(service) {
        sleep(POLL_INTERVAL).await;
    }
}

/// Keeps one service running, and applies its faults.
struct Keeper {
    name: String,
    program: Program,
    /// Service for whose first write this one waits.
    follows: Option<String>,
    running: Option<RunningProgram>,
    link: Rc<ProgramLink>,
    record: Rc<RefCell<RunRecord>>,
}

impl Keeper {
    async fn run(mut self, mut is_stopping: watch::Receiver<bool>) -> io::Result<()> {
        let kept = tokio::select! {
            failed = self.keep() => failed,
            _ = is_stopping.wait_for(|it| *it) => Ok(()),
        };
        match self.running {
            Some(running) => running.stop().await.and(kept),
            None => kept,
        }
    }

    /// Runs until a process cannot be started or signalled.
    async fn keep(&mut self) -> io::Result<()> {
        let Keeper { name, program, follows, running, link, record } = self;
        if let Some(first) = follows {
            let _ = timeout(MAX_HEAD_START, until_first_write(link, first)).await;
        }
        loop {
            let process = match running {
                Some(process) => process,
                None => running.insert(program.start(Some(name), record)?),
            };
            tokio::select! {
                code = process.ended() => {
                    let service = name.clone();
                    let exit = ServiceExit { service, code: code?, micros: unix_micros() };
                    record.borrow_mut().service_exits.push(exit);
                    link.changes.notify();
                    sleep(RESTART_DELAY).await;
                }
                () = link.changes.wait_for(|| link.fault_of(name).is_some()) => {
                    let Some((kind, until)) = link.fault_of(name) else { continue };
                    process.signal(match kind {
                        ServiceFaultKind::Pause => Signal::Pause,
                        ServiceFaultKind::Kill => Signal::Kill,
                        ServiceFaultKind::Terminate => Signal::Terminate,
                    })?;
                    let healed = link.changes.wait_for(|| link.fault_of(name).is_none());
                    let _ = timeout_at(until, healed).await;
                    if kind == ServiceFaultKind::Pause {
                        process.signal(Signal::Continue)?;
                        continue;
                    }
                }
            }
            // The wait for its end can be cancelled only while `running` still has the process.
            process.signal(Signal::Kill)?;
            process.ended().await?;
            *running = None;
        }
    }
}
