//! Batches of native calls, which share the cost of one RPC.
//!
//! A batch returns the calls that have ended as soon as there is one, and a capability for the
//! rest. Each call has its own limits and its own result. The batch itself counts as one more
//! request in flight, so a client that never asks for the rest holds a limited amount of memory,
//! for a limited time.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use capnp::struct_list;
use futures::future::{LocalBoxFuture, ready};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tokio::task::AbortHandle;

use super::{Call, ClientServer, Reply, read_call};
use crate::in_flight::{ResponseFuture, is_freeing};
use kvraft_net::stall_timer::tight_timeout;
use kvraft_rpc::client_messages::{request_size, response_size};
use kvraft_schema::client_capnp::{Denial, batch as schema, call, progress};

const MAX_CALLS: u32 = 4096;

/// Approximate memory of a call besides its request.
const CALL_BYTES: usize = 2048;

/// Approximate size of a result besides its response.
const RESULT_BYTES: usize = 64;

/// Size at which a return takes no further result.
const MAX_RETURN_BYTES: usize = 64 << 10;

/// Time within which the client must ask for the rest. It is shorter while the budget is tight,
/// because the client's question may be behind a message that waits for the memory of this batch.
const REST_TIMEOUT: Duration = Duration::from_secs(10);

/// Calls that have not been returned, each with its position.
pub(super) struct Batch {
    calls: FuturesUnordered<LocalBoxFuture<'static, (u32, Reply)>>,
    server: Rc<ClientServer>,
    reserved: Option<ResponseFuture>,
}

impl Batch {
    pub(super) fn begin(
        server: &Rc<ClientServer>,
        calls: struct_list::Reader<'_, call::Owned>,
    ) -> Result<Batch, capnp::Error> {
        if calls.len() > MAX_CALLS {
            let why = format!("the batch has {} calls; the limit is {MAX_CALLS}", calls.len());
            return Err(capnp::Error::failed(why));
        }
        let calls: Vec<_> =
            calls.iter().map(|it| read_call(it.get_request(), it.get_token())).collect();
        let size = |call: &Call| {
            CALL_BYTES + call.as_ref().map_or(0, |it| request_size(&it.0.request) + it.1.len())
        };
        let frees = |call: &Call| call.as_ref().is_ok_and(|(call, _)| is_freeing(&call.request));
        let bytes = calls.iter().map(size).sum();
        let in_flight = &server.services.in_flight;
        let reserved = in_flight.reserve(&server.share, bytes, || calls.iter().all(frees));
        let begin = |(position, call)| match &reserved {
            Ok(_) => {
                let server = Rc::clone(server);
                async move { (position, server.answer(call).await) }.boxed_local()
            }
            Err(refusal) => {
                let reply = Reply { response: refusal.clone(), denial: Denial::None, memory: None };
                ready((position, reply)).boxed_local()
            }
        };
        let calls = (0..).zip(calls).map(begin).collect();
        Ok(Batch { calls, server: Rc::clone(server), reserved: reserved.ok() })
    }

    /// Waits until a call has ended. Writes all that have, and the rest.
    pub(super) async fn advance(mut self, mut to: progress::Builder<'_>) {
        let (mut ended, mut bytes) = (Vec::with_capacity(self.calls.len()), 0);
        let mut next = self.calls.next().await;
        while let Some((position, reply)) = next.take() {
            bytes += RESULT_BYTES + response_size(&reply.response);
            ended.push((position, reply));
            // A refused batch is not counted, so the node must not keep a part of it.
            if (bytes < MAX_RETURN_BYTES || self.reserved.is_none())
                && let Poll::Ready(call) = futures::poll!(self.calls.next())
            {
                next = call;
            }
        }
        let mut results = to.reborrow().init_results(ended.len() as u32);
        for (at, (position, reply)) in (0..).zip(ended) {
            let mut result = results.reborrow().get(at);
            result.set_position(position);
            result.set_denial(reply.denial);
            self.server.write_reply(reply, result.init_response());
        }
        if !self.calls.is_empty() {
            to.set_rest(capnp_rpc::new_client(Rest::of(self)));
        }
    }
}

/// Batch that waits for its client.
struct Rest {
    batch: Rc<Cell<Option<Batch>>>,
    expiry: AbortHandle,
}

impl Rest {
    fn of(batch: Batch) -> Rest {
        let budget = Arc::clone(&batch.server.services.in_flight.budget);
        let batch = Rc::new(Cell::new(Some(batch)));
        let expiring = Rc::clone(&batch);
        let expiry = tokio::task::spawn_local(async move {
            let _ = tokio::time::timeout(REST_TIMEOUT, tight_timeout(&budget)).await;
            expiring.take();
        });
        Rest { batch, expiry: expiry.abort_handle() }
    }
}

impl Drop for Rest {
    fn drop(&mut self) {
        self.expiry.abort();
    }
}

impl schema::Server for Rest {
    async fn next(
        self: Rc<Self>,
        _: schema::NextParams,
        mut results: schema::NextResults,
    ) -> Result<(), capnp::Error> {
        let gone = || capnp::Error::failed("the rest of the batch has expired".to_owned());
        self.batch.take().ok_or_else(gone)?.advance(results.get().init_progress()).await;
        Ok(())
    }
}
