//! The replica as the access control of a native connection uses it.

use std::rc::Rc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::LocalBoxFuture;

use crate::in_flight::{ConnectionShare, InFlightRequests};
use kvraft_grpc::access::LocalReplica;
use kvraft_grpc::replica_copy::CurrentCopy;
use kvraft_grpc::watch::Source;
use kvraft_kv::protocol::{Consistency, Request, Response};
use kvraft_kv::{Query, StateMachine};

pub struct NodeReplica {
    pub in_flight: Rc<InFlightRequests>,
    pub share: Rc<ConnectionShare>,
    pub copy: Rc<CurrentCopy>,
}

impl LocalReplica for NodeReplica {
    fn ask(&self, request: Request, timeout: Duration) -> LocalBoxFuture<'static, Response> {
        self.in_flight.request(&self.share, request, timeout).boxed_local()
    }

    fn catch_up(&self, timeout: Duration) -> LocalBoxFuture<'static, Result<(), Response>> {
        let (query, consistency) = (Query::Revision.encode(), Consistency::Linearizable);
        let confirmed = |response| match response {
            Response::Answer(_) => Ok(()),
            other => Err(other),
        };
        self.ask(Request::Read { query, consistency }, timeout).map(confirmed).boxed_local()
    }

    fn may_serve(&self) -> bool {
        self.copy.get().may_serve
    }

    fn inspect(&self, look: &mut dyn FnMut(&StateMachine)) {
        self.copy.look(look);
    }
}
