//! `kvctl log` and `kvctl audit`: the host's own kvctl reads the files, and its output is shown.

use futures::future::join_all;

use super::hosts::Hosts;
use super::shell::{HostOutput, Shell, is_plain};
use crate::Global;
use crate::common::connection;
use crate::failure::{CommandResult, Exit, Failure};
use crate::output::{self, Format, Progress};
use crate::security::audit::Audit;
use crate::storage::log::Log;
use kvraft_text::advice::Command;

pub async fn log(global: &Global, shell: &Shell, hosts: &Hosts, command: &Log) -> CommandResult {
    let what = command.what();
    let host = match connection::parse_node(what) {
        Ok(node) => {
            let by_host = global.command("").args(log_arguments(command, "HOST"));
            hosts.of_node(node, &format!("name its host: {by_host}"))?
        }
        Err(_) => hosts.named(what).ok_or_else(|| Failure::usage(format!("{what} is no host")))?,
    };
    let words = with_kvctl(global, shell, log_arguments(command, &shell.data));
    let progress = Progress::spinner(format!("reading the log on {}", host.name()));
    // A large log takes long, so there is no time limit.
    let ended = shell.command(host, &words).output(&[0, Exit::Violated as u8]).await;
    drop(progress);
    let ended = ended?;
    print(global, &ended)?;
    Ok(ended.code)
}

/// Returns the arguments of `command`, for the node or directory `what`.
pub fn log_arguments(command: &Log, what: &str) -> Vec<String> {
    let verb = if matches!(command, Log::Verify(_)) { "verify" } else { "inspect" };
    let mut words = ["log", verb, what].map(String::from).to_vec();
    if let Log::Inspect(inspect) = command {
        words.extend(inspect.records.then(|| "--records".to_owned()));
        words.extend((inspect.from > 0).then(|| format!("--from={}", inspect.from)));
        words.extend((inspect.to < u64::MAX).then(|| format!("--to={}", inspect.to)));
    }
    words
}

pub async fn audit(
    global: &Global,
    shell: &Shell,
    hosts: &Hosts,
    command: &Audit,
) -> CommandResult {
    let mut arguments = audit_arguments(global, command);
    arguments.extend(["--data".to_owned(), shell.data.clone()]);
    if global.login.user.as_deref().is_some_and(|user| !is_plain(user)) {
        return Err(Failure::usage(
            "a shell on the way to the hosts could change this user's name",
        )
        .suggest("on each host", Command::kvctl("").args(&arguments)));
    }
    let words = with_kvctl(global, shell, arguments);
    let hosts = hosts.select(command.node)?;
    let commands: Vec<_> = hosts.iter().map(|host| shell.command(host, &words)).collect();
    let progress = Progress::spinner("reading the audit logs");
    let results = join_all(commands.iter().map(|it| it.output_in_time(&[0]))).await;
    drop(progress);
    let mut unread = Vec::new();
    for (host, result) in hosts.iter().zip(results) {
        if global.output == Format::Table {
            output::line(format!("{}:", host.name()))?;
        }
        match result {
            Ok(ended) => print(global, &ended)?,
            Err(failure) => {
                output::warn(failure.message);
                unread.push(host.name());
            }
        }
    }
    // Each host has other records, so a partial answer must not look complete.
    match unread.is_empty() {
        true => Ok(0),
        false => Err(Failure::failed(format!("the records of {} are missing", unread.join(", ")))),
    }
}

/// Returns the arguments of `command`, without those that select nodes.
pub fn audit_arguments(global: &Global, command: &Audit) -> Vec<String> {
    let mut words = vec!["audit".to_owned()];
    words.extend(command.denied.then(|| "--denied".to_owned()));
    words.extend(command.admin.then(|| "--admin".to_owned()));
    words.extend(command.since.map(|age| match age.subsec_nanos() {
        0 => format!("--since={}s", age.as_secs()),
        _ => format!("--since={}ms", age.as_millis().max(1)),
    }));
    words.extend(global.login.user.as_ref().map(|user| format!("--user={user}")));
    words.push(format!("--lines={}", command.lines));
    words
}

/// Puts the hosts' kvctl before `arguments`, and the output format after them.
fn with_kvctl(global: &Global, shell: &Shell, arguments: Vec<String>) -> Vec<String> {
    let format = match global.output {
        Format::Table => None,
        Format::Json => Some("--output=json".to_owned()),
        Format::Name => Some("--output=name".to_owned()),
    };
    [shell.kvctl()].into_iter().chain(arguments).chain(format).collect()
}

fn print(global: &Global, ended: &HostOutput) -> Result<(), Failure> {
    ended.errors.lines().for_each(output::note);
    match global.output {
        Format::Json => output::write(ended.output.as_bytes()),
        Format::Table | Format::Name => ended.output.lines().try_for_each(output::verbatim),
    }
}
