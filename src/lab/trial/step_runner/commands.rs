//! Steps that run kvctl itself, or a command of the user.

use std::io::{self, Read, Seek, SeekFrom};
use std::path::PathBuf;
use std::process::Stdio;

use futures::FutureExt;
use tokio::process::{ChildStdin, Command};

use super::admin_tasks::Work;
use kvraft_control::ClusterStatus;
use kvraft_net::login::Login;

/// Runs its arguments in a process group that ends when standard input is closed. So whatever a
/// step leaves in the background ends with the run, even if this process is killed.
const GROUP_SCRIPT: &str = r#"exec 3<&0 </dev/null; (cat <&3; kill 0) >/dev/null 2>&1 & "$@" 3<&-"#;

/// Gives a user's command the variables of etcd's tools.
const USER_SCRIPT: &str = r#"eval "$(kvctl env)"; eval "$0""#;

/// Length of the end of the output that is searched for a message.
const TAIL_BYTES: u64 = 2_000;

#[derive(Default)]
pub(super) struct Commands {
    /// Standard input of each process group.
    groups: Vec<ChildStdin>,
}

impl Commands {
    pub fn kvctl(
        &mut self,
        arguments: &[&str],
        status: &ClusterStatus,
        login: Option<&Login>,
    ) -> io::Result<Work> {
        let mut command = command_for(status)?;
        command.arg(std::env::current_exe()?).args(arguments);
        if let Some(login) = login {
            command.env("KVRAFT_USER", login.user()).env("KVRAFT_PASSWORD", login.password());
        }
        self.start(command)
    }

    pub fn shell(&mut self, text: &str, status: &ClusterStatus) -> io::Result<Work> {
        let mut command = command_for(status)?;
        command.args(["sh", "-c", USER_SCRIPT, text]);
        self.start(command)
    }

    fn start(&mut self, mut command: Command) -> io::Result<Work> {
        // A pipe would stay open for as long as a process in the background.
        let mut output = tempfile::tempfile()?;
        command.stdout(output.try_clone()?).stderr(output.try_clone()?);
        let mut child = command.stdin(Stdio::piped()).process_group(0).spawn()?;
        self.groups.extend(child.stdin.take());
        let ended = async move {
            let status = child.wait().await?;
            output.seek(SeekFrom::Start(output.metadata()?.len().saturating_sub(TAIL_BYTES)))?;
            let mut tail = Vec::new();
            output.take(TAIL_BYTES).read_to_end(&mut tail)?;
            let tail = String::from_utf8_lossy(&tail);
            let error = tail.lines().rfind(|line| line.starts_with("error: "));
            let last = error.or(tail.trim().lines().last()).unwrap_or("no output");
            io::Result::Ok(match status.success() {
                true => Ok("done".to_owned()),
                false => Err(format!("{status}: {last}")),
            })
        };
        Ok(ended.map(|result| result.map_err(|error| error.to_string())?).boxed_local())
    }

    /// Ends all processes that steps have started.
    pub fn stop(&mut self) {
        self.groups.clear();
    }
}

/// Returns a command in which `kvctl` is this program, and reaches the run's cluster.
fn command_for(status: &ClusterStatus) -> io::Result<Command> {
    let own = std::env::current_exe()?.parent().map(PathBuf::from);
    let others = std::env::var_os("PATH").unwrap_or_default();
    let path = std::env::join_paths(own.into_iter().chain(std::env::split_paths(&others)));
    let mut command = Command::new("sh");
    command.args(["-c", GROUP_SCRIPT, "sh"]).env("PATH", path.map_err(io::Error::other)?);
    command.envs(status.directory.parent().map(|home| ("KVRAFT_HOME", home)));
    command.env("KVRAFT_NAME", &status.name).env_remove("KVRAFT_ENDPOINTS");
    Ok(command)
}
