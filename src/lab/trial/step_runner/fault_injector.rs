//! Injects and heals the faults of a run, and keeps their records.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::disturbances::shortens_leases;
use crate::history_handle::{ClockFaultGuard, HistoryHandle};
use crate::injected_fault::InjectedFault;
use kvraft_chaos::client::ClientInjection;
use kvraft_chaos::scenario::Step;
use kvraft_chaos::scenario::action::StepAction;
use kvraft_chaos::{Fault, FaultId, Injection};
use kvraft_control::{ControlError, EventKind, SupervisorClient, named_clients};
use kvraft_types::NodeId;

/// Number of the latest events that are searched for a fault whose response was lost.
const SEARCHED_EVENTS: u32 = 1_000;

/// The methods that begin a fault return messages for the user.
pub(super) struct FaultInjector {
    owner: String,
    yes: bool,
    clock: HistoryHandle,
    /// All faults so far.
    pub records: Vec<InjectedFault>,
    pub last: Option<Fault>,
    active: Vec<ActiveFault>,
    /// True if it is unknown whether the last requested fault has begun.
    is_unsure: bool,
    /// Guard of that fault.
    wrong_clock: Option<ClockFaultGuard>,
}

struct ActiveFault {
    step: usize,
    /// Index of its record.
    record: usize,
    is_of_clients: bool,
    _wrong_clock: Option<ClockFaultGuard>,
}

impl FaultInjector {
    pub fn new(owner: String, yes: bool, clock: &HistoryHandle) -> FaultInjector {
        FaultInjector {
            owner,
            yes,
            clock: clock.clone(),
            records: Vec::new(),
            last: None,
            active: Vec::new(),
            is_unsure: false,
            wrong_clock: None,
        }
    }

    /// Injects a fault of nodes or links. A call after a lost response does not inject it twice.
    pub async fn inject(
        &mut self,
        client: &SupervisorClient,
        index: usize,
        step: &Step,
        mut injection: Injection,
    ) -> Result<Vec<String>, ControlError> {
        let natural = injection.spec.natural_millis();
        injection.duration_millis = injection.duration_millis.into_iter().chain(natural).min();
        let (fault, unheard) = match self.find_unconfirmed(client).await? {
            Some(fault) => (fault, Vec::new()),
            None => {
                self.is_unsure = true;
                self.wrong_clock =
                    shortens_leases(&injection.spec).then(|| self.clock.begin_clock_fault());
                let injected = client.inject(&injection, self.yes).await;
                if let Err(ControlError::Refused(_)) = injected {
                    self.is_unsure = false;
                    self.wrong_clock = None;
                }
                injected.map(|injected| (injected.fault, injected.unheard))?
            }
        };
        self.is_unsure = false;
        let record = InjectedFault {
            id: Some(fault.id),
            begun: self.trial_time(fault.since_millis),
            ended: self.trial_time(fault.until_millis.unwrap_or(fault.since_millis)),
            ..self.record_of(step, fault.to_string())
        };
        self.last = Some(fault);
        Ok(self.track(index, step, record, &unheard))
    }

    /// Returns the fault whose response was lost, if it has begun. It may have ended since.
    async fn find_unconfirmed(
        &self,
        client: &SupervisorClient,
    ) -> Result<Option<Fault>, ControlError> {
        if !self.is_unsure {
            return Ok(None);
        }
        let mut faults = client.faults().await?;
        let mut events = client.events(0, SEARCHED_EVENTS, Duration::ZERO).await?;
        events.retain(|event| event.kind == EventKind::FaultEnded);
        faults.extend(events.into_iter().filter_map(|event| Some(*event.fault?)));
        let is_known = |id| self.records.iter().any(|record| record.id == Some(id));
        Ok(faults.into_iter().find(|fault| self.is_own(fault) && !is_known(fault.id)))
    }

    fn is_own(&self, fault: &Fault) -> bool {
        fault.by == self.owner && fault.since_millis >= self.clock.began_on_calendar()
    }

    pub async fn inject_into_clients(
        &mut self,
        client: &SupervisorClient,
        index: usize,
        step: &Step,
        injection: ClientInjection,
    ) -> Result<Vec<String>, ControlError> {
        // The program may ask for its endpoints only after this step.
        for spec in &injection.clients {
            named_clients::add(client, &spec.client).await?;
        }
        let begun = named_clients::inject(client, &injection, self.yes, None).await?;
        let mut record = self.record_of(step, begun.describe());
        record.id = Some(begun.id);
        if let Some(until) = begun.client_faults.first().and_then(|fault| fault.until_millis) {
            record.ended = record.ended.max(self.trial_time(until));
        }
        Ok(self.track(index, step, record, &begun.unheard))
    }

    /// Records the fault of a service, which the supervisor does not know.
    pub fn record_service_fault(&mut self, index: usize, step: &Step, what: String) -> Vec<String> {
        let mut record = self.record_of(step, what);
        record.ended += step.lasts.unwrap_or_default().as_nanos() as u64;
        self.track(index, step, record, &[])
    }

    /// Records a step that is left out.
    pub fn record_refusal(&mut self, step: &Step, why: &str) {
        let what = match &step.action {
            StepAction::Fault(spec) => spec.to_string(),
            _ if let Some(name) = &step.name => name.clone(),
            _ => return,
        };
        let refused = Some(why.to_owned());
        self.records.push(InjectedFault { refused, ..self.record_of(step, what) });
    }

    /// Returns a record that begins and ends now.
    fn record_of(&self, step: &Step, what: String) -> InjectedFault {
        let now = self.clock.now();
        InjectedFault {
            kind: if step.text.is_empty() { step.title() } else { step.command() }.to_owned(),
            kinds: step.action.fault_kinds(),
            what,
            id: None,
            begun: now,
            ended: now,
            refused: None,
            is_users: false,
        }
    }

    /// The nodes end a fault at a fixed Unix time.
    fn trial_time(&self, unix_millis: u64) -> u64 {
        unix_millis.saturating_sub(self.clock.began_on_calendar()) * 1_000_000
    }

    fn track(
        &mut self,
        index: usize,
        step: &Step,
        record: InjectedFault,
        unheard: &[NodeId],
    ) -> Vec<String> {
        let mut messages = vec![record.what.clone()];
        messages.extend(unheard.iter().map(|node| format!("node {node} does not answer yet")));
        self.active.push(ActiveFault {
            step: index,
            record: self.records.len(),
            is_of_clients: matches!(step.action, StepAction::ClientFault(_)),
            _wrong_clock: self.wrong_clock.take(),
        });
        self.records.push(record);
        messages
    }

    /// Notes that a fault is over before its time.
    pub fn end_early(&mut self, id: FaultId) {
        self.mark_ended(|_, record| record.id == Some(id));
    }

    fn mark_ended(&mut self, has_ended: impl Fn(&ActiveFault, &InjectedFault) -> bool) {
        for fault in &self.active {
            let record = &mut self.records[fault.record];
            if has_ended(fault, record) {
                record.ended = record.ended.min(self.clock.now());
                record.begun = record.begun.min(record.ended);
            }
        }
    }

    /// Returns the faults that have ended since the last call, with the indexes of their steps.
    pub fn take_ended(&mut self) -> Vec<(usize, InjectedFault)> {
        let now = self.clock.now();
        let ended = self.active.extract_if(.., |fault| self.records[fault.record].ended <= now);
        ended.map(|fault| (fault.step, self.records[fault.record].clone())).collect()
    }

    /// Ends the faults of all steps except the `kept` ones, even one whose response was lost.
    pub async fn heal(
        &mut self,
        client: &SupervisorClient,
        kept: &BTreeSet<usize>,
    ) -> Result<(), ControlError> {
        let id_of = |fault: &ActiveFault| self.records[fault.record].id;
        let (spared, healed): (Vec<_>, Vec<_>) =
            self.active.iter().partition(|fault| kept.contains(&fault.step));
        let spared = Vec::from_iter(spared.into_iter().filter_map(id_of));
        heal_where(client, |fault| self.is_own(fault) && !spared.contains(&fault.id)).await?;
        for id in healed.into_iter().filter(|fault| fault.is_of_clients).filter_map(id_of) {
            match client.heal(&[id]).await {
                // The fault has ended by itself meanwhile.
                Ok(_) | Err(ControlError::Refused(_)) => {}
                Err(error) => return Err(error),
            }
        }
        self.mark_ended(|fault, _| !kept.contains(&fault.step));
        self.wrong_clock = None;
        Ok(())
    }
}

/// Ends faults of nodes and links at once, so that no node starts under one of them.
pub(crate) async fn heal_where(
    client: &SupervisorClient,
    is_meant: impl Fn(&Fault) -> bool,
) -> Result<(), ControlError> {
    let mut refused = Vec::new();
    loop {
        let faults = client.faults().await?;
        let meant = faults.iter().filter(|fault| is_meant(fault));
        let ids = Vec::from_iter(meant.map(|fault| fault.id));
        if ids.is_empty() {
            return Ok(());
        }
        match client.heal(&ids).await {
            // One of the faults has ended by itself meanwhile.
            Err(ControlError::Refused(_)) if ids != refused => refused = ids,
            healed => return healed.map(drop),
        }
    }
}
