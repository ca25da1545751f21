//! Describes the problems of a cluster, their effect on its clients, and the remedy.
//!
//! A user who meets a failure asks several commands, and their answers must agree. So failed
//! requests, `status`, `top`, `doctor`, the events and the console all print one [`Diagnosis`]. It
//! puts the [health](kvraft_health) and the injected faults into words. The fault of a drill stays
//! secret, and shows only by its symptoms.

mod headline;
pub mod remedy;

use std::fmt;

use kvraft_control::{ClusterStatus, State};
use kvraft_core_api::FaultModel;
use kvraft_core_api::roster::Roster;
use kvraft_health::{DatabaseSize, Health, HealthReport, LongestLog, Problem, ProblemKind};
use kvraft_text::advice::{Advice, Kvctl};
use kvraft_text::units::short_size;
use kvraft_types::NodeId;
use remedy::Store;

pub use headline::Headline;
pub use remedy::Access;

#[derive(Clone, Debug)]
pub struct Diagnosis {
    pub headline: Headline,
    /// Facts that the headline lacks, such as the time of a slow disk.
    pub details: Vec<String>,
    /// One line for each injected fault.
    pub causes: Vec<String>,
    health: HealthReport,
    /// Size of the store, if it is close to its quota and still accepts puts.
    nearly_full: Option<DatabaseSize>,
    /// Nodes that cannot start, because their data is gone.
    without_data: Vec<NodeId>,
    can_replace_members: bool,
    /// Nodes that stay down when the faults end.
    stopped: Vec<NodeId>,
    /// True if one of them has crashed or refused to run, so that a start alone does not help.
    has_failed_node: bool,
    paused: Vec<NodeId>,
}

impl Diagnosis {
    pub fn of(status: &ClusterStatus) -> Diagnosis {
        let health = &status.health;
        let faults = &status.active_faults;
        let without_data = &status.without_data;
        let has_leader = |node| {
            let report = status.node(node).and_then(|state| state.report.as_ref());
            report.is_none_or(|report| report.leader.is_some())
        };
        let headline = Headline::of(health, &status.roster(), status.leader, has_leader);
        let in_states = |states: &[State]| -> Vec<NodeId> {
            status.nodes.iter().filter(|it| states.contains(&it.state)).map(|it| it.node).collect()
        };
        let mut stopped = in_states(&[State::Stopped, State::CrashLooping]);
        stopped.retain(|id| {
            !faults.iter().any(|it| it.effects_on(*id).keeps_down() && !it.spent.contains(id))
        });
        stopped.retain(|id| !without_data.contains(id));
        Diagnosis {
            nearly_full: nearly_full(health),
            without_data: without_data.clone(),
            can_replace_members: status.consensus().capabilities().membership_changes,
            details: details(status, &headline),
            causes: causes(status),
            health: health.clone(),
            has_failed_node: in_states(&[State::CrashLooping])
                .iter()
                .any(|it| stopped.contains(it)),
            stopped,
            paused: in_states(&[State::Paused]),
            headline,
        }
    }

    /// Diagnoses a cluster without a supervisor, of which only the health is known.
    pub fn of_health(health: &HealthReport) -> Diagnosis {
        let roster = Roster::of(FaultModel::Crash, health.members.clone());
        Diagnosis {
            headline: Headline::of(health, &roster, None, |_| true),
            details: health.problems.iter().map(|problem| problem.detail.clone()).collect(),
            causes: Vec::new(),
            health: health.clone(),
            nearly_full: nearly_full(health),
            without_data: Vec::new(),
            can_replace_members: false,
            stopped: Vec::new(),
            has_failed_node: false,
            paused: Vec::new(),
        }
    }

    /// Returns true if there is neither a problem nor a fault.
    pub fn is_healthy(&self) -> bool {
        self.health.health == Health::Ready && self.facts().is_empty()
    }

    /// Returns the headline, and then the other facts.
    pub fn all_lines(&self) -> Vec<String> {
        [vec![self.headline.to_string()], self.facts()].concat()
    }

    /// Returns the lines for a warning or an error, which must not begin with "all is well".
    pub fn lines(&self) -> Vec<String> {
        let facts = self.facts();
        if self.headline.is_all_well() && !facts.is_empty() { facts } else { self.all_lines() }
    }

    fn facts(&self) -> Vec<String> {
        let room = Vec::from_iter(self.nearly_full.map(|size| {
            let used = short_size(size.bytes);
            let quota = short_size(size.quota_bytes);
            format!("the store has used {used} of its quota of {quota} ({}%)", size.percent())
        }));
        [&self.details[..], &room, &self.causes].concat()
    }

    /// Leaves out the injected faults, for a caller that reports them separately.
    #[must_use]
    pub fn without_causes(self) -> Diagnosis {
        Diagnosis { causes: Vec::new(), ..self }
    }

    /// Leaves out the room in the quota, for a caller that reports it separately.
    #[must_use]
    pub fn without_room(self) -> Diagnosis {
        Diagnosis { nearly_full: None, ..self }
    }

    /// Returns true if nodes may give wrong answers, because they hold different data.
    pub fn has_diverged(&self) -> bool {
        self.health.has(ProblemKind::StatesDiffer)
    }

    /// Returns true if a disk is full or the quota is used up.
    pub fn lacks_space(&self) -> bool {
        self.health.has(ProblemKind::DiskFull) || is_quota_used_up(&self.health)
    }

    /// Returns true if a full disk is the only reason for which a node can lack space.
    pub fn blames_a_disk(&self) -> bool {
        self.health.has(ProblemKind::DiskFull) && !is_quota_used_up(&self.health)
    }

    /// Returns the first step of the repair, or `None` for a healthy cluster.
    pub fn remedy(&self, kvctl: &Kvctl, store: Store<'_>, access: Access) -> Option<Advice> {
        use ProblemKind::{AlarmCorrupt, AlarmNospace, OverQuota};
        let health = &self.health;
        let mut problems = health.problems.iter().filter(|_| health.has_quorum());
        let of_problem = problems.find_map(|it| remedy::of_problem(kvctl, store, health, it));
        // An alarm outlasts every fault, but clearing it needs a quorum.
        let has_alarm = [AlarmCorrupt, AlarmNospace, OverQuota].iter().any(|it| health.has(*it));
        let of_nodes = self
            .restore_nodes(kvctl, access)
            .or_else(|| self.recover(kvctl, access))
            .or_else(|| self.replace_node(kvctl, store));
        let known = if has_alarm { of_problem.or(of_nodes) } else { of_nodes.or(of_problem) };
        let of_room = self.nearly_full.filter(|_| health.problems.is_empty());
        let known = known.or_else(|| of_room.map(|_| remedy::make_room(kvctl, store)));
        let advice = known.unwrap_or_else(|| match access {
            Access::Supervisor => {
                Advice::run("if this lasts, read the logs", kvctl.command("cluster logs"))
            }
            Access::Hosts | Access::Endpoints => remedy::of_members(kvctl, store, health),
        });
        (!self.is_healthy()).then_some(advice)
    }

    fn restore_nodes(&self, kvctl: &Kvctl, access: Access) -> Option<Advice> {
        let mut steps = Vec::new();
        if !self.causes.is_empty() {
            if access == Access::Endpoints {
                return Some(remedy::list_faults(kvctl));
            }
            // This also resumes every paused node.
            steps.push(("end the faults", kvctl.command("chaos heal")));
        } else if !self.paused.is_empty() {
            steps.push(("resume what is paused", kvctl.command("node resume").args(&self.paused)));
        }
        if access == Access::Supervisor && !self.stopped.is_empty() {
            let purpose = match self.has_failed_node {
                true => "remove the cause of the failure, and start what is down",
                false => "start what is down",
            };
            steps.push((purpose, kvctl.command("node start").args(&self.stopped)));
        }
        let (texts, commands): (Vec<_>, Vec<_>) = steps.into_iter().unzip();
        (!texts.is_empty()).then(|| Advice::new(texts.join(", and "), commands))
    }

    fn recover(&self, kvctl: &Kvctl, access: Access) -> Option<Advice> {
        let recovery = remedy::recover(kvctl, access, &self.health)?;
        let by_hand = || Advice::by_hand("put the damaged files back, or restore a backup");
        Some(if self.can_replace_members {
            recovery
        } else {
            by_hand().with_runbook("byzantine-cluster")
        })
    }

    /// A node that has forgotten its votes must not return under its old number.
    fn replace_node(&self, kvctl: &Kvctl, store: Store<'_>) -> Option<Advice> {
        let node = self.without_data.first()?;
        let put_back = format!("put the files of node {node} back and start it");
        let advice = if self.can_replace_members && self.health.has_quorum() {
            let commands = [kvctl.command("member remove").arg(node), kvctl.command("member add")];
            Advice::new(format!("{put_back}, or else replace it"), commands)
        } else if self.health.has_quorum() {
            let text =
                format!("{put_back}; or else save the keys, and import them into a new cluster");
            Advice::run(text, kvctl.command("export --file keys.jsonl"))
        } else {
            Advice::by_hand(put_back)
        };
        Some(advice.with_runbook(match store {
            Store::Kvraft if self.can_replace_members => "lost-files",
            Store::Kvraft => "byzantine-cluster",
            Store::LocalEtcd(_) | Store::ForeignEtcd(_) => "etcd-disasters",
        }))
    }
}

fn is_quota_used_up(health: &HealthReport) -> bool {
    health.has(ProblemKind::AlarmNospace) || health.has(ProblemKind::OverQuota)
}

fn nearly_full(health: &HealthReport) -> Option<DatabaseSize> {
    health.fullest.filter(|size| size.is_nearly_full() && !is_quota_used_up(health))
}

impl fmt::Display for Diagnosis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.lines().join("; "))
    }
}

fn details(status: &ClusterStatus, headline: &Headline) -> Vec<String> {
    let health = &status.health;
    let says_more = |problem: &&Problem| {
        let has_reason = |id: &NodeId| {
            headline.is_vague_about(*id) || status.node(*id).is_some_and(|it| it.problem.is_some())
        };
        let adds_facts = problem.kind.label().is_some() && problem.kind != ProblemKind::DiskFull;
        adds_facts || problem.nodes.iter().any(has_reason)
    };
    let problems = health.problems.iter().filter(says_more).map(|it| it.detail.clone());
    // The health leaves out a node that is still joining.
    let others = status
        .nodes
        .iter()
        .filter(|it| health.problems.iter().all(|of| !of.nodes.contains(&it.node)));
    let of_others = others
        .filter_map(|it| Some(format!("node {}: {}", it.node, it.problem.as_ref()?.trim_end())));
    let of_damage = health.longest_log.map(|LongestLog { node, last_index }| {
        format!(
            "too many nodes are damaged for a quorum; node {node} has the longest log, up to entry \
             {last_index}"
        )
    });
    let summary = of_damage.or_else(|| headline.quorum_rule());
    summary.into_iter().chain(problems).chain(of_others).collect()
}

fn causes(status: &ClusterStatus) -> Vec<String> {
    let faults = &status.active_faults;
    let mut causes =
        Vec::from_iter(faults.iter().map(|it| format!("injected fault {}: {it}", it.id)));
    if status.faults as usize > causes.len() {
        causes.push("a named client has an injected fault".to_owned());
    }
    causes
}

/// Describes the faults that nodes at endpoints apply without listing them. Only their own
/// supervisor has that list.
pub fn unlisted_faults(status: &ClusterStatus) -> Option<&'static str> {
    let mut reports = status.nodes.iter().filter_map(|node| node.report.as_ref());
    (status.faults == 0 && reports.any(|report| report.faults > 0)).then_some(
        "the nodes have injected faults, which only their own supervisor can list and end",
    )
}
