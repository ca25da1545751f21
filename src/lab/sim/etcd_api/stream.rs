//! A simulated client's end of a stream of watches.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures::channel::mpsc;
use futures::future::join;

use super::executor::TaskGuard;
use super::server::Server;
use kvraft_grpc::direct::DirectCall;

pub struct ClientStream {
    pub server: Rc<Server>,
    requests: mpsc::UnboundedSender<Bytes>,
    socket: Rc<Socket>,
    _task: TaskGuard,
}

struct Socket {
    /// Time that each write of the node takes.
    pause: Cell<Duration>,
    received: RefCell<Vec<Bytes>>,
    is_closed: Cell<bool>,
}

impl ClientStream {
    /// The client takes one write of the node after each `pause`.
    pub fn open(server: Rc<Server>, call: DirectCall, pause: Duration) -> ClientStream {
        let (requests, incoming) = mpsc::unbounded();
        let (served, mut replies) = call.watch(incoming);
        let socket = Rc::new(Socket {
            pause: Cell::new(pause),
            received: RefCell::default(),
            is_closed: Cell::new(false),
        });
        let shared = Rc::clone(&socket);
        let runtime = server.executor.runtime();
        let read = async move {
            while let Some(messages) = replies.receive().await {
                shared.received.borrow_mut().extend(messages);
                runtime.sleep(shared.pause.get()).await;
            }
            shared.is_closed.set(true);
        };
        let _task = server.executor.spawn_guarded(async { drop(join(served, read).await) });
        ClientStream { server, requests, socket, _task }
    }

    /// A request after the end of the stream is lost.
    pub fn send(&self, request: Vec<u8>) {
        let _ = self.requests.unbounded_send(request.into());
    }

    pub fn take_messages(&self) -> Vec<Bytes> {
        self.socket.received.take()
    }

    pub fn is_closed(&self) -> bool {
        self.socket.is_closed.get()
    }

    pub fn read_without_pause(&self) {
        self.socket.pause.set(Duration::ZERO);
    }
}
