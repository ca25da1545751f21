//! Model of one key: a register with compare-and-swap and append.
//!
//! Its states are those of `values`.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::linearizable::{self, Budget, Model, Operation, SearchVerdict};
use super::values::{State, Values};

/// Request of a client.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Action {
    Get,
    Put(Bytes),
    Delete,
    /// Appends to the value. An absent value counts as empty.
    Append(Bytes),
    /// Sets the value if the present one is `expected`. In both fields, `None` means absent.
    CompareAndSwap {
        expected: Option<Bytes>,
        value: Option<Bytes>,
    },
}

/// Response to a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RegisterResponse {
    /// Value that was read, or that compare-and-swap found instead of the expected one.
    Found(Option<Bytes>),
    /// The write took effect. `existed` is true if there was a value before.
    Written { existed: bool },
    /// The write took effect, and the response contains nothing else.
    Done,
    /// Compare-and-swap found the expected value.
    Swapped,
    /// Compare-and-swap found another value, which the response does not contain.
    Mismatch,
}

/// History of one key.
pub type History = Vec<Operation<Action, RegisterResponse>>;

/// Checks the history of one key, and gives up after `steps`.
pub fn check(history: &[Operation<Action, RegisterResponse>], steps: u64) -> SearchVerdict {
    check_within(history, &mut Budget { steps, go_on: &mut |_| true })
}

/// Checks the history of one key within `budget`.
pub fn check_within(
    history: &[Operation<Action, RegisterResponse>],
    budget: &mut Budget<'_>,
) -> SearchVerdict {
    let register = Register::of(history);
    let compiled: Vec<_> = history.iter().map(|operation| register.compile(operation)).collect();
    linearizable::check_within(&register, &compiled, budget)
}

/// Model of one key, with the values that occur in its history.
struct Register {
    values: Values,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum RegisterStep {
    Get,
    Set(State),
    Append(Bytes),
    Swap { expected: State, value: State },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CompiledResponse {
    Found(State),
    Written { existed: bool },
    Done,
    Swapped,
    Mismatch,
}

impl Register {
    fn of(history: &[Operation<Action, RegisterResponse>]) -> Register {
        let mut mentioned = Vec::new();
        let mut pieces = BTreeSet::new();
        for Operation { action, returned, .. } in history {
            if let Some((_, RegisterResponse::Found(Some(value)))) = returned {
                mentioned.push(value.clone());
            }
            if let Action::CompareAndSwap { expected: Some(value), .. } = action {
                mentioned.push(value.clone());
            }
            if let Action::Append(more) = action {
                pieces.insert(more.clone());
            }
        }
        Register { values: Values::new(mentioned, pieces) }
    }

    fn compile(
        &self,
        operation: &Operation<Action, RegisterResponse>,
    ) -> Operation<RegisterStep, CompiledResponse> {
        let action = match &operation.action {
            Action::Get => RegisterStep::Get,
            Action::Put(value) => RegisterStep::Set(self.values.state(Some(value))),
            Action::Delete => RegisterStep::Set(State::Absent),
            Action::Append(more) => RegisterStep::Append(more.clone()),
            Action::CompareAndSwap { expected, value } => {
                let (expected, value) =
                    (self.values.state(expected.as_ref()), self.values.state(value.as_ref()));
                RegisterStep::Swap { expected, value }
            }
        };
        let answer = |response: &RegisterResponse| match response {
            RegisterResponse::Found(value) => {
                CompiledResponse::Found(self.values.state(value.as_ref()))
            }
            RegisterResponse::Written { existed } => {
                CompiledResponse::Written { existed: *existed }
            }
            RegisterResponse::Done => CompiledResponse::Done,
            RegisterResponse::Swapped => CompiledResponse::Swapped,
            RegisterResponse::Mismatch => CompiledResponse::Mismatch,
        };
        let returned = operation.returned.as_ref().map(|(at, response)| (*at, answer(response)));
        Operation { called: operation.called, returned, action, witness: operation.witness }
    }
}

impl Model for Register {
    type State = State;
    type Action = RegisterStep;
    type Result = CompiledResponse;
    /// Facets are not needed for a single key.
    type Facet = ();

    fn initial(&self) -> State {
        State::Absent
    }

    fn step(
        &self,
        state: State,
        action: &RegisterStep,
        answer: Option<&CompiledResponse>,
    ) -> Option<State> {
        let (after, fits) = match (action, answer) {
            (_, Some(CompiledResponse::Found(found))) => (state, *found == state),
            (RegisterStep::Get, _) => (state, true),
            (RegisterStep::Set(value), _) => (*value, true),
            (RegisterStep::Append(more), _) => (self.values.longer(state, more), true),
            (RegisterStep::Swap { expected, value }, Some(CompiledResponse::Swapped)) => {
                (*value, *expected == state)
            }
            (RegisterStep::Swap { expected, .. }, Some(_)) => (state, *expected != state),
            (RegisterStep::Swap { expected, value }, None) => {
                (if *expected == state { *value } else { state }, true)
            }
        };
        let fits = match (action, answer) {
            // A failed compare-and-swap must have found a value other than the expected one.
            (RegisterStep::Swap { expected, .. }, Some(CompiledResponse::Found(found))) => {
                fits && found != expected
            }
            (_, Some(CompiledResponse::Written { existed })) => {
                *existed == (state != State::Absent)
            }
            _ => fits,
        };
        fits.then_some(after)
    }

    fn only_looks(&self, action: &RegisterStep, answer: Option<&CompiledResponse>) -> bool {
        match (action, answer) {
            (RegisterStep::Get, _)
            | (_, Some(CompiledResponse::Found(_) | CompiledResponse::Mismatch)) => true,
            // The delete found no value.
            (RegisterStep::Set(State::Absent), Some(CompiledResponse::Written { existed })) => {
                !existed
            }
            _ => false,
        }
    }

    fn needs(&self, action: &RegisterStep, answer: &CompiledResponse) -> Option<State> {
        match (action, answer) {
            (_, CompiledResponse::Found(found)) => Some(*found),
            (RegisterStep::Swap { expected, .. }, CompiledResponse::Swapped) => Some(*expected),
            (_, CompiledResponse::Written { existed: false }) => Some(State::Absent),
            _ => None,
        }
    }

    fn makes(&self, action: &RegisterStep) -> Option<State> {
        match action {
            RegisterStep::Set(value) | RegisterStep::Swap { value, .. } => Some(*value),
            RegisterStep::Get | RegisterStep::Append(_) => None,
        }
    }

    fn may_grow(&self, from: State, to: State) -> bool {
        self.values.may_grow(from, to)
    }

    fn is_junk(&self, state: State) -> bool {
        state == State::Junk
    }

    fn refuses(&self, action: &RegisterStep, answer: &CompiledResponse) -> Option<State> {
        match (action, answer) {
            (RegisterStep::Swap { expected, .. }, CompiledResponse::Mismatch) => Some(*expected),
            (_, CompiledResponse::Written { existed: true }) => Some(State::Absent),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(text: &'static str) -> Bytes {
        Bytes::from_static(text.as_bytes())
    }

    fn found(text: &'static str) -> RegisterResponse {
        RegisterResponse::Found(Some(value(text)))
    }

    /// Creates a history from the times of call and return (0: never), the action and the response.
    fn history(operations: Vec<(u64, u64, Action, RegisterResponse)>) -> History {
        let operation = |(called, returned, action, response)| Operation {
            called,
            returned: (returned > 0).then_some((returned, response)),
            action,
            witness: None,
        };
        operations.into_iter().map(operation).collect()
    }

    fn judge(operations: Vec<(u64, u64, Action, RegisterResponse)>) -> SearchVerdict {
        check(&history(operations), 10_000)
    }

    const NEW: RegisterResponse = RegisterResponse::Written { existed: false };
    const OLD: RegisterResponse = RegisterResponse::Written { existed: true };

    #[test]
    fn concurrent_operations_may_take_effect_in_either_order() {
        let verdict = judge(vec![
            (1, 10, Action::Put(value("a")), OLD),
            (2, 9, Action::Put(value("b")), NEW),
            (11, 12, Action::Get, found("a")),
        ]);
        assert_eq!(verdict, SearchVerdict::Linearizable);
    }

    #[test]
    fn a_stale_read_is_detected() {
        let verdict = judge(vec![
            (1, 2, Action::Put(value("a")), NEW),
            (3, 4, Action::Put(value("b")), OLD),
            (5, 6, Action::Get, found("a")),
        ]);
        assert_eq!(verdict, SearchVerdict::Violated { stuck: 2 });
    }

    #[test]
    fn a_lost_write_is_detected() {
        let verdict = judge(vec![
            (1, 2, Action::Put(value("a")), NEW),
            (3, 4, Action::Get, RegisterResponse::Found(None)),
        ]);
        assert_eq!(verdict, SearchVerdict::Violated { stuck: 1 });
    }

    #[test]
    fn an_unknown_write_may_take_effect_late_or_never_but_not_before_its_call() {
        let unknown = |at| (at, 0, Action::Put(value("u")), NEW);
        let put = |at| (at, at + 1, Action::Put(value("a")), NEW);
        let read = |at, response| (at, at + 1, Action::Get, response);
        assert_eq!(
            judge(vec![unknown(1), put(2), read(4, found("u"))]),
            SearchVerdict::Linearizable
        );
        assert_eq!(
            judge(vec![unknown(1), put(2), read(4, found("a"))]),
            SearchVerdict::Linearizable
        );
        let early = judge(vec![put(2), read(4, found("u")), unknown(6)]);
        assert!(matches!(early, SearchVerdict::Violated { .. }), "{early:?}");
        let twice = judge(vec![
            unknown(1),
            put(2),
            read(4, found("u")),
            (6, 7, Action::Put(value("b")), OLD),
            read(8, found("u")),
        ]);
        assert!(
            matches!(twice, SearchVerdict::Violated { .. }),
            "the write takes effect once: {twice:?}"
        );
    }

    #[test]
    fn compare_and_swap_lets_one_win() {
        let swap = |at, end, response| {
            let action = Action::CompareAndSwap { expected: None, value: Some(value("s")) };
            (at, end, action, response)
        };
        let two = judge(vec![
            swap(1, 5, RegisterResponse::Swapped),
            swap(2, 6, RegisterResponse::Swapped),
        ]);
        assert!(matches!(two, SearchVerdict::Violated { .. }));
        let one = judge(vec![swap(1, 5, RegisterResponse::Swapped), swap(2, 6, found("s"))]);
        assert_eq!(one, SearchVerdict::Linearizable);
    }

    #[test]
    fn a_search_that_gives_up_says_so() {
        // Thirty puts may be in any order, and each of the two reads requires another one to be the
        // last. That makes too many orders to try.
        let put = |i: u64| (10 + i, 100 + i, Action::Put(Bytes::from(format!("v{i}"))), OLD);
        let mut puts = vec![(1, 2, Action::Put(value("first")), NEW)];
        puts.extend((0..30).map(put));
        puts.push((200, 201, Action::Get, found("v0")));
        puts.push((202, 203, Action::Get, found("v1")));
        assert_eq!(judge(puts), SearchVerdict::Undecided);
    }
}
