//! Tests of watches on a state machine, without a node.

mod hub;
mod model;
mod socket;
mod stream;

use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;

use super::hub::Source;
use kvraft_kv::{
    Change, Command, DeleteRangeRequest, Operation, OperationResult, RequestOp, StateMachine,
    Transaction,
};
use kvraft_types::{LogIndex, Revision};

/// State machine with a list of all its changes.
struct TestStore {
    machine: RefCell<StateMachine>,
    changes: RefCell<Vec<Change>>,
}

impl Source for TestStore {
    fn look(&self, look: &mut dyn FnMut(&StateMachine)) {
        look(&self.machine.borrow());
    }
}

impl TestStore {
    fn new() -> Rc<TestStore> {
        let store = TestStore { machine: RefCell::default(), changes: RefCell::default() };
        store.apply(Operation::RaiseVersion { to: 2 });
        store.apply(Operation::RaiseVersion { to: 3 });
        Rc::new(store)
    }

    fn apply(&self, operation: Operation) -> OperationResult {
        let mut machine = self.machine.borrow_mut();
        let coming = Revision(machine.revision().0 + 1);
        let index = LogIndex(machine.applied_index().0 + 1);
        let command = Command { session: None, operation };
        let effect = machine.apply(index, &command.encode()).effect;
        if let Ok(made) = machine.changes(coming) {
            self.changes.borrow_mut().extend(made);
        }
        effect
    }

    fn revision(&self) -> Revision {
        self.machine.borrow().revision()
    }

    fn put(&self, number: usize, bytes: usize) {
        let (key, value) = (name(number), Bytes::from(vec![7; bytes]));
        assert!(matches!(self.apply(Operation::Put { key, value }), OperationResult::Put { .. }));
    }

    fn transaction(&self, success: Vec<RequestOp>) {
        let transaction = Transaction { success, ..Transaction::default() };
        let effect = self.apply(Operation::Transaction(transaction));
        assert!(matches!(effect, OperationResult::Transaction(_)), "{effect:?}");
    }

    fn delete_from(&self, number: usize) {
        let all = DeleteRangeRequest { start: name(number), end: Bytes::new(), prev_kv: false };
        self.transaction(vec![RequestOp::DeleteRange(all)]);
    }
}

const KEYS: usize = 600;

fn name(number: usize) -> Bytes {
    format!("{:03}", number % KEYS).into()
}
