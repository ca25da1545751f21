//! Selects the kinds of fault that `--faults` names and the cluster can take.

use kvraft_chaos::FaultKind;
use kvraft_chaos::catalog::{LastingChange, RandomFault, random_faults, random_liar};
use kvraft_cli::failure::Failure;
use kvraft_core_api::Algorithm;
use kvraft_kv::protocol::unsupported;
use kvraft_supervisor::consent::Consent;
use kvraft_supervisor::engine::{Engine, EngineSettings};
use kvraft_trial::nemesis::admin_kinds::AdminFaultKind;
use kvraft_trial::nemesis::fault_kinds::{for_engine, needs_processes};
use kvraft_trial::nemesis::random_faults::Selection;

/// Names of sets. A set omits the kinds that the cluster cannot take.
pub const SETS: [&str; 3] = ["default", "all", "none"];

const UNFIT: &str = "not for this cluster";

/// Properties of a cluster that limit its faults.
#[derive(Clone, Copy)]
pub struct Target {
    pub algorithm: Algorithm,
    pub engine: &'static dyn Engine,
    /// True if a node lies already: a second one could be more than the cluster tolerates.
    pub has_liar: bool,
    /// True if the cluster is protected and the user has not passed `--yes`.
    pub is_protected: bool,
    pub consent: Consent,
    /// True if the settings keep the whole history. Only a named `compact` then discards it.
    pub keeps_history: bool,
    /// True if leaders serve reads by lease. Only a named `clock` then breaks their assumption.
    pub trusts_clocks: bool,
    /// True if the cluster is kvraft's, and exists only for this run.
    pub is_own: bool,
    /// Access to the nodes, if they run on other machines.
    pub remote: Option<Remote>,
}

impl Default for Target {
    /// Returns a cluster that can take every fault.
    fn default() -> Target {
        Target {
            algorithm: Algorithm::default(),
            engine: EngineSettings::default().engine(),
            has_liar: false,
            is_protected: false,
            consent: Consent { is_given: true, syncs: true },
            keeps_history: false,
            trusts_clocks: false,
            is_own: false,
            remote: None,
        }
    }
}

#[derive(Clone, Copy)]
pub struct Remote {
    pub can_inject: bool,
}

impl Remote {
    pub fn limit(self) -> &'static str {
        match self.can_inject {
            true => "only faults of links, clocks and disks can be injected on other machines",
            false => "no faults can be injected without --ssh or --exec",
        }
    }
}

impl Target {
    /// Fails if a name is unknown, or names a kind that the cluster cannot take.
    pub fn select(self, names: &[String]) -> Result<Selection, Failure> {
        let liar = random_liar(self.algorithm);
        let mut selection =
            Selection { is_aimed: true, owns_cluster: self.is_own, ..Selection::default() };
        for name in names.iter().map(String::as_str) {
            let refuse = |why| Failure::usage(format!("cannot inject `{name}`: {why}"));
            match name {
                "none" if names.len() == 1 => {}
                "none" => {
                    return Err(Failure::usage("`none` cannot be combined with other faults"));
                }
                "default" | "all" => self.add_set(name == "all", &mut selection).map_err(refuse)?,
                _ if let Some(kind) = random_faults().chain([liar]).find(|it| it.name == name) => {
                    selection.kinds.push(self.fit(kind).map_err(refuse)?);
                    self.check_consent(kind.lasting_change).map_err(refuse)?;
                }
                _ => {
                    let kind = self.fit_admin(admin_kind(name)?).map_err(refuse)?;
                    self.check_consent(kind.lasting_change()).map_err(refuse)?;
                    selection.admin_kinds.push(kind);
                }
            }
        }
        let selected = selection.names();
        selection.omitted.retain(|omitted| !selected.contains(&omitted.name));
        selection.omitted.sort_by(|one, other| one.why.cmp(&other.why));
        Ok(selection)
    }

    /// Adds the set `default` or `all`, and notes each kind that the set leaves out. Fails if
    /// `all` lacks consent, because the run would otherwise test no more than `default`.
    fn add_set(self, is_all: bool, selection: &mut Selection) -> Result<(), String> {
        let liar = random_liar(self.algorithm);
        let tolerates_liar = self.algorithm.capabilities().signatures && !self.has_liar;
        for kind in random_faults().chain([liar]) {
            let breaks_assumption = (kind.name == liar.name && !tolerates_liar)
                || (kind.name == FaultKind::Clock.name() && self.trusts_clocks);
            match self.fit(kind) {
                _ if !breaks_assumption && self.consent.check(kind.lasting_change).is_err() => {
                    selection.omit(kind.name, "needs --yes");
                }
                Ok(kind) if !breaks_assumption => selection.kinds.push(kind),
                _ => selection.omit(kind.name, UNFIT),
            }
        }
        for kind in AdminFaultKind::ALL {
            let is_unfit = self.fit_admin(kind).is_err()
                || (kind == AdminFaultKind::Compact && self.keeps_history);
            if is_unfit {
                selection.omit(kind.name(), UNFIT);
            } else if is_all || self.is_own {
                self.check_consent(kind.lasting_change())?;
                selection.admin_kinds.push(kind);
            } else {
                selection.omit(kind.name(), "needs --faults all");
            }
        }
        Ok(())
    }

    fn check_consent(self, change: Option<LastingChange>) -> Result<(), String> {
        self.consent.check(change).map_err(|why| why.to_string())
    }

    fn fit(self, kind: &'static RandomFault) -> Result<&'static RandomFault, String> {
        match self.remote {
            Some(it) if !it.can_inject || needs_processes(kind) => Err(it.limit().to_owned()),
            _ => Ok(for_engine(kind, self.engine).map_err(|refusal| refusal.to_string())?),
        }
    }

    fn fit_admin(self, kind: AdminFaultKind) -> Result<AdminFaultKind, String> {
        let core = self.algorithm.capabilities();
        Err(match kind {
            _ if self.remote.is_some() => {
                "it needs a cluster that `kvctl cluster up` has started".to_owned()
            }
            AdminFaultKind::Defrag if !core.independent_snapshots => unsupported("defragmentation"),
            AdminFaultKind::Member if !core.membership_changes => {
                unsupported("changes of the members")
            }
            _ if self.is_protected => "the cluster is protected; pass --yes to proceed".to_owned(),
            _ => return Ok(kind),
        })
    }
}

fn admin_kind(name: &str) -> Result<AdminFaultKind, Failure> {
    AdminFaultKind::ALL.into_iter().find(|kind| kind.name() == name).ok_or_else(|| {
        let known =
            random_faults().chain([random_liar(Algorithm::default())]).map(|kind| kind.name);
        let known: Vec<_> = known.chain(AdminFaultKind::ALL.map(AdminFaultKind::name)).collect();
        let known = known.join(", ");
        let sets = SETS.join(", ");
        Failure::usage(format!("`{name}` is not a kind of fault; choose from {known}; {sets}"))
    })
}

#[cfg(test)]
mod tests {
    use super::AdminFaultKind::Compact;
    use super::*;
    use kvraft_handle::{EngineChoice, EngineName};

    fn select(target: Target, names: &str) -> Option<Selection> {
        target.select(&names.split(',').map(String::from).collect::<Vec<_>>()).ok()
    }

    #[test]
    fn an_etcd_gets_only_the_kinds_that_it_can_take() {
        let name = EngineName::ALL.into_iter().find(|name| name.as_str() == "etcd");
        let engine = EngineChoice { name, binary: None, flags: &[], gateway_errors: None }.engine();
        let etcd = Target { engine, ..Target::default() };
        let all: Vec<_> = select(etcd, "all").unwrap().kinds.iter().map(|it| it.name).collect();
        assert!(all.contains(&"pause") && all.contains(&"disk"), "{all:?}");
        for name in ["loss", "dup", "reorder", "clock", "power-cut", "corrupt", "liar"] {
            assert!(!all.contains(&name) && select(etcd, name).is_none(), "{name}");
        }
    }

    #[test]
    fn lasting_changes_need_a_request_and_a_cluster_that_allows_them() {
        let admin = |target, names| select(target, names).map(|it| it.admin_kinds);
        let local = Target::default();
        assert_eq!(admin(local, "default"), Some(vec![]));
        assert_eq!(admin(local, "default,compact"), Some(vec![Compact]));
        assert_eq!(admin(local, "all"), Some(AdminFaultKind::ALL.to_vec()));
        assert_eq!(admin(Target { is_own: true, ..local }, "default"), admin(local, "all"));
        let omitted = select(local, "default,compact").unwrap().omitted;
        let omitted = Vec::from_iter(omitted.iter().map(|kind| kind.name.as_str()));
        assert_eq!(omitted, ["defrag", "member", "liar"]);
        let archive = Target { keeps_history: true, ..local };
        assert!(!admin(archive, "all").unwrap().contains(&Compact));
        assert_eq!(admin(archive, "compact"), Some(vec![Compact]));
        for (target, allowed) in [
            (Target { algorithm: Algorithm::Bft, ..local }, vec![Compact]),
            (Target { remote: Some(Remote { can_inject: true }), ..local }, vec![]),
            (Target { is_protected: true, ..local }, vec![]),
        ] {
            assert_eq!(admin(target, "all"), Some(allowed));
            assert_eq!(admin(target, "member"), None);
        }
    }
}
