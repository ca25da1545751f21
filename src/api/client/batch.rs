//! Batches of calls to one node, which share the cost of one RPC.
//!
//! A call never waits for company. It joins a batch only if other calls are in flight, and the
//! batch leaves as soon as the tasks that are ready have run.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::sync::{mpsc, oneshot};

use super::counter::Counted;
use super::error::Cause;
use super::wire::{self, CallError, CallResult, Connection, Message};
use kvraft_kv::protocol::Request;
use kvraft_net::trace;
use kvraft_rpc::client_messages::{read_response, request_size, write_request};
use kvraft_schema::client_capnp::{batch, progress};
use kvraft_types::TraceContext;

/// Size of the largest request that joins a batch.
const MAX_REQUEST_BYTES: usize = 8 << 10;

/// Size at which a batch takes no further call. A node serves none until all have arrived, which
/// takes a quarter of a second at 1 Mbit/s.
const MAX_BATCH_BYTES: usize = 32 << 10;

/// Approximate size of a call besides its request and token.
const CALL_BYTES: usize = 64;

/// Call that waits for the next batch.
pub(super) struct QueuedCall {
    request: Request,
    token: Vec<u8>,
    limit: Duration,
    trace: Option<TraceContext>,
    result: oneshot::Sender<CallResult>,
}

/// Connection that sends concurrent calls in batches.
pub(super) struct Batcher {
    pub(super) connection: Connection,
    in_flight: Cell<usize>,
    /// [`Options::max_in_flight`](crate::Options::max_in_flight) limits its length.
    queue: mpsc::UnboundedSender<QueuedCall>,
}

impl Batcher {
    /// Also returns the future that sends the batches. Dropping it fails their calls.
    pub(super) fn new(connection: Connection) -> (Batcher, impl Future<Output = ()>) {
        let (queue, queued) = mpsc::unbounded_channel();
        let sender = send_batches(connection.clone(), queued);
        (Batcher { connection, in_flight: Cell::new(0), queue }, sender)
    }

    /// Sends a message, which the node may process for `limit`.
    pub(super) async fn execute(&self, message: Message<'_>, limit: Duration) -> CallResult {
        let others = self.in_flight.get();
        let _in_flight = Counted::within(&self.in_flight);
        let is_small = message.payload_bytes() <= MAX_REQUEST_BYTES;
        let (Message::Request(request, token), true) = (message, others > 0 && is_small) else {
            return wire::execute(&self.connection, message, limit).await;
        };
        let (result, received) = oneshot::channel();
        let (request, token, trace) = (request.clone(), token.to_vec(), trace::current());
        // A failure drops `result`.
        let _ = self.queue.send(QueuedCall { request, token, limit, trace, result });
        received.await.unwrap_or_else(|_| Err(CallError(Cause::connection_lost())))
    }
}

async fn send_batches(connection: Connection, mut queued: mpsc::UnboundedReceiver<QueuedCall>) {
    let mut batches = FuturesUnordered::new();
    loop {
        let mut next = tokio::select! {
            biased;
            _ = batches.next(), if !batches.is_empty() => continue,
            Some(first) = queued.recv() => Some(first),
            else => return,
        };
        let (mut calls, mut bytes) = (Vec::new(), 0);
        while let Some(call) = next {
            bytes += CALL_BYTES + request_size(&call.request) + call.token.len();
            calls.push(call);
            next = (bytes < MAX_BATCH_BYTES).then(|| queued.try_recv().ok()).flatten();
        }
        batches.push(exchange(&connection, calls));
    }
}

/// Senders of the results that are missing, by position.
type Callers = Vec<Option<oneshot::Sender<CallResult>>>;

/// Sends a batch, and passes each result to its caller. Cancels it once no caller waits.
async fn exchange(connection: &Connection, calls: Vec<QueuedCall>) {
    let mut batch = connection.execute_all_request();
    let mut list = batch.get().init_calls(calls.len() as u32);
    let mut callers = Callers::with_capacity(calls.len());
    for (at, QueuedCall { request, token, limit, trace, result }) in (0..).zip(calls) {
        let mut call = list.reborrow().get(at);
        if !token.is_empty() {
            call.set_token(&token);
        }
        write_request(&request, limit, trace, call.init_request());
        callers.push(Some(result));
    }
    let callers = RefCell::new(callers);
    let received = async {
        let mut rest = deliver(batch.send().promise.await?.get()?.get_progress()?, &callers)?;
        while let Some(batch) = rest {
            let answer = batch.next_request().send().promise.await?;
            rest = deliver(answer.get()?.get_progress()?, &callers)?;
        }
        Ok(())
    };
    let abandoned = poll_fn(|cx| {
        let is_over =
            callers.borrow_mut().iter_mut().flatten().all(|it| it.poll_closed(cx).is_ready());
        if is_over { Poll::Ready(()) } else { Poll::Pending }
    });
    let why = tokio::select! {
        biased;
        received = received => match received {
            Ok(()) => "the node's answer to a batch lacks this call".into(),
            Err(CallError(why)) => why,
        },
        () = abandoned => return,
    };
    for caller in callers.into_inner().into_iter().flatten() {
        let _ = caller.send(Err(CallError(why.clone())));
    }
}

/// Passes results to their callers. Returns the rest of the batch.
fn deliver(
    progress: progress::Reader<'_>,
    callers: &RefCell<Callers>,
) -> Result<Option<batch::Client>, CallError> {
    let mut callers = callers.borrow_mut();
    for result in progress.get_results()? {
        let response = read_response(result.get_response()?);
        if let Some(caller) = callers.get_mut(result.get_position() as usize).and_then(Option::take)
        {
            let _ = caller.send(wire::result_of(response, result.get_denial()));
        }
    }
    Ok(progress.has_rest().then(|| progress.get_rest()).transpose()?)
}
