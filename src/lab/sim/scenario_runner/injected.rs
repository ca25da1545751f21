//! The active faults of a scenario.
//!
//! The released `Simulation` has them as the public field `injected`, in their released shape. A
//! newer fault is stored there as a hidden one, and its request in `newer_faults`. Only this file
//! knows that.

use crate::SimulatedCore;
use crate::simulation::Simulation;
use kvraft_chaos::{Fault, FaultSpec, released};

impl<C: SimulatedCore> Simulation<C> {
    /// Adds the fault of the scenario's step with this index.
    pub(super) fn add_injected(&mut self, step: usize, fault: &Fault) {
        let stored = released::Fault::try_from(fault.clone()).or_else(|_| {
            self.newer_faults.insert(fault.id, fault.wish.clone());
            Fault { wish: FaultSpec::Hidden, ..fault.clone() }.try_into()
        });
        self.injected.push((step, stored.expect("a hidden fault has a released shape")));
    }

    pub(super) fn injected_faults(&self) -> Vec<Fault> {
        self.injected.iter().map(|(_, stored)| self.working_fault(stored)).collect()
    }

    /// Removes the fault at this position of [`Self::injected_faults`]. Returns it with its step.
    pub(super) fn remove_injected(&mut self, position: usize) -> (usize, Fault) {
        let (step, stored) = self.injected.remove(position);
        let fault = self.working_fault(&stored);
        self.newer_faults.remove(&fault.id);
        (step, fault)
    }

    fn working_fault(&self, stored: &released::Fault) -> Fault {
        let mut fault = Fault::from(stored.clone());
        if let Some(wish) = self.newer_faults.get(&fault.id) {
            fault.wish = wish.clone();
        }
        fault
    }
}
