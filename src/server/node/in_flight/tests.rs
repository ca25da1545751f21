//! Tests of the table of requests in flight.

use bytes::Bytes;
use futures::FutureExt;

use super::*;
use kvraft_consensus::raft::Raft;
use kvraft_replica::Event;

fn fixture(memory_bytes: usize) -> (Rc<Inbox<Raft>>, Rc<InFlightRequests>, Rc<ConnectionShare>) {
    let inbox = Rc::new(Inbox::<Raft>::default());
    (
        inbox.clone(),
        Rc::new(InFlightRequests::new(inbox, MemoryBudget::new(memory_bytes))),
        Rc::default(),
    )
}

fn write() -> Request {
    Request::Write { command: Bytes::from_static(b"12345678") }
}

fn ask(
    in_flight: &Rc<InFlightRequests>,
    share: &Rc<ConnectionShare>,
) -> Result<ResponseFuture, Response> {
    in_flight.submit(share, write(), Duration::from_secs(1))
}

fn is_busy(result: Result<ResponseFuture, Response>) -> bool {
    matches!(result, Err(Response::Refused { why: RefusalReason::Busy { .. }, .. }))
}

#[test]
fn each_response_reaches_its_caller() {
    let (inbox, in_flight, share) = fixture(usize::MAX);
    let mut first = ask(&in_flight, &share).unwrap();
    let mut second = ask(&in_flight, &share).unwrap();
    assert!((&mut first).now_or_never().is_none());
    in_flight.answer(second.request_id.unwrap(), Response::Unknown("b".into()));
    in_flight.answer(first.request_id.unwrap(), Response::Unknown("a".into()));
    assert_eq!((&mut first).now_or_never(), Some(Response::Unknown("a".into())));
    assert_eq!((&mut second).now_or_never(), Some(Response::Unknown("b".into())));
    drop((first, second));
    assert_eq!(in_flight.waiting(), 0);
    let events: Vec<_> = std::iter::from_fn(|| inbox.pop()).collect();
    assert!(matches!(events[..], [Event::Client { .. }, Event::Client { .. }]), "{events:?}");
}

#[test]
fn a_late_response_to_a_dropped_request_is_discarded() {
    let (inbox, in_flight, share) = fixture(usize::MAX);
    let gone = ask(&in_flight, &share).unwrap();
    let ticket = gone.request_id.unwrap();
    drop(gone);
    let mut next = ask(&in_flight, &share).unwrap();
    assert_eq!(index(next.request_id.unwrap()), index(ticket), "the slot is used again");
    in_flight.answer(ticket, Response::Unknown("late".into()));
    assert!((&mut next).now_or_never().is_none());
    let events: Vec<_> = std::iter::from_fn(|| inbox.pop()).collect();
    assert_eq!(events[1], Event::Forget { ticket });
}

#[test]
fn requests_beyond_each_limit_are_refused_as_busy() {
    let (_inbox, in_flight, share) = fixture(usize::MAX);
    let kept = Vec::from_iter((0..MAX_OF_CONNECTION).map(|_| ask(&in_flight, &share).unwrap()));
    assert!(is_busy(ask(&in_flight, &share)) && ask(&in_flight, &Rc::default()).is_ok());
    drop(kept);
    assert!(ask(&in_flight, &share).is_ok());

    let (_inbox, in_flight, share) = fixture(1 << 20);
    let kept = Vec::from_iter(std::iter::from_fn(|| ask(&in_flight, &share).ok()));
    assert!(is_busy(ask(&in_flight, &share)) && kept.len() < MAX_OF_CONNECTION);
}

fn large() -> Request {
    Request::Write { command: Bytes::from(vec![0; 3 << 20]) }
}

/// Returns the IDs of the requests submitted since the last call.
fn submitted_ids(inbox: &Inbox<Raft>) -> Vec<RequestId> {
    let ticket = |event| match event {
        Event::Client { ticket, .. } => Some(ticket),
        _ => None,
    };
    std::iter::from_fn(|| inbox.pop()).filter_map(ticket).collect()
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_large_writes_waits_and_small_ones_overtake_it() {
    let (inbox, in_flight, share) = fixture(usize::MAX);
    let time = Duration::from_secs(5);
    let mut writes: Vec<_> =
        (0..10).map(|_| in_flight.submit(&share, large(), time).unwrap()).collect();
    let small = ask(&in_flight, &share).unwrap();
    let first = submitted_ids(&inbox);
    assert_eq!(first.len(), 3, "two large ones fill the window");
    assert_eq!(first[2], small.request_id.unwrap());
    let done = Response::Written(Bytes::new());
    for ticket in &first[..2] {
        in_flight.answer(*ticket, done.clone());
    }
    for write in writes.drain(..2) {
        assert_eq!(write.await, done);
    }
    assert!(writes.iter_mut().all(|write| write.now_or_never().is_none()));
    assert_eq!(submitted_ids(&inbox).len(), 2, "the next two");
    // Without responses, the waiting writes end at their deadlines and report that nothing was
    // written.
    let last = writes.pop().unwrap().await;
    assert!(matches!(last, Response::Refused { why: RefusalReason::Busy { .. }, .. }), "{last:?}");
    drop((writes, small));
    assert_eq!((in_flight.waiting(), in_flight.budget.used()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_write_is_resubmitted_while_the_replica_is_busy() {
    for request in [write(), large()] {
        let (inbox, in_flight, share) = fixture(usize::MAX);
        let mut answer = in_flight.submit(&share, request, Duration::from_secs(5)).unwrap();
        let refusal = refused(RefusalReason::Busy { retry_after_millis: 25 }, "busy");
        for _ in 0..5 {
            in_flight.answer(submitted_ids(&inbox)[0], refusal.clone());
            assert!((&mut answer).now_or_never().is_none());
            assert!(submitted_ids(&inbox).is_empty(), "not at once");
            tokio::time::sleep(MAX_BACKOFF).await;
            assert!((&mut answer).now_or_never().is_none());
        }
        let done = Response::Written(Bytes::new());
        in_flight.answer(submitted_ids(&inbox)[0], done.clone());
        assert_eq!(answer.await, done);
    }
}

#[tokio::test(start_paused = true)]
async fn closing_refuses_the_waiting_writes() {
    let (_inbox, in_flight, share) = fixture(usize::MAX);
    let time = Duration::from_secs(5);
    let mut writes: Vec<_> =
        (0..4).map(|_| in_flight.submit(&share, large(), time).unwrap()).collect();
    let last = writes.pop().unwrap();
    in_flight.close();
    assert!(matches!(last.await, Response::Refused { why: RefusalReason::Stopping, .. }));
}

#[test]
fn new_requests_are_refused_after_closing() {
    let (_inbox, in_flight, share) = fixture(usize::MAX);
    in_flight.close();
    let response = ask(&in_flight, &share).unwrap_err();
    assert!(matches!(response, Response::Refused { why: RefusalReason::Stopping, .. }));
}
