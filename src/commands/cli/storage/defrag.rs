//! `kvctl defrag`: defragmentation of the nodes' storage.

use std::fmt;
use std::time::{Duration, Instant};

use futures::future::join_all;
use serde::Serialize;

use crate::Global;
use crate::common::confirmation::Confirmation;
use crate::common::job::{Job, Needs};
use crate::common::member_by_member::{self, Procedure};
use crate::common::units::{parse_positive_duration, short_duration};
use crate::failure::explanation;
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format};
use kvraft_etcd_client::defragmentation::{defragment, finish_compaction};
use kvraft_etcd_client::health::read_from;
use kvraft_etcd_client::survey::{SurveyedMember, is_list_of_proxies};
use kvraft_etcd_client::{Client, Error, Kind};
use kvraft_handle::behind_proxy;
use kvraft_handle::with_timeout;
use kvraft_supervisor::diagnosis::remedy::defragment_elsewhere;
use kvraft_supervisor::rolling_restart::Rank;

/// Time limit for a call that a healthy member answers at once.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Time limit for the list of members, which only a note needs.
const LIST_TIMEOUT: Duration = Duration::from_secs(1);

/// Longest wait for a member that serves no reads before its turn. It may be paused.
const BUSY_TIMEOUT: Duration = Duration::from_secs(30);

/// Return space freed by compaction to the disk, node by node
///
/// A member of etcd answers no request meanwhile. So each node must serve reads again before the
/// next one begins, and the leader comes last. If the outcome on a node is unknown, the command
/// stops. If a node is down or refuses, it continues with the next one. Both end with exit code 1.
///
/// Before its turn, a member of etcd finishes any compaction that is under way.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl defrag
  kvctl defrag --endpoints etcd1 --cluster    every member, and not only etcd1
  kvctl defrag --timeout 60s -o json")]
pub struct Defrag {
    #[command(flatten)]
    pub confirmation: Confirmation,
    /// Time limit for each node to finish, and then to serve reads again
    #[arg(long, default_value = "10m", value_name = "TIME", value_parser = parse_positive_duration)]
    pub timeout: Duration,
    /// With --endpoints: also the other members, at the addresses that they advertise
    #[arg(long)]
    cluster: bool,
}

/// JSON output of the command.
#[derive(Serialize)]
struct DefragOutput<'a> {
    endpoints: &'a [EndpointResult],
}

#[derive(Serialize)]
struct EndpointResult {
    endpoint: String,
    seconds: f64,
    error: Option<String>,
}

pub fn job(command: Defrag) -> Job {
    Job::new(Needs::Nodes, command, run)
}

async fn run(global: &Global, command: Defrag) -> CommandResult {
    let timeout = command.timeout;
    let etcd = global.cluster().maintenance_client(timeout.min(CALL_TIMEOUT)).await?;
    let risk = "A member answers no request while it is defragmented.";
    let Targets { clients, unreached } = Targets::of(global, &etcd, command.cluster).await?;
    command.confirmation.ask(global, risk).await?;
    let clients = clients.into_iter().enumerate();
    let members: Vec<_> = clients.map(|(position, client)| Member { position, client }).collect();
    let not_begun = |member: &Member| EndpointResult {
        endpoint: member.to_string(),
        seconds: 0.0,
        error: Some("not begun".to_owned()),
    };
    let results = members.iter().map(not_begun).collect();
    let mut work = Defragmentation { global, timeout, results, last_error: None };
    let ended = member_by_member::run(&mut work, members).await;
    work.results.extend(unreached.iter().map(|member| EndpointResult {
        endpoint: member.listed.client_ur_ls.first().cloned().unwrap_or_else(|| member.name()),
        seconds: 0.0,
        error: member.contact.as_ref().err().cloned(),
    }));
    if global.output == Format::Json {
        output::json(&DefragOutput { endpoints: &work.results })?;
    }
    let all = work.results.len();
    let bad = work.results.iter().filter(|it| it.error.is_some()).count();
    let summary = format!("{bad} of {all} nodes were not defragmented");
    let mut failure = match ended {
        Ok(()) if bad == 0 => return Ok(0),
        Ok(()) => Failure::failed(summary),
        Err(failure) => failure,
    };
    if let Some(error) = work.last_error {
        let cause = explanation::add(global, error.into()).await;
        failure.hints.extend(cause.hints);
    }
    let kvctl = global.kvctl();
    let elsewhere = unreached.iter().filter_map(|member| defragment_elsewhere(&kvctl, member));
    Err(elsewhere.fold(failure, |it, command| it.suggest("a member does not answer here", command)))
}

/// Members that the command should defragment.
struct Targets {
    clients: Vec<Client>,
    /// Members of the cluster that do not answer here.
    unreached: Vec<SurveyedMember>,
}

impl Targets {
    async fn of(global: &Global, endpoints: &Client, wants_all: bool) -> Result<Targets, Failure> {
        let mut targets = Targets { clients: endpoints.each(), unreached: Vec::new() };
        if !global.remote.replaces_local_cluster() {
            return Ok(targets);
        }
        if !wants_all {
            warn_of_other_members(global, endpoints).await;
            return Ok(targets);
        }
        let survey = global.cluster().survey().await?;
        if survey.is_proxied {
            return Err(behind_proxy("`defrag --cluster`"));
        }
        targets.clients = survey.contacts().map(|contact| contact.client.clone()).collect();
        targets.unreached = survey.members.into_iter().filter(|it| it.contact.is_err()).collect();
        Ok(targets)
    }
}

/// A member that keeps its size raises the alarm NOSPACE again.
async fn warn_of_other_members(global: &Global, endpoints: &Client) {
    let Ok(listed) = with_timeout(endpoints, LIST_TIMEOUT).member_list(false).await else { return };
    if is_list_of_proxies(&listed) {
        output::warn("a gRPC proxy chooses the member; name the members themselves in --endpoints");
    } else if listed.len() > endpoints.each().len() {
        let all = global.command("defrag --cluster");
        output::note(format!("the cluster has {} members; for all of them: {all}", listed.len()));
    }
}

struct Member {
    /// Position among the endpoints.
    position: usize,
    client: Client,
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.client.endpoint())
    }
}

struct Defragmentation<'a> {
    global: &'a Global,
    timeout: Duration,
    /// In the order of the endpoints.
    results: Vec<EndpointResult>,
    last_error: Option<Error>,
}

impl Defragmentation<'_> {
    /// Returns the error of a member that is down or has refused, so that the next one may follow.
    async fn defragment(&self, member: &Client) -> Result<Option<Error>, Failure> {
        let not_serving = |what, error| {
            let hint = "run the command again once that node serves, or stop that node first";
            overdue(member, what, &error).next(hint)
        };
        match read_from(member, true).await {
            Err(error) if error.is_unreachable() => return Ok(Some(error)),
            Err(_) => {
                // An earlier defragmentation may still run.
                let waiting = with_timeout(member, self.timeout.min(BUSY_TIMEOUT));
                let served = read_from(&waiting, true).await;
                served.map_err(|error| not_serving("has served no read", error))?;
            }
            Ok(()) => {}
        }
        // Only a linearizable read shows that a member has caught up. Not every member serves one.
        let is_voter = member.status().await.is_ok_and(|it| it.leader != 0 && !it.is_learner);
        let was_current = is_voter && read_from(member, false).await.is_ok();
        if was_current && !finish_compaction(member, self.timeout).await {
            output::warn(format!("{} is still compacting, so it frees less", member.endpoint()));
        }
        match defragment(member, self.timeout).await {
            Err(error) if error.kind == Kind::Unknown => {
                return Err(overdue(member, "may still be defragmenting: outcome unknown", &error)
                    .next("run the command again, if necessary with a longer --timeout"));
            }
            Err(error) => return Ok(Some(error)),
            Ok(()) => {}
        }
        let served = read_from(&with_timeout(member, self.timeout), !was_current).await;
        served.map_err(|error| not_serving("has finished, but has served no read", error))?;
        Ok(None)
    }
}

/// Returns the failure of a member that is busy with a defragmentation, which ends the command.
fn overdue(member: &Client, what: &str, error: &Error) -> Failure {
    let waited = short_duration(error.waited);
    Failure::failed(format!("{} {what} after {waited}: {}", member.endpoint(), error.text))
}

impl Procedure for Defragmentation<'_> {
    type Member = Member;
    const ACTIVITY: &'static str = "defragmenting";

    async fn rank(&self, members: &[Member]) -> Result<Vec<Rank>, Failure> {
        Ok(join_all(members.iter().map(|member| rank(&member.client))).await)
    }

    async fn step(&mut self, member: &Member) -> Result<(), Failure> {
        let began = Instant::now();
        // Ctrl-C leaves this result.
        self.results[member.position].error = Some("outcome unknown: interrupted".to_owned());
        let outcome = self.defragment(&member.client).await;
        let result = &mut self.results[member.position];
        result.seconds = began.elapsed().as_secs_f64();
        result.error = outcome.as_ref().err().map(ToString::to_string);
        if let Some(error) = outcome? {
            result.error = Some(error.to_string());
            self.last_error = Some(error);
        }
        Ok(())
    }

    fn report(&self, member: &Member) -> Result<(), Failure> {
        let EndpointResult { endpoint, seconds, error } = &self.results[member.position];
        match (self.global.output, error) {
            (Format::Table, None) => output::line(format!("{endpoint} done in {seconds:.1} s"))?,
            (Format::Name, None) => output::verbatim(endpoint)?,
            (Format::Table | Format::Name, Some(error)) => output::warn(error),
            (Format::Json, _) => {}
        }
        Ok(())
    }
}

async fn rank(member: &Client) -> Rank {
    if read_from(member, true).await.is_err() {
        return Rank::NotReady;
    }
    match member.status().await {
        Ok(status) if status.header.is_some_and(|it| it.member_id == status.leader) => Rank::Leader,
        _ => Rank::Follower,
    }
}
