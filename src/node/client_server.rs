//! Server side of `client.capnp`.
//!
//! The server decodes a request, passes it to the [`InFlightRequests`], and returns the replica's
//! response. An invalid request also gets a normal response ("refused: invalid"). A client can act
//! on that, but not on a protocol error.

mod long_reads;

use std::rc::Rc;
use std::time::Instant;

use super::client_metrics::{ClientMetrics, RequestKind};
use super::in_flight::{ConnectionShare, InFlightRequests, refused};
use kvraft_api::observe::trace::within;
use kvraft_api::rpc::client_messages::{self, Hello, ReceivedRequest};
use kvraft_engine::replica::{RefusalReason, Response};
use kvraft_schema::client_capnp::client as schema;
pub use long_reads::LongReads;

/// Function that returns the node's greeting.
pub type HelloSource = Rc<dyn Fn() -> Hello>;

/// Server for one connection.
pub struct ClientServer {
    in_flight: Rc<InFlightRequests>,
    share: Rc<ConnectionShare>,
    long_reads: Option<Rc<LongReads>>,
    greeting: HelloSource,
    metrics: Rc<ClientMetrics>,
}

impl ClientServer {
    /// Returns the capability for one connection. Without `long_reads`, all reads run on the node's
    /// thread.
    pub fn for_connection(
        in_flight: Rc<InFlightRequests>,
        long_reads: Option<Rc<LongReads>>,
        greeting: HelloSource,
        metrics: Rc<ClientMetrics>,
    ) -> capnp::capability::Client {
        let server =
            ClientServer { in_flight, share: Rc::default(), long_reads, greeting, metrics };
        capnp_rpc::new_client::<schema::Client, _>(server).client
    }

    /// Returns the kind of the request in `params`, and the response to it.
    async fn answer(
        &self,
        params: schema::ExecuteParams,
    ) -> Result<(RequestKind, Response), capnp::Error> {
        let read = client_messages::read_request(params.get()?.get_request()?);
        // The message is as large as the request, and the response may take long.
        drop(params);
        let ReceivedRequest { request, timeout, trace } = match read {
            Ok(read) => read,
            Err(error) => {
                let message = format!("the request cannot be read: {error}");
                return Ok((RequestKind::Invalid, refused(RefusalReason::Invalid, &message)));
            }
        };
        let kind = RequestKind::of(&request);
        if let Some(wanted) = LongReads::wanted(&request)
            && let Some(long_reads) = &self.long_reads
        {
            let answer = long_reads.answer(&self.share, wanted, timeout);
            return Ok((kind, within(trace, answer).await));
        }
        let submitted =
            within(trace, async { self.in_flight.submit(&self.share, request, timeout) });
        let response = match submitted.await {
            Ok(answer) => answer.await,
            Err(response) => response,
        };
        Ok((kind, response))
    }
}

impl schema::Server for ClientServer {
    async fn hello(
        self: Rc<Self>,
        _: schema::HelloParams,
        mut results: schema::HelloResults,
    ) -> Result<(), capnp::Error> {
        (self.greeting)().write(results.get().init_hello());
        Ok(())
    }

    async fn execute(
        self: Rc<Self>,
        params: schema::ExecuteParams,
        mut results: schema::ExecuteResults,
    ) -> Result<(), capnp::Error> {
        let began = Instant::now();
        let (kind, response) = self.answer(params).await?;
        client_messages::write_response(&response, results.get().init_response());
        self.metrics.answered(kind, &response, began.elapsed());
        Ok(())
    }
}
