//! Model of several keys that change together, through transactions or the end of leases.
//!
//! Each key is a *cell* that holds its value and the lease it is attached to. A lease is a cell
//! too, which holds a value while the lease is alive. An operation is a list of steps that take
//! effect at one moment, provided that the expected values are present.
//!
//! Checking many keys at once is expensive. If few outcomes are unknown, some thousand operations
//! connected by transactions take a moment. If one outcome in twenty is unknown, a few hundred do.
//! Beyond that, the search may give up and report that it did.
//!
//! Unlike in [`register`](super::register), an operation does not need or make one single state.
//! The hints of this [`Model`] are therefore different: the cells that an operation looks at, the
//! values that it looks for, and the changes that it must not follow.

mod states;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

pub use self::states::State;
use self::states::States;
use super::linearizable::{self, Budget, Model, Operation, SearchVerdict};
use super::values::{self, Values};

/// Step of an operation whose steps take effect together. Cells are identified by their index among
/// the history's keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CellStep {
    /// Requires the cell to have this value. Otherwise, the whole operation has no effect.
    Look {
        cell: usize,
        value: Option<Bytes>,
    },
    Set {
        cell: usize,
        value: Option<Bytes>,
        lease: Option<usize>,
    },
    Append {
        cell: usize,
        more: Bytes,
        lease: Option<usize>,
    },
    /// Ends the lease and removes everything attached to it.
    End {
        lease: usize,
    },
}

/// Value of a lease's cell while the lease is alive.
pub const ALIVE: Bytes = Bytes::from_static(b"alive");

/// Response to an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MultiKeyResponse {
    /// The whole operation took effect.
    Done,
    /// An expected value was not present.
    Mismatch,
}

pub type MultiKeyOperation = Operation<Vec<CellStep>, MultiKeyResponse>;

/// Checks the history of these cells within `budget`.
pub fn check_within(history: &[MultiKeyOperation], budget: &mut Budget<'_>) -> SearchVerdict {
    let store = MultiKeyModel::of(history);
    let compiled: Vec<_> = history.iter().map(|operation| store.compile(operation)).collect();
    let verdict = linearizable::check_within(&store, &compiled, budget);
    if store.states.borrow().is_full { SearchVerdict::Undecided } else { verdict }
}

/// Content of a cell.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Cell {
    value: values::State,
    lease: Option<u32>,
}

const EMPTY: Cell = Cell { value: values::State::Absent, lease: None };

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum CompiledStep {
    Look(u32, values::State),
    Set(u32, Cell),
    Append(u32, Bytes, Option<u32>),
    End(u32),
}

struct MultiKeyModel {
    values: Values,
    /// Numbers of the cells, by index among the history's keys.
    indexes: BTreeMap<usize, u32>,
    /// Cells that are attached to each lease at any time.
    attached: BTreeMap<u32, BTreeSet<u32>>,
    /// Cells that receive appends.
    grows: BTreeSet<u32>,
    states: RefCell<States>,
}

impl MultiKeyModel {
    fn of(history: &[MultiKeyOperation]) -> MultiKeyModel {
        let (mut mentioned, mut pieces) = (Vec::new(), BTreeSet::new());
        let mut indexes = BTreeMap::new();
        let (mut pairs, mut grows) = (Vec::new(), BTreeSet::new());
        let mut number = |cell: usize| {
            let next = indexes.len() as u32;
            *indexes.entry(cell).or_insert(next)
        };
        for step in history.iter().flat_map(|operation| &operation.action) {
            match step {
                CellStep::Look { cell, value } => {
                    mentioned.extend(value.clone());
                    number(*cell);
                }
                CellStep::Set { cell, lease, .. } | CellStep::Append { cell, lease, .. } => {
                    let cell = number(*cell);
                    pairs.extend(lease.map(|lease| (number(lease), cell)));
                    if let CellStep::Append { more, .. } = step {
                        pieces.insert(more.clone());
                        grows.insert(cell);
                    }
                }
                CellStep::End { lease } => {
                    number(*lease);
                }
            }
        }
        let mut attached: BTreeMap<u32, BTreeSet<u32>> = BTreeMap::new();
        for (lease, cell) in pairs {
            attached.entry(lease).or_default().insert(cell);
        }
        let states = RefCell::new(States::of(indexes.len()));
        MultiKeyModel { values: Values::new(mentioned, pieces), indexes, attached, grows, states }
    }

    fn compile(
        &self,
        operation: &MultiKeyOperation,
    ) -> Operation<Vec<CompiledStep>, MultiKeyResponse> {
        let number = |cell: &usize| self.indexes[cell];
        let step = |step: &CellStep| match step {
            CellStep::Look { cell, value } => {
                CompiledStep::Look(number(cell), self.values.state(value.as_ref()))
            }
            CellStep::Set { cell, value, lease } => {
                let (value, lease) = (self.values.state(value.as_ref()), lease.as_ref());
                CompiledStep::Set(number(cell), Cell { value, lease: lease.map(number) })
            }
            CellStep::Append { cell, more, lease } => {
                CompiledStep::Append(number(cell), more.clone(), lease.as_ref().map(number))
            }
            CellStep::End { lease } => CompiledStep::End(number(lease)),
        };
        Operation {
            called: operation.called,
            returned: operation.returned,
            action: operation.action.iter().map(step).collect(),
            witness: operation.witness,
        }
    }

    /// Returns the cells that these steps touch, and whether the steps may change them.
    fn touched(&self, steps: &[CompiledStep]) -> Vec<(u32, bool)> {
        let mut touched = Vec::new();
        for step in steps {
            match step {
                CompiledStep::Look(cell, _) => touched.push((*cell, false)),
                CompiledStep::Set(cell, _) | CompiledStep::Append(cell, ..) => {
                    touched.push((*cell, true))
                }
                CompiledStep::End(lease) => {
                    touched.push((*lease, true));
                    let attached = self.attached.get(lease).into_iter().flatten();
                    touched.extend(attached.map(|cell| (*cell, true)));
                }
            }
        }
        touched
    }

    /// Returns the state after these steps, or `None` if an expected value is not present.
    fn apply(&self, state: State, steps: &[CompiledStep]) -> Option<State> {
        let mut states = self.states.borrow_mut();
        let mut state = state;
        for step in steps {
            match step {
                CompiledStep::Look(cell, value) => {
                    if states.get(state, *cell as usize).value != *value {
                        return None;
                    }
                }
                CompiledStep::Set(cell, to) => state = states.set(state, *cell as usize, *to),
                CompiledStep::Append(cell, more, lease) => {
                    let before = states.get(state, *cell as usize).value;
                    let to = Cell { value: self.values.longer(before, more), lease: *lease };
                    state = states.set(state, *cell as usize, to);
                }
                CompiledStep::End(lease) => {
                    state = states.set(state, *lease as usize, EMPTY);
                    for cell in self.attached.get(lease).into_iter().flatten() {
                        if states.get(state, *cell as usize).lease == Some(*lease) {
                            state = states.set(state, *cell as usize, EMPTY);
                        }
                    }
                }
            }
        }
        Some(state)
    }
}

impl Model for MultiKeyModel {
    type State = State;
    type Action = Vec<CompiledStep>;
    type Result = MultiKeyResponse;
    type Facet = (u32, Facet);

    const HAS_FACETS: bool = true;

    fn initial(&self) -> State {
        self.states.borrow_mut().all(EMPTY)
    }

    fn step(
        &self,
        state: State,
        steps: &Vec<CompiledStep>,
        response: Option<&MultiKeyResponse>,
    ) -> Option<State> {
        if self.states.borrow().is_full {
            return None;
        }
        let after = self.apply(state, steps);
        match response {
            Some(MultiKeyResponse::Done) => after,
            Some(MultiKeyResponse::Mismatch) if after.is_some() => None,
            Some(MultiKeyResponse::Mismatch) => Some(state),
            None => Some(after.unwrap_or(state)),
        }
    }

    fn only_looks(&self, steps: &Vec<CompiledStep>, response: Option<&MultiKeyResponse>) -> bool {
        response == Some(&MultiKeyResponse::Mismatch)
            || steps.iter().all(|step| matches!(step, CompiledStep::Look(..)))
    }

    fn seeks(
        &self,
        steps: &Vec<CompiledStep>,
        response: Option<&MultiKeyResponse>,
    ) -> Vec<(u32, Facet)> {
        let mut seeks = Vec::new();
        for step in steps {
            match step {
                CompiledStep::Look(cell, value) => {
                    seeks.extend([(*cell, Facet::Value(*value)), (*cell, Facet::Any)]);
                    if response == Some(&MultiKeyResponse::Mismatch) {
                        seeks.push((*cell, Facet::AnyOther));
                    }
                }
                // The result of an append depends on the present value.
                CompiledStep::Append(cell, ..) => seeks.push((*cell, Facet::Any)),
                _ => {}
            }
        }
        seeks
    }

    fn must_find(
        &self,
        steps: &Vec<CompiledStep>,
        response: &MultiKeyResponse,
    ) -> Vec<(u32, Facet)> {
        let mut must = Vec::new();
        let mut changed = BTreeSet::new();
        for step in steps.iter().filter(|_| *response == MultiKeyResponse::Done) {
            match step {
                CompiledStep::Look(cell, value)
                    if !self.grows.contains(cell) && !changed.contains(cell) =>
                {
                    must.push((*cell, Facet::Value(*value)));
                }
                CompiledStep::Set(cell, _) => drop(changed.insert(*cell)),
                _ => {}
            }
        }
        must
    }

    fn gone(&self, before: State, after: State, steps: &Vec<CompiledStep>) -> Vec<(u32, Facet)> {
        let states = self.states.borrow();
        let touched = self
            .touched(steps)
            .into_iter()
            .filter(|(cell, changes)| *changes && !self.grows.contains(cell));
        let was = touched.filter_map(|(cell, _)| {
            let (was, is) = (states.get(before, cell as usize), states.get(after, cell as usize));
            (was.value != is.value).then_some((cell, Facet::Value(was.value)))
        });
        was.collect()
    }

    fn shows(&self, steps: &Vec<CompiledStep>) -> Vec<(u32, Facet)> {
        let mut shows = Vec::new();
        let mut show = |cell: u32, value: values::State| match self.grows.contains(&cell) {
            // The value may grow into any value that an operation looks for.
            true => shows.push((cell, Facet::Any)),
            false => shows.extend([(cell, Facet::Value(value)), (cell, Facet::AnyOther)]),
        };
        for step in steps {
            match step {
                CompiledStep::Look(..) => {}
                CompiledStep::Set(cell, to) => {
                    show(*cell, to.value);
                    // The end of a lease removes the values attached to it.
                    to.lease.iter().for_each(|_| show(*cell, EMPTY.value));
                }
                CompiledStep::Append(cell, ..) => show(*cell, values::State::Junk),
                CompiledStep::End(lease) => {
                    let attached = self.attached.get(lease).into_iter().flatten();
                    attached.chain([lease]).for_each(|cell| show(*cell, EMPTY.value));
                }
            }
        }
        shows
    }

    fn fears(&self, steps: &Vec<CompiledStep>) -> Vec<(u32, Facet)> {
        let touched = self.touched(steps);
        // An operation that touches a single cell need not precede another change of that cell,
        // which would erase its effect. The exception is an operation that also looks at the cell:
        // it must precede the end of a lease that removes the value.
        if let [.., CompiledStep::Set(cell, Cell { lease: None, .. })] = steps[..]
            && touched.iter().all(|(it, _)| *it == cell)
            && (steps.len() == 1 || !self.attached.values().any(|cells| cells.contains(&cell)))
        {
            return Vec::new();
        }
        touched.into_iter().map(|(cell, _)| (cell, Facet::Changed)).collect()
    }

    fn spoils(&self, steps: &Vec<CompiledStep>) -> Vec<(u32, Facet)> {
        let mut changed: Vec<u32> =
            self.touched(steps).into_iter().filter(|it| it.1).map(|it| it.0).collect();
        changed.sort_unstable();
        changed.dedup();
        changed.into_iter().map(|cell| (cell, Facet::Changed)).collect()
    }
}

/// Property of a cell that an operation can look for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Facet {
    Value(values::State),
    /// Any value other than the expected one.
    AnyOther,
    Any,
    /// Any change of the cell, whatever the value.
    Changed,
}
