//! Diagnosis of a supervisor that runs but does not answer.

use crate::Global;
use crate::failure::Failure;
use kvraft_supervisor::leak_check;
use kvraft_text::advice::Command;

/// Adds the cause and a remedy to a failure caused by a silent supervisor.
pub fn explain(global: &Global, mut failure: Failure) -> Failure {
    let directory = global.cluster().directory().ok();
    let found =
        directory.and_then(|directory| leak_check::supervisor_of(&directory).ok().flatten());
    let Some(supervisor) = found else { return failure };
    let pid = supervisor.pid;
    failure = match supervisor.is_stopped() {
        true => {
            failure.message.push_str(&format!(": process {pid} is stopped (SIGSTOP)"));
            failure.suggest("resume it", Command::new("kill -CONT").arg(pid))
        }
        false => failure.next(format!("it may be busy: try again, or look at process {pid}")),
    };
    failure.next(format!(
        "or kill it: kill -KILL {pid}; the nodes keep running, and the next command starts a new \
         supervisor"
    ))
}
