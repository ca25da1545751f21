//! Remedies for the problems of a cluster.
//!
//! A remedy must work when its commands run once, as printed. None of them destroys current data
//! without asking.

use std::net::SocketAddr;

use kvraft_core_api::roster::{Absence, Member, MemberRole};
use kvraft_etcd_client::known_bugs::{Version, defragmentation_bugs};
use kvraft_etcd_client::survey::{Survey, SurveyedMember};
use kvraft_health::{HealthReport, Problem, ProblemKind};
use kvraft_host::node_files::DataDirectory;
use kvraft_text::advice::{Advice, Command, Kvctl};

/// Kind of a cluster, as far as its remedies differ.
#[derive(Clone, Copy, Debug)]
pub enum Store<'a> {
    Kvraft,
    /// An etcd under a supervisor of this machine, with the address of a member that runs.
    LocalEtcd(Option<SocketAddr>),
    /// An etcd at endpoints, with its members if they were asked.
    ForeignEtcd(Option<&'a Survey>),
}

/// Means that a user has to repair the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// The nodes run on this machine.
    Supervisor,
    /// kvctl reaches their hosts, and so can end faults.
    Hosts,
    Endpoints,
}

/// Returns the remedy for a cluster whose damaged voters block every quorum.
pub(crate) fn recover(kvctl: &Kvctl, access: Access, health: &HealthReport) -> Option<Advice> {
    let node = health.longest_log?.node;
    let commands = match access {
        Access::Supervisor => {
            // One log may have the entries that another one lacks.
            let has_log = |member: &&Member| {
                member.role != MemberRole::Learner
                    && matches!(member.absence, None | Some(Absence::Repairing | Absence::DiskFull))
            };
            let survivors = health.members.iter().filter(has_log).map(|member| member.node);
            let recover = kvctl.command("cluster recover").list("--from", survivors);
            vec![kvctl.command("cluster down"), recover, kvctl.command("cluster up")]
        }
        Access::Hosts | Access::Endpoints => {
            let recover =
                Command::kvctl("cluster recover").option("--data", DataDirectory::DEFAULT);
            vec![recover.comment(format!("on the host of node {node}, with its data directory"))]
        }
    };
    let text = "unless the repairs end, or you can put the files back, recover from the longest \
                log; the command shows the possible loss, and asks first";
    Some(Advice::new(text, commands).with_runbook("corruption"))
}

/// Returns the remedy for a problem that the nodes' states and roles do not show.
pub(crate) fn of_problem(
    kvctl: &Kvctl,
    store: Store<'_>,
    health: &HealthReport,
    problem: &Problem,
) -> Option<Advice> {
    Some(match problem.kind {
        // That remedy would clear CORRUPT too.
        ProblemKind::AlarmNospace | ProblemKind::OverQuota
            if !health.has(ProblemKind::AlarmCorrupt) =>
        {
            free_space(kvctl, store)
        }
        ProblemKind::AlarmCorrupt => of_corruption(kvctl, store, health),
        ProblemKind::StatesDiffer => {
            let nodes = Vec::from_iter(problem.nodes.iter().map(ToString::to_string)).join(", ");
            Advice::by_hand(format!("do not trust the answers of node {nodes}"))
        }
        ProblemKind::DiskFull => {
            Advice::by_hand("free some space on each full disk, and its node continues by itself")
                .with_runbook("disk-full")
        }
        ProblemKind::Slow | ProblemKind::Stalled => {
            Advice::by_hand("check the links, CPUs and disks of those nodes")
                .with_runbook("slow-commit")
        }
        ProblemKind::OutOfMemory => {
            let commands = [kvctl.command("du"), kvctl.command("compact")];
            let text = "give the nodes more memory, or delete keys and discard the history";
            Advice::new(text, commands).with_runbook("not-ready")
        }
        ProblemKind::Overloaded => {
            Advice::by_hand("reduce the load, or stop the clients that cause it")
                .with_runbook("not-ready")
        }
        _ => return None,
    })
}

/// Before etcd 3.6, the alarm names no member. Only the hashes show which one is damaged.
fn of_corruption(kvctl: &Kvctl, store: Store<'_>, health: &HealthReport) -> Advice {
    let endpoint = match store {
        Store::Kvraft if health.has(ProblemKind::StatesDiffer) => {
            return Advice::by_hand("keep the alarm").with_runbook("disagreement");
        }
        Store::Kvraft => {
            let text = "a client has raised it, and no node reports other data; to clear it";
            return Advice::run(text, kvctl.command("alarm disarm"));
        }
        Store::LocalEtcd(address) => address.map(|it| it.to_string()),
        Store::ForeignEtcd(survey) => {
            survey.and_then(|it| it.voters().next()).map(|it| it.client.endpoint().to_owned())
        }
    };
    let kvctl = endpoint.map_or_else(|| kvctl.clone(), |endpoint| kvctl.at([endpoint]));
    let text = "do not disarm it before you have compared the members' hashes";
    Advice::run(text, kvctl.command("doctor"))
}

/// Returns the remedy for a store that refuses puts because its quota is used up.
pub fn free_space(kvctl: &Kvctl, store: Store<'_>) -> Advice {
    shrink(kvctl, store, [kvctl.command("alarm disarm")])
}

/// Returns the remedy for a store that is close to its quota.
pub fn make_room(kvctl: &Kvctl, store: Store<'_>) -> Advice {
    shrink(kvctl, store, [])
}

fn shrink(kvctl: &Kvctl, store: Store<'_>, last: impl IntoIterator<Item = Command>) -> Advice {
    const DELETE: &str = "delete the keys that you do not need";
    let runbook = match store {
        Store::Kvraft => "quota",
        Store::LocalEtcd(_) | Store::ForeignEtcd(_) => "etcd-disasters",
    };
    let Some(Defragmentation { commands, obstacles }) = Defragmentation::of(kvctl, store) else {
        return Advice::by_hand(format!("{DELETE}; {THROUGH_PROXY}")).with_runbook(runbook);
    };
    let largest = kvctl.command("du").comment("shows which keys fill the store");
    let commands = [largest, kvctl.command("compact")].into_iter().chain(commands).chain(last);
    let text = format!("{obstacles}{DELETE}, and then discard the history");
    Advice::new(text, commands).with_runbook(runbook)
}

/// Returns the remedy for files that are mostly unused.
pub fn defragment(kvctl: &Kvctl, store: Store<'_>) -> Advice {
    if let Store::Kvraft = store {
        return Advice::run("return the space to the disks", kvctl.command("defrag --cluster"));
    }
    match Defragmentation::of(kvctl, store) {
        None => Advice::by_hand(THROUGH_PROXY),
        Some(Defragmentation { commands, obstacles }) => Advice::new(
            format!("{obstacles}this blocks one member at a time, so choose a quiet moment"),
            commands,
        ),
    }
}

const THROUGH_PROXY: &str = "each member needs a defragmentation, and a gRPC proxy hides them: \
                             repeat this command with one of the members in --endpoints";

/// The way to defragment every member. One that keeps its size would raise the alarm again.
struct Defragmentation {
    commands: Vec<Command>,
    /// Sentences about what the commands cannot do, each with `; ` at its end.
    obstacles: String,
}

impl Defragmentation {
    /// Returns `None` behind a proxy.
    fn of(kvctl: &Kvctl, store: Store<'_>) -> Option<Defragmentation> {
        let commands = match store {
            Store::Kvraft => Vec::new(),
            Store::LocalEtcd(_) => vec![kvctl.command("defrag")],
            Store::ForeignEtcd(None) => vec![kvctl.command("defrag --cluster")],
            Store::ForeignEtcd(Some(survey)) if survey.is_proxied => return None,
            Store::ForeignEtcd(Some(survey)) => return Some(Self::of_members(kvctl, survey)),
        };
        Some(Defragmentation { commands, obstacles: String::new() })
    }

    fn of_members(kvctl: &Kvctl, survey: &Survey) -> Defragmentation {
        let has_learner = survey.members.iter().any(|member| member.listed.is_learner);
        let all_answer = survey.members.iter().all(|member| member.contact.is_ok());
        // The members may differ by the time at which the command runs.
        let mut commands = if has_learner && all_answer {
            vec![kvctl.command("defrag --cluster")]
        } else {
            let reached = survey.voters().map(|contact| contact.client.endpoint());
            vec![kvctl.at(reached).command("defrag")]
        };
        let mut obstacles = String::new();
        if let Some(risk) = known_risk(survey) {
            obstacles += &risk;
            commands.insert(0, kvctl.command("snapshot save before-defrag.snap"));
        }
        for member in &survey.members {
            let name = member.name();
            if member.listed.is_learner {
                obstacles += &format!(
                    "etcd does not defragment a learner, so first promote or remove {name}; "
                );
            } else if member.contact.is_err()
                && let Some(command) = defragment_elsewhere(kvctl, member)
            {
                obstacles += &format!("{name} does not answer here; ");
                commands.push(command);
            }
        }
        Defragmentation { commands, obstacles }
    }
}

/// Warns if a defragmentation can damage a member of this version.
fn known_risk(survey: &Survey) -> Option<String> {
    survey.versions().into_iter().find_map(|version| {
        let bugs = defragmentation_bugs(Version::parse(version)?);
        let names = Vec::from_iter(bugs.iter().map(|bug| bug.name)).join(", ");
        (!bugs.is_empty()).then(|| {
            format!(
                "take a backup, because a defragmentation can damage etcd {version} ({names}); "
            )
        })
    })
}

/// Returns the command for a member that does not answer here, unless it has never started.
pub fn defragment_elsewhere(kvctl: &Kvctl, member: &SurveyedMember) -> Option<Command> {
    let url = member.listed.client_ur_ls.first()?;
    let place = format!("on the host of {}, once it runs", member.name());
    Some(kvctl.at([url]).command("defrag").comment(place))
}

/// Returns the advice for faults that the user cannot end from here.
pub fn list_faults(kvctl: &Kvctl) -> Advice {
    Advice::run("ending the faults needs --ssh or --exec; list them", kvctl.command("chaos status"))
}

/// A member that does not answer here may run, and the others may have a quorum with it. So the
/// advice names a recovery only if the members that answer have lost their peers too.
pub(crate) fn of_members(kvctl: &Kvctl, store: Store<'_>, health: &HealthReport) -> Advice {
    let has_unseen = health.has(ProblemKind::Unreachable);
    if has_unseen && health.has_quorum() && !health.has(ProblemKind::NodeNotReady) {
        return Advice::by_hand(
            "the cluster has a quorum; to examine the other members, name each in --endpoints, or \
             repeat this command on their hosts",
        );
    }
    let advice = Advice::run(
        "check on their hosts that these members run, and that their links work; then look again",
        kvctl.command("cluster status"),
    );
    match store {
        _ if health.has_quorum() || has_unseen => advice,
        Store::Kvraft => advice.with_runbook("no-leader"),
        Store::LocalEtcd(_) | Store::ForeignEtcd(_) => advice.with_runbook("etcd-disasters"),
    }
}
