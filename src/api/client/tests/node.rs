//! A node that follows a script.

use super::*;

/// Reaction of a scripted node to a request.
#[derive(Clone, Debug)]
pub enum Reaction {
    Reply(Response),
    /// Closes the connection during the call.
    Hangup,
    /// Never answers.
    Silence,
    /// Needs this long to answer, and reports a timeout if the request allows less.
    Slow(Duration),
    /// Waits for a leader as long as the request allows. Its refusal takes this long to arrive.
    WaitForLeader(Duration),
}

/// Instructions for a node, and the requests that it received.
#[derive(Default)]
pub struct Script {
    /// Reactions to the next requests. After those, the node answers normally.
    pub reactions: RefCell<VecDeque<Reaction>>,
    pub seen: RefCell<Vec<Request>>,
    pub leader: Cell<u64>,
    pub term: Cell<u64>,
    /// True while the node keeps its connections but does not answer, like a stopped process.
    pub paused: Cell<bool>,
    /// The answer to `hello` waits until this is false.
    pub is_slow: Cell<bool>,
    pub applied: Cell<u64>,
    pub hellos: Cell<u64>,
    pub batches: Cell<u64>,
    pub cluster: Cell<u64>,
    elected: tokio::sync::Notify,
}

pub struct Node {
    pub address: Address,
    pub script: Rc<Script>,
    /// Task of the server. A hang-up stops and restarts it.
    server: Rc<RefCell<JoinHandle<()>>>,
}

struct Service {
    node: u64,
    script: Rc<Script>,
    hangup: Rc<tokio::sync::Notify>,
}

impl Service {
    fn description(&self) -> Hello {
        Hello {
            cluster: ClusterId(self.script.cluster.get()),
            node: NodeId(self.node),
            leader: Some(NodeId(self.script.leader.get())).filter(|leader| leader.0 != 0),
            term: Term(self.script.term.get()),
            applied_index: LogIndex(self.script.applied.get()),
            revision: Revision(1),
            build: "test".into(),
        }
    }

    async fn respond(&self, ReceivedRequest { request, timeout, .. }: ReceivedRequest) -> Response {
        self.script.seen.borrow_mut().push(request.clone());
        let reaction = self.script.reactions.borrow_mut().pop_front();
        match reaction.unwrap_or_else(|| Reaction::Reply(default_response(&request))) {
            Reaction::Reply(response) => response,
            Reaction::Hangup => {
                self.hangup.notify_one();
                std::future::pending().await
            }
            Reaction::Silence => std::future::pending().await,
            Reaction::Slow(needed) if needed <= timeout => default_response(&request),
            Reaction::Slow(_) => {
                tokio::time::sleep(timeout).await;
                Response::Refused { why: RefusalReason::TimedOut, message: "too slow".into() }
            }
            Reaction::WaitForLeader(delay) => {
                tokio::time::sleep(timeout + delay).await;
                let why = RefusalReason::NoLeader { leader: None };
                Response::Refused { why, message: "no leader".into() }
            }
        }
    }
}

impl client::Server for Service {
    async fn hello(
        self: Rc<Self>,
        _: client::HelloParams,
        mut results: client::HelloResults,
    ) -> Result<(), capnp::Error> {
        self.script.hellos.set(self.script.hellos.get() + 1);
        if self.script.paused.get() {
            return std::future::pending().await;
        }
        wait_until(|| !self.script.is_slow.get()).await;
        self.description().write(results.get().init_hello());
        Ok(())
    }

    async fn execute(
        self: Rc<Self>,
        params: client::ExecuteParams,
        mut results: client::ExecuteResults,
    ) -> Result<(), capnp::Error> {
        let response = self.respond(read_request(params.get()?.get_request()?).unwrap()).await;
        write_response(&response, results.get().init_response());
        Ok(())
    }

    async fn execute_all(
        self: Rc<Self>,
        params: client::ExecuteAllParams,
        mut results: client::ExecuteAllResults,
    ) -> Result<(), capnp::Error> {
        self.script.batches.update(|count| count + 1);
        let calls = params.get()?.get_calls()?;
        let mut list = results.get().init_progress().init_results(calls.len());
        for (position, call) in (0..).zip(calls) {
            let response = self.respond(read_request(call.get_request()?).unwrap()).await;
            let mut result = list.reborrow().get(position);
            result.set_position(position);
            write_response(&response, result.init_response());
        }
        Ok(())
    }

    async fn next_leader(
        self: Rc<Self>,
        params: client::NextLeaderParams,
        mut results: client::NextLeaderResults,
    ) -> Result<(), capnp::Error> {
        while self.script.term.get() <= params.get()?.get_term() || self.script.leader.get() == 0 {
            self.script.elected.notified().await;
        }
        self.description().write(results.get().init_hello());
        Ok(())
    }
}

/// Returns the normal answer of a node.
pub fn default_response(request: &Request) -> Response {
    match request {
        Request::Write { .. } => outcome(OperationResult::Put { existed: false }),
        Request::Member(_) => unreachable!("this client sends no membership requests"),
        Request::Read { .. } | Request::Lease { .. } => {
            let answer = Answer { revision: Revision(7), ..Answer::default() };
            Response::Answer(answer.encode())
        }
    }
}

pub fn outcome(effect: OperationResult) -> Response {
    Response::Written(Outcome { revision: Revision(2), effect }.encode())
}

pub fn refused(why: RefusalReason) -> Reaction {
    Reaction::Reply(Response::Refused { why, message: "scripted".into() })
}

impl Node {
    pub fn start(directory: &TempDir, node: u64, leader: u64) -> Node {
        let path = directory.path().join(format!("{node}.sock"));
        let address = Address::Unix(path);
        let script = Rc::new(Script::default());
        script.leader.set(leader);
        script.term.set(1);
        script.applied.set(10 * node);
        script.cluster.set(1);
        let hangup = Rc::new(tokio::sync::Notify::new());
        let serve = {
            let (address, script, hangup) = (address.clone(), script.clone(), hangup.clone());
            move || {
                let listener = listen(&address).unwrap();
                let options = ServerOptions {
                    whom: "clients",
                    max_connections: 10,
                    limits: Limits::default(),
                };
                let (script, hangup) = (script.clone(), hangup.clone());
                let service =
                    move || Service { node, script: script.clone(), hangup: hangup.clone() };
                let run = Server::new(listener, options)
                    .run(move |_| capnp_rpc::new_client::<client::Client, _>(service()).client);
                tokio::task::spawn_local(run)
            }
        };
        let server = Rc::new(RefCell::new(serve()));
        let current = server.clone();
        tokio::task::spawn_local(async move {
            loop {
                hangup.notified().await;
                let old = current.borrow().abort_handle();
                old.abort();
                while !old.is_finished() {
                    tokio::task::yield_now().await;
                }
                *current.borrow_mut() = serve();
            }
        });
        Node { address, script, server }
    }

    pub fn then(&self, reaction: Reaction) {
        self.script.reactions.borrow_mut().push_back(reaction);
    }

    /// Makes the node report from now on that `leader` leads in `term`.
    pub fn follows(&self, leader: u64, term: u64) {
        self.script.leader.set(leader);
        self.script.term.set(term);
        self.script.elected.notify_waiters();
    }

    pub fn requests(&self) -> usize {
        self.script.seen.borrow().len()
    }

    pub fn stamps(&self) -> Vec<SessionStamp> {
        let seen = self.script.seen.borrow();
        seen.iter()
            .filter_map(|request| match request {
                Request::Write { command } => Command::decode(command).unwrap().session,
                Request::Read { .. } | Request::Lease { .. } | Request::Member(_) => None,
            })
            .collect()
    }

    pub fn stop(&self) {
        self.server.borrow().abort();
    }
}
