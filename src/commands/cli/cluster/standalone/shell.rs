//! Commands on a host.
//!
//! `--exec` names a command that runs `kvnode control` on a host, and `--ssh` stands for one. The
//! words before `kvnode` run any other program there too, and kvctl is installed beside kvnode.
//!
//! ssh passes its arguments through a shell, and kubectl does not. So only [plain](is_plain) words
//! are added, which mean the same in both cases.

use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::{Child, ChildStdout, Command};

use super::hosts::Host;
use crate::Global;
use crate::failure::Failure;
use kvraft_host::node_files::DataDirectory;

/// Time limit for a command that reads little. Without one, ssh waits minutes for a dead host.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum size of a command's output: a million lines of 500 bytes.
const MAX_OUTPUT_BYTES: u64 = 500 << 20;

/// Maximum size of the error output that is kept.
const MAX_ERROR_BYTES: u64 = 4 << 10;

/// Reason why commands cannot run on the hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MissingShell {
    NotGiven,
    /// The command of `--exec` hides `kvnode control`, in a script or in quotes.
    Opaque,
}

/// Way to run a program on any host. Its words may contain `{host}` and `{name}`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shell {
    /// Words before the program.
    prefix: Vec<String>,
    /// Directory of the programs with a final slash, or nothing.
    programs: String,
    /// Directory of the node.
    pub data: String,
}

impl Shell {
    /// Returns the shell of `--ssh` or `--exec`. Fails if that option is malformed.
    pub fn of(global: &Global) -> Result<Result<Shell, MissingShell>, Failure> {
        let words = global.remote.exec()?.ok_or(MissingShell::NotGiven);
        Ok(words.and_then(|words| Shell::parse(&words).ok_or(MissingShell::Opaque)))
    }

    /// Returns the shell of a command that ends with `kvnode control [--data DIR]`.
    pub fn parse(words: &[impl AsRef<str>]) -> Option<Shell> {
        let words: Vec<&str> = words.iter().map(AsRef::as_ref).collect();
        let (before, program, data) = match words[..] {
            [ref before @ .., program, "control"] => (before, program, None),
            [ref before @ .., program, "control", "--data", data] => (before, program, Some(data)),
            [ref before @ .., program, "control", option] => {
                (before, program, Some(option.strip_prefix("--data=")?))
            }
            _ => return None,
        };
        let programs = program.strip_suffix("kvnode")?;
        let variable = before.iter().find_map(|word| word.strip_prefix("KVRAFT_DATA="));
        (programs.is_empty() || programs.ends_with('/')).then(|| Shell {
            prefix: before.iter().map(|word| (*word).to_owned()).collect(),
            programs: programs.to_owned(),
            data: data.or(variable).unwrap_or(DataDirectory::DEFAULT).to_owned(),
        })
    }

    /// Returns the command that runs `words` on `host`.
    pub fn command(&self, host: &Host, words: &[impl AsRef<str>]) -> HostCommand {
        let prefix = self.prefix.iter().map(String::as_str);
        HostCommand::new(host, prefix.chain(words.iter().map(AsRef::as_ref)))
    }

    /// Returns the path of kvctl on the hosts.
    pub fn kvctl(&self) -> String {
        format!("{}kvctl", self.programs)
    }

    pub fn is_kubectl(&self) -> bool {
        self.kubectl_verb().is_some()
    }

    /// Returns the position of `exec` after `kubectl`.
    fn kubectl_verb(&self) -> Option<usize> {
        let is_kubectl = |word: &String| word.rsplit('/').next() == Some("kubectl");
        let start = self.prefix.iter().position(is_kubectl)?;
        Some(start + self.prefix[start..].iter().position(|word| word == "exec")?)
    }

    /// Returns `kubectl VERB POD ARGUMENTS` with the user's options, if this is `kubectl exec`.
    pub fn kubectl(&self, host: &Host, verb: &str, arguments: &[&str]) -> Option<HostCommand> {
        let exec = self.kubectl_verb()?;
        let mut words: Vec<&str> = self.prefix[..exec].iter().map(String::as_str).collect();
        words.extend(verb.split(' '));
        let has_container = verb == "logs";
        let mut options = self.prefix[exec + 1..].iter().map(String::as_str);
        while let Some(option) = options.next().filter(|word| *word != "--") {
            match option {
                "-i" | "--stdin" | "--stdin=true" | "-q" | "--quiet" => {}
                "-c" | "--container" if !has_container => _ = options.next(),
                _ if option.starts_with("--container=") && !has_container => {}
                _ => words.push(option),
            }
        }
        Some(HostCommand::new(host, words.into_iter().chain(arguments.iter().copied())))
    }
}

/// True if a shell leaves `word` as it is.
pub fn is_plain(word: &str) -> bool {
    !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "+,-./:=@_".contains(c))
}

/// Formats `words` so that a user can paste them into a shell.
pub fn command_line(words: &[impl AsRef<str>]) -> String {
    let quote = |word: &str| match is_plain(word) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    };
    words.iter().map(|word| quote(word.as_ref())).collect::<Vec<_>>().join(" ")
}

/// Command of this machine that acts on one host.
#[derive(Clone, Debug)]
pub struct HostCommand(Vec<String>);

impl std::fmt::Display for HostCommand {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&command_line(&self.0))
    }
}

/// Result of a command that has ended with an expected exit code.
pub struct HostOutput {
    pub code: u8,
    pub output: String,
    pub errors: String,
}

impl HostCommand {
    fn new<'a>(host: &Host, words: impl Iterator<Item = &'a str>) -> HostCommand {
        let fill =
            |word: &str| word.replace("{host}", host.address.host()).replace("{name}", host.name());
        HostCommand(words.map(fill).collect())
    }

    pub fn failure(&self, why: impl std::fmt::Display) -> Failure {
        Failure::failed(format!("`{self}` failed: {why}"))
    }

    /// Starts the command, and returns it with its standard output. It ends when it is dropped.
    pub fn spawn(&self) -> Result<(Child, ChildStdout), Failure> {
        let (program, arguments) = self.0.split_first().expect("every command names a program");
        let mut command = Command::new(program);
        command.args(arguments).kill_on_drop(true);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(|error| self.failure(error))?;
        let output = child.stdout.take().expect("standard output is a pipe");
        Ok((child, output))
    }

    /// Waits for the end of `child`. Fails unless its exit code is one of the `expected`.
    pub async fn finish(&self, mut child: Child, expected: &[u8]) -> Result<(u8, String), Failure> {
        let mut pipe = child.stderr.take().expect("standard error is a pipe");
        let errors = read_text(&mut pipe, MAX_ERROR_BYTES).await;
        let errors = errors.map_err(|error| self.failure(error))?.trim().to_owned();
        // A full pipe would block the command.
        let _ = tokio::io::copy(&mut pipe, &mut tokio::io::sink()).await;
        let status = child.wait().await.map_err(|error| self.failure(error))?;
        match status.code().and_then(|code| u8::try_from(code).ok()) {
            Some(code) if expected.contains(&code) => Ok((code, errors)),
            _ if errors.is_empty() => Err(self.failure(status)),
            _ => Err(self.failure(errors.strip_prefix("error: ").unwrap_or(&errors))),
        }
    }

    /// Runs the command to its end.
    pub async fn output(&self, expected: &[u8]) -> Result<HostOutput, Failure> {
        let (child, pipe) = self.spawn()?;
        let read = async {
            let text = read_text(pipe, MAX_OUTPUT_BYTES).await;
            match text.map_err(|error| self.failure(error))? {
                text if text.len() as u64 >= MAX_OUTPUT_BYTES => {
                    Err(self.failure(format!("its output exceeds {MAX_OUTPUT_BYTES} bytes")))
                }
                text => Ok(text),
            }
        };
        let (output, (code, errors)) = futures::try_join!(read, self.finish(child, expected))?;
        Ok(HostOutput { code, output, errors })
    }

    /// Runs the command for at most [`TIMEOUT`].
    pub async fn output_in_time(&self, expected: &[u8]) -> Result<HostOutput, Failure> {
        let output = tokio::time::timeout(TIMEOUT, self.output(expected)).await;
        output.map_err(|_| self.failure(format!("it did not end within {TIMEOUT:?}")))?
    }
}

async fn read_text(pipe: impl AsyncRead + Unpin, limit: u64) -> std::io::Result<String> {
    let mut bytes = Vec::new();
    pipe.take(limit).read_to_end(&mut bytes).await?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
