//! Admin requests that wait for their results.
//!
//! An admin request goes to the replica under a unique ID, and its result arrives many turns later,
//! if at all. Admin requests are few, so the table allows only a limited number at a time and
//! refuses more. Each request has a timeout. If the replica has reported no result a little later
//! than that, the result is *unknown*. If an operator disconnects, the table forgets the request.
//! The request continues anyway, because nothing can be recalled from the log.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::oneshot;

use super::inbox::{Arrival, Arrivals, Inbox};
use crate::peer::WireFormat;
use kvraft_kv::protocol::{AdminRequest, AdminResult};
use kvraft_types::RequestId;

/// Maximum number of requests in progress.
const MAX_ADMIN_REQUESTS: usize = 64;

/// Additional time after an admin request's timeout before its result counts as unknown.
const GRACE: Duration = Duration::from_secs(1);

/// Admin requests in progress.
#[derive(Debug)]
pub struct InFlightAdminRequests {
    inbox: Rc<Arrivals>,
    waiting: RefCell<BTreeMap<RequestId, oneshot::Sender<AdminResult>>>,
    next: Cell<u64>,
    closed: Cell<bool>,
}

impl InFlightAdminRequests {
    /// Creates a table that passes requests to `inbox`.
    pub fn new<C: WireFormat>(inbox: Rc<Inbox<C>>) -> InFlightAdminRequests {
        InFlightAdminRequests {
            inbox: inbox.arrivals(),
            waiting: RefCell::default(),
            next: Cell::new(0),
            closed: Cell::new(false),
        }
    }

    /// Refuses all further requests.
    pub fn close(&self) {
        self.closed.set(true);
    }

    /// Submits an admin request and waits for its result.
    pub async fn submit(&self, order: AdminRequest, timeout: Duration) -> AdminResult {
        let refused =
            |message: &str| AdminResult::Refused { leader: None, message: message.into() };
        if self.closed.get() {
            return refused("this node is stopping; try another node");
        }
        self.waiting.borrow_mut().retain(|_, waiting| !waiting.is_closed());
        if self.waiting.borrow().len() >= MAX_ADMIN_REQUESTS {
            return refused("this node has too many admin requests in progress; wait for them");
        }
        self.next.set(self.next.get().wrapping_add(1));
        let request_id = RequestId(self.next.get());
        let (answer, waiting) = oneshot::channel();
        self.waiting.borrow_mut().insert(request_id, answer);
        self.inbox.push(Arrival::Order { ticket: request_id, order, timeout });
        match tokio::time::timeout(timeout + GRACE, waiting).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => AdminResult::Unknown("this node stopped during the request".into()),
            Err(_) => {
                self.waiting.borrow_mut().remove(&request_id);
                AdminResult::Unknown(format!("the request had no result within {timeout:?}"))
            }
        }
    }

    /// Asks the replica to discard the entries that its snapshot covers. This has no result.
    pub fn discard_log(&self) {
        self.inbox.push(Arrival::DiscardLog);
    }

    /// Delivers the result of an admin request. The operator may have disconnected.
    pub fn answer(&self, request_id: RequestId, result: AdminResult) {
        if let Some(waiting) = self.waiting.borrow_mut().remove(&request_id) {
            let _ = waiting.send(result);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use kvraft_consensus::raft::Raft;
    use kvraft_replica::Event;

    fn fixture() -> (Rc<Inbox<Raft>>, InFlightAdminRequests) {
        let inbox = Rc::new(Inbox::<Raft>::default());
        (inbox.clone(), InFlightAdminRequests::new(inbox))
    }

    fn request_id(inbox: &Inbox<Raft>) -> RequestId {
        match inbox.pop() {
            Some(Event::Order { ticket: request_id, .. }) => request_id,
            other => panic!("{other:?}"),
        }
    }

    fn run(test: impl Future<Output = ()>) {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .unwrap();
        runtime.block_on(test);
    }

    #[test]
    fn a_result_reaches_its_caller_and_a_late_one_is_discarded() {
        run(async {
            let (inbox, requests) = fixture();
            let time = Duration::from_secs(1);
            let mut first = Box::pin(requests.submit(AdminRequest::TakeSnapshot, time));
            let mut second = Box::pin(requests.submit(AdminRequest::Transfer { to: None }, time));
            assert!((&mut first).now_or_never().is_none());
            assert!((&mut second).now_or_never().is_none());
            let (a, b) = (request_id(&inbox), request_id(&inbox));
            assert_ne!(a, b);
            requests.answer(b, AdminResult::Done("b".into()));
            assert_eq!(second.await, AdminResult::Done("b".into()));
            assert!(matches!(first.await, AdminResult::Unknown(_)), "it timed out");
            requests.answer(a, AdminResult::Done("late".into()));
            assert!(requests.waiting.borrow().is_empty());
        });
    }

    #[test]
    fn requests_are_refused_beyond_the_limit_and_after_closing() {
        run(async {
            let (_inbox, requests) = fixture();
            let time = Duration::from_secs(1);
            let mut kept: Vec<_> = (0..MAX_ADMIN_REQUESTS)
                .map(|_| Box::pin(requests.submit(AdminRequest::TakeSnapshot, time)))
                .collect();
            kept.iter_mut().for_each(|order| assert!(order.now_or_never().is_none()));
            let refused = requests.submit(AdminRequest::TakeSnapshot, time).await;
            assert!(matches!(&refused, AdminResult::Refused { message, .. }
                if message.contains("too many")));
            drop(kept.pop());
            let mut another = Box::pin(requests.submit(AdminRequest::TakeSnapshot, time));
            assert!((&mut another).now_or_never().is_none(), "a dropped request frees its slot");
            requests.close();
            let refused = requests.submit(AdminRequest::TakeSnapshot, time).await;
            assert!(matches!(&refused, AdminResult::Refused { message, .. }
                if message.contains("stopping")));
        });
    }
}
