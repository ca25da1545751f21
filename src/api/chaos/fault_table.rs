//! Faults that one node must enforce: those of its outgoing links, its clock and its disk.
//!
//! A table holds [`Effects`], each as the fault that has only that effect. A node thus
//! enforces a fault that is newer than its program.
//!
//! # Combination of faults
//!
//! A link with several faults is cut if any of them cuts it, and stalled if any stalls it. Each
//! fault loses, delays and holds back messages on its own, so delays add up. Duplicates combine
//! like independent probabilities. Of two rates, the lower one applies. The rates of clocks are
//! multiplied, a clock that any fault stops is stopped, and all jumps are made. For disks, see
//! [`DiskFaultPolicy::and`].

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::catalog::Liar;
use super::fault::Fault;
use super::link::Policy;
use super::{ClockFault, Effects, FaultId, Flap, NodeFault};
use kvraft_config::DiskFaultPolicy;
use kvraft_core_api::Lie;
use kvraft_types::NodeId;

/// ID of the entries for the [normal delays](crate::Network). No fault of a live cluster has it.
pub(crate) const NETWORK_ID: FaultId = FaultId(0);

/// Faults that one node must enforce. They are stored in `faults.json` in the node's directory.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FaultTable {
    /// Increases with every change of any fault.
    pub version: u64,
    pub faults: Vec<FaultTableEntry>,
}

/// Part of a fault that one node enforces.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FaultTableEntry {
    pub id: FaultId,
    /// Nodes to which the affected links lead.
    pub to: BTreeSet<NodeId>,
    pub policy: Policy,
    /// Fault of the node itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub own: Option<NodeFault>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flap: Option<Flap>,
    /// Unix time in milliseconds.
    pub since_millis: u64,
    /// Unix time in milliseconds.
    pub until_millis: Option<u64>,
}

impl Flap {
    /// Returns true if the fault is in its active phase, and the time of the next change. Both
    /// times are measured from the start of the fault.
    pub(crate) fn at(self, after_millis: u64) -> (bool, u64) {
        let Flap { on_millis, off_millis } = self;
        let period = (on_millis + off_millis).max(1);
        let (round, within) = (after_millis / period * period, after_millis % period);
        match within < on_millis {
            true => (true, round + on_millis),
            false => (false, round + period),
        }
    }
}

impl FaultTableEntry {
    fn is_active(&self, now_millis: u64) -> bool {
        let after = now_millis.saturating_sub(self.since_millis);
        !self.is_over(now_millis) && self.flap.is_none_or(|flap| flap.at(after).0)
    }

    fn is_over(&self, now_millis: u64) -> bool {
        self.until_millis.is_some_and(|until| until <= now_millis)
    }

    /// Returns the time after `now_millis` at which the fault next changes by itself.
    fn next_change(&self, now_millis: u64) -> Option<u64> {
        if self.is_over(now_millis) {
            return None;
        }
        let after = now_millis.saturating_sub(self.since_millis);
        let flips = self.flap.map(|flap| self.since_millis + flap.at(after).1);
        let jumps = self.clock().and_then(|clock| clock.next_jump(after));
        let jumps = jumps.map(|jump| self.since_millis + jump);
        [flips, jumps, self.until_millis].into_iter().flatten().min()
    }

    fn clock(&self) -> Option<ClockFault> {
        match &self.own {
            Some(NodeFault::Clock(clock)) => Some(*clock),
            _ => None,
        }
    }
}

/// Returns the policy of each fault that is active on the link to `to`.
pub fn link_faults(table: &FaultTable, to: NodeId, now_millis: u64) -> Vec<Policy> {
    let active = table.faults.iter().filter(|it| it.to.contains(&to) && it.is_active(now_millis));
    active.map(|fault| fault.policy.clone()).collect()
}

impl FaultTable {
    /// Returns the current policy of the link to `to`.
    pub fn policy(&self, to: NodeId, now_millis: u64) -> Policy {
        link_faults(self, to, now_millis).iter().fold(Policy::default(), Policy::and)
    }

    /// Returns the current faults of the disk.
    pub fn disk_faults(&self, now_millis: u64) -> DiskFaultPolicy {
        let active = self.faults.iter().filter(|fault| fault.is_active(now_millis));
        active.fold(DiskFaultPolicy::default(), |sum, fault| match &fault.own {
            Some(NodeFault::Disk(disk)) => sum.and(disk),
            _ => sum,
        })
    }

    /// Returns the lies that the node currently tells.
    pub fn lies(&self, now_millis: u64) -> BTreeSet<Lie> {
        let active = self.faults.iter().filter(|fault| fault.is_active(now_millis));
        let lies = active.filter_map(|fault| match &fault.own {
            Some(NodeFault::Liar(Liar { lies })) => Some(lies),
            _ => None,
        });
        lies.flatten().copied().collect()
    }

    /// Returns the current rate of the clock.
    pub fn clock_rate(&self, now_millis: u64) -> f64 {
        let active = self.faults.iter().filter(|fault| fault.is_active(now_millis));
        active.filter_map(FaultTableEntry::clock).map(ClockFault::rate).product()
    }

    /// Returns the clock jumps that are due and were not made yet, in milliseconds. Negative ones
    /// set the clock back. `made` is the number of jumps made for each fault, and is updated.
    pub fn clock_jumps(&self, now_millis: u64, made: &mut BTreeMap<FaultId, u64>) -> Vec<i64> {
        let mut due = Vec::new();
        made.retain(|id, _| self.faults.iter().any(|fault| fault.id == *id));
        for fault in self.faults.iter().filter(|fault| fault.is_active(now_millis)) {
            let Some(clock) = fault.clock() else { continue };
            let made = made.entry(fault.id).or_default();
            let jumps = clock.jumps(now_millis.saturating_sub(fault.since_millis));
            // After a long pause, most jumps of a strobe cancel out. Only the last one or two
            // matter.
            let missed = jumps.saturating_sub(*made);
            let worth = if missed.is_multiple_of(2) { missed.min(2) } else { 1 };
            due.extend((jumps - worth..jumps).map(|number| clock.jump(number)));
            *made = jumps.max(*made);
        }
        due
    }

    /// Returns true if a fault may be holding the clock until real time has caught up with it.
    pub fn sets_clock_back(&self, now_millis: u64) -> bool {
        let active = self.faults.iter().filter(|fault| fault.is_active(now_millis));
        let sets = |clock| matches!(clock, ClockFault::Jump { .. } | ClockFault::Strobe { .. });
        active.filter_map(FaultTableEntry::clock).any(sets)
    }

    /// Returns all nodes to which affected links lead.
    pub fn affected_peers(&self) -> BTreeSet<NodeId> {
        self.faults.iter().flat_map(|fault| fault.to.iter().copied()).collect()
    }

    /// Returns the Unix time after `now_millis` at which a fault next changes by itself.
    pub fn next_change(&self, now_millis: u64) -> Option<u64> {
        self.faults.iter().filter_map(|fault| fault.next_change(now_millis)).min()
    }

    /// Returns the number of faults that have not ended.
    pub fn active_count(&self, now_millis: u64) -> usize {
        let faults = self.faults.iter().filter(|entry| entry.id != NETWORK_ID);
        faults.filter(|fault| !fault.is_over(now_millis)).count()
    }

    /// Returns the table as JSON.
    pub fn to_json(&self) -> String {
        serde_json::to_string_pretty(self).unwrap_or_default()
    }

    /// Parses the output of [`to_json`](FaultTable::to_json). Refuses invalid policies and faults.
    pub fn from_json(text: &str) -> Result<FaultTable, String> {
        let table: FaultTable = serde_json::from_str(text).map_err(|error| error.to_string())?;
        for fault in &table.faults {
            let own = fault.own.as_ref().map_or(Ok(()), NodeFault::validate);
            let own = own.map_err(|error| error.to_string());
            let policy = fault.policy.validate().map_err(|error| error.to_string());
            policy.and(own).map_err(|error| format!("fault {}: {error}", fault.id))?;
        }
        Ok(table)
    }
}

impl Fault {
    /// Returns the part of `faults` that node `of` must enforce.
    pub fn table<'f>(
        version: u64,
        faults: impl IntoIterator<Item = &'f Fault>,
        of: NodeId,
    ) -> FaultTable {
        let mut entries = Vec::new();
        for fault in faults {
            let entry = |to, own| FaultTableEntry {
                id: fault.id,
                to,
                policy: fault.policy.clone(),
                own,
                flap: fault.flap,
                since_millis: fault.since_millis,
                until_millis: fault.until_millis,
            };
            let outgoing = fault.links.iter().filter(|(from, _)| *from == of);
            let to: BTreeSet<NodeId> = outgoing.map(|(_, to)| *to).collect();
            let effects =
                if fault.spent.contains(&of) { Effects::default() } else { fault.effects_on(of) };
            let mut own = enforced_by_node(effects);
            let first = own.next();
            if !to.is_empty() || first.is_some() {
                entries.push(entry(to, first));
            }
            entries.extend(own.map(|own| entry(BTreeSet::new(), Some(own))));
        }
        FaultTable { version, faults: entries }
    }
}

fn enforced_by_node(Effects { clock, disk, lies, .. }: Effects) -> impl Iterator<Item = NodeFault> {
    let lies = (!lies.is_empty()).then_some(NodeFault::Liar(Liar { lies }));
    [clock.map(NodeFault::Clock), disk.map(NodeFault::Disk), lies].into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn fault(policy: Policy, since_millis: u64, until_millis: Option<u64>) -> FaultTableEntry {
        let (id, to) = (FaultId(1), [NodeId(2)].into());
        FaultTableEntry { id, to, policy, own: None, flap: None, since_millis, until_millis }
    }

    #[test]
    fn a_fault_ends_when_its_time_is_over() {
        let table = FaultTable { version: 1, faults: vec![fault(Policy::cut(), 1000, Some(3000))] };
        assert_eq!(table.policy(NodeId(2), 2999), Policy::cut());
        assert!(table.policy(NodeId(3), 2999).is_empty());
        assert_eq!(table.next_change(2999), Some(3000));
        assert!(table.policy(NodeId(2), 3000).is_empty());
        assert_eq!((table.next_change(3000), table.active_count(3000)), (None, 0));
    }

    #[test]
    fn a_flapping_fault_comes_and_goes_until_its_end() {
        let flap = Some(Flap { on_millis: 100, off_millis: 50 });
        let table = FaultTable {
            version: 1,
            faults: vec![FaultTableEntry { flap, ..fault(Policy::cut(), 1000, Some(1260)) }],
        };
        let cut = |now| table.policy(NodeId(2), now).cut;
        assert!(cut(1000) && cut(1099) && !cut(1100) && !cut(1149) && cut(1150) && cut(1249));
        assert!(!cut(1250) && !cut(1260) && !cut(1310));
        let changes: Vec<_> =
            std::iter::successors(Some(1000), |now| table.next_change(*now)).collect();
        assert_eq!(changes, [1000, 1100, 1150, 1250, 1260]);
    }

    #[test]
    fn faults_add_up() {
        let slow = Policy { delay: Duration::from_millis(20), loss: 0.5, ..Policy::default() };
        let thin = Policy { rate: Some(1000), loss: 0.5, ..Policy::default() };
        let slower =
            Policy { delay: Duration::from_millis(5), rate: Some(500), ..Policy::default() };
        let faults = [slow, thin, slower].map(|policy| fault(policy, 0, None)).into();
        let sum = FaultTable { version: 1, faults }.policy(NodeId(2), 7);
        assert_eq!((sum.delay, sum.loss, sum.rate), (Duration::from_millis(25), 0.75, Some(500)));
        assert_eq!(sum.validate(), Ok(()));
    }

    #[test]
    fn tables_round_trip_and_invalid_ones_are_refused() {
        let table = FaultTable { version: 1, faults: vec![fault(Policy::cut(), 1, None)] };
        assert_eq!(FaultTable::from_json(&table.to_json()), Ok(table.clone()));
        let wrong = table.to_json().replace("\"loss\": 0.0", "\"loss\": 7.0");
        assert!(
            FaultTable::from_json(&wrong)
                .unwrap_err()
                .starts_with("fault 1: loss is a probability")
        );
        assert!(FaultTable::from_json("{").is_err());
    }

    #[test]
    fn the_faults_of_a_node_keep_their_json() {
        let table = |own: &str| {
            let entry = format!(r#""id":1,"to":[],"policy":{{}},"own":{own},"since_millis":0"#);
            FaultTable::from_json(&format!(r#"{{"version":1,"faults":[{{{entry}}}]}}"#))
        };
        for json in [r#"{"clock":{"jump":{"millis":-5}}}"#, r#"{"liar":{"lies":["equivocate"]}}"#] {
            assert_eq!(serde_json::to_string(&table(json).unwrap().faults[0].own).unwrap(), json);
        }
        assert!(table(r#"{"disk":{"full":true}}"#).unwrap().disk_faults(0).full);
        assert_eq!(table(r#"{"liar":{"lies":[]}}"#).unwrap_err(), "fault 1: a liar needs a lie");
    }

    fn of_clock(id: u64, clock: ClockFault, since_millis: u64) -> FaultTableEntry {
        FaultTableEntry {
            id: FaultId(id),
            own: Some(NodeFault::Clock(clock)),
            ..fault(Policy::default(), since_millis, Some(since_millis + 1000))
        }
    }

    #[test]
    fn a_clock_jumps_once_and_a_strobe_again_and_again() {
        let jump = of_clock(1, ClockFault::Jump { millis: -70 }, 1000);
        let strobe = of_clock(2, ClockFault::Strobe { millis: 30, every_millis: 100 }, 1000);
        let table = FaultTable { version: 1, faults: vec![jump, strobe] };
        let (mut made, none): (_, [i64; 0]) = (BTreeMap::new(), []);
        assert_eq!(table.clock_jumps(1000, &mut made), [-70, 30]);
        assert_eq!(table.clock_jumps(1099, &mut made), none);
        assert_eq!(table.clock_jumps(1100, &mut made), [-30]);
        assert_eq!(table.clock_jumps(1700, &mut made), [30, -30]);
        assert_eq!(table.clock_jumps(1850, &mut made), [30]);
        assert_eq!(table.next_change(1850), Some(1900));
        assert!(table.sets_clock_back(1999) && !table.sets_clock_back(2000));
        assert_eq!(table.clock_jumps(2100, &mut made), none);
        assert_eq!(FaultTable::default().clock_jumps(2100, &mut made), none);
        assert!(made.is_empty());
    }

    #[test]
    fn clock_rates_multiply_and_a_stop_overrides_them() {
        let (half, stop) = (ClockFault::Drift { rate: 0.5 }, ClockFault::Stop);
        let mut table = FaultTable {
            version: 1,
            faults: vec![of_clock(1, half, 0), of_clock(2, half, 100), of_clock(3, stop, 100)],
        };
        assert_eq!((table.clock_rate(500), table.clock_rate(1050)), (0.0, 0.0));
        table.faults.pop();
        assert_eq!((table.clock_rate(500), table.clock_rate(1050)), (0.25, 0.5));
        assert_eq!(table.clock_rate(1100), 1.0);
    }
}
