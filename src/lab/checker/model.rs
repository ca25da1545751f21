//! Interface between the search and a model, and the operations of a history.
//!
//! A model must define its initial state and the effect of a step. All other methods are hints.
//! Without hints, the search tries far more orders. A wrong hint leads to a wrong verdict.
//! [`linearizable`](super::linearizable) explains why the search may rely on each hint.

/// Model of a single copy of the data that handles one operation at a time.
pub trait Model {
    type State: Copy + Ord;
    type Action: Ord;
    type Result;
    /// Part of a state that an operation can look for.
    type Facet: Ord;

    /// True if the model gives hints about facets.
    const HAS_FACETS: bool = false;

    /// Returns the state before the first operation.
    fn initial(&self) -> Self::State;

    /// Returns the state after `action`, or `None` if the response cannot be `result` in this
    /// state. Without a result, any response is possible.
    fn step(
        &self,
        state: Self::State,
        action: &Self::Action,
        result: Option<&Self::Result>,
    ) -> Option<Self::State>;

    /// Returns true if the operation leaves every state that it accepts unchanged.
    fn only_looks(&self, _: &Self::Action, _: Option<&Self::Result>) -> bool {
        false
    }

    /// Returns the state that this response requires, if there is exactly one.
    fn needs(&self, _: &Self::Action, _: &Self::Result) -> Option<Self::State> {
        None
    }

    /// Returns the state that results whenever the operation changes anything. `None` means that
    /// the result depends on the previous state: the operation *grows* that state.
    fn makes(&self, _: &Self::Action) -> Option<Self::State> {
        None
    }

    /// Returns true if operations that grow a state might lead from one state to the other.
    fn may_grow(&self, _from: Self::State, _to: Self::State) -> bool {
        true
    }

    /// Returns true if no operation needs this state or any state that may grow from it.
    fn is_junk(&self, _: Self::State) -> bool {
        false
    }

    /// Returns the only state in which this response is impossible, if there is one. A model with
    /// junk states must return it for every response that some state refuses and junk does not.
    fn refuses(&self, _: &Self::Action, _: &Self::Result) -> Option<Self::State> {
        None
    }

    /// Returns the facets that the operation looks for. It notices another operation only if that
    /// one shows one of them.
    fn seeks(&self, _: &Self::Action, _: Option<&Self::Result>) -> Vec<Self::Facet> {
        Vec::new()
    }

    /// Returns the facets that must be present for this response. Every operation that makes one of
    /// them must return it from `shows`.
    fn must_find(&self, _: &Self::Action, _: &Self::Result) -> Vec<Self::Facet> {
        Vec::new()
    }

    /// Returns the facets that were present before an operation and are not present after it.
    fn gone(&self, _: Self::State, _: Self::State, _: &Self::Action) -> Vec<Self::Facet> {
        Vec::new()
    }

    /// Returns the facets that the operation may leave for others to find.
    fn shows(&self, _: &Self::Action) -> Vec<Self::Facet> {
        Vec::new()
    }

    /// Returns the facets that others must not have spoiled before the operation, because it might
    /// then have another effect. Facets that others look for need not be included.
    fn fears(&self, _: &Self::Action) -> Vec<Self::Facet> {
        Vec::new()
    }

    /// Returns the facets that the operation spoils for those that fear them.
    fn spoils(&self, _: &Self::Action) -> Vec<Self::Facet> {
        Vec::new()
    }
}

/// Operation of one client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation<A, R> {
    /// Time of the call. All times of a history are comparable.
    pub called: u64,
    /// Time and content of the response. `None` if the outcome is unknown. An operation that
    /// certainly had no effect must not be in the history.
    pub returned: Option<(u64, R)>,
    pub action: A,
    /// Position in the order that the response claims. It is only a hint.
    pub witness: Option<u64>,
}
