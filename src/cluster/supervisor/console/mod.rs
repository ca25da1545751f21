//! Web console on the supervisor's port, to watch the cluster, inject faults and use a key.
//!
//! # Access control
//!
//! The console can kill nodes. It listens on loopback only, but a page of any other site in a local
//! browser can still send requests to it. There are three threats:
//!
//! - A script of another site sends requests to `127.0.0.1`. The browser then sends the site's
//!   origin.
//! - Another site's name resolves to `127.0.0.1` (DNS rebinding). The page then has the same
//!   origin, but its `Host` is that name.
//! - Another user of this machine connects to the port. That user does not have the token.
//!
//! So every request needs a `Host` that refers to this machine. The page and its scripts contain no
//! data and are served without further checks. All other requests need the token and must not come
//! from another origin (`auth`). The token is in the cluster's directory. `kvctl console` puts it
//! after the `#` of the URL, where it appears in no log and no `Referer`.
//!
//! While the supervisor is down, another user can take its port. So the page sends the token only
//! after the server has proved that it knows it (`/proof`).
//!
//! # Requests and updates
//!
//! Actions use the same code and safety checks as the command line (`actions`). Updates are pushed
//! as they happen (`stream`). A page that does not read them is disconnected after a while, and
//! until then it costs only a few buffered frames. Writes and reads go to one node, with the
//! rights of the user that the page names (`data`). So does the traffic that a page can switch on
//! (`traffic`).

mod actions;
mod auth;
mod backend;
pub mod chapter;
mod data;
mod node_client;
mod page;
mod redirect;
mod response;
pub mod site;
mod stream;
mod traffic;
mod traffic_state;

use std::cell::RefCell;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::LocalBoxFuture;
use hyper::body::Incoming;
use hyper::{Method, Request, Response, StatusCode};

use actions::read_body;
use kvraft_host::observe::{ExtraRoutes, RouteBody};
use response::{error_response, json, not_allowed};

pub use auth::{Token, TokenError};
pub use backend::{Backend, ClientPort, Reply};
pub use redirect::Redirect;
pub use traffic_state::Traffic;

/// Interval between checks of the token's age.
const RENEWAL_INTERVAL: Duration = Duration::from_mins(10);

/// Path prefix of the console.
const PREFIX: &str = "/console";

/// Console. See the [module](self).
pub struct Console {
    supervisor: Rc<dyn Backend>,
    states: Rc<stream::StatePublisher>,
    token: RefCell<Token>,
}

impl Console {
    pub fn new(supervisor: Rc<dyn Backend>, token: Token) -> Console {
        let token = RefCell::new(token);
        Console { states: stream::StatePublisher::new(supervisor.clone()), supervisor, token }
    }

    /// Replaces the token whenever it has expired.
    pub async fn renew_token(self: Rc<Self>, path: PathBuf) {
        loop {
            if let Err(error) = self.token.borrow_mut().renew(&path) {
                tracing::warn!("{error}; the old token remains valid");
            }
            tokio::time::sleep(RENEWAL_INTERVAL).await;
        }
    }

    /// Answers a request. The error is the answer to one without the token or a valid body.
    async fn handle(
        supervisor: Rc<dyn Backend>,
        states: Rc<stream::StatePublisher>,
        token: Token,
        request: Request<Incoming>,
    ) -> Result<Response<RouteBody>, Response<RouteBody>> {
        let path = request.uri().path().strip_prefix(PREFIX).unwrap_or_default().to_owned();
        let method = request.method().clone();
        if let Some(response) = site::serve_or_refuse(&request, site::file(&path)) {
            return Ok(response);
        }
        if path == "/proof" && method == Method::GET {
            let port = supervisor.status().http_address.port();
            let proof = token.proof(port, request.uri().query().unwrap_or_default());
            return Ok(json(StatusCode::OK, &serde_json::json!({ "port": port, "proof": proof })));
        }
        if !token.is_presented_in(request.headers()) {
            let how = "the console's token is required: open the page with `kvctl console`";
            return Err(error_response(StatusCode::UNAUTHORIZED, how));
        }
        Ok(match (path.as_str(), method) {
            ("/stream", Method::GET) => stream::begin(states),
            ("/history", Method::GET) => stream::history(&*supervisor, request.uri().query()),
            ("/throughput", Method::GET) => json(StatusCode::OK, &supervisor.throughput()),
            ("/act", Method::POST) => actions::act(supervisor, read_body(request).await?).await,
            ("/fault", Method::POST) => {
                actions::inject(supervisor, read_body(request).await?).await
            }
            ("/heal", Method::POST) => actions::heal(supervisor, read_body(request).await?).await,
            ("/put", Method::POST) => data::put(&*supervisor, read_body(request).await?).await,
            ("/get", Method::POST) => data::get(&*supervisor, read_body(request).await?).await,
            ("/traffic", Method::POST) => {
                traffic::begin(supervisor, read_body(request).await?).await
            }
            ("/stream" | "/history" | "/throughput", _) => not_allowed("GET"),
            ("/act" | "/fault" | "/heal" | "/put" | "/get" | "/traffic", _) => not_allowed("POST"),
            _ => error_response(StatusCode::NOT_FOUND, "the console has no such path"),
        })
    }
}

impl ExtraRoutes for Console {
    fn has(&self, path: &str) -> bool {
        path.strip_prefix(PREFIX).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    fn answer(&self, request: Request<Incoming>) -> LocalBoxFuture<'static, Response<RouteBody>> {
        let (supervisor, states) = (self.supervisor.clone(), self.states.clone());
        let answer = Console::handle(supervisor, states, self.token.borrow().clone(), request);
        answer.map(|(Ok(response) | Err(response))| response).boxed_local()
    }
}

/// Returns the limits of a server for the console.
///
/// A browser opens its connections early. On a busy machine it may send a request seconds later,
/// and does not repeat one for a script if the connection was closed meanwhile.
pub fn http_limits() -> kvraft_host::observe::HttpLimits {
    let limits = kvraft_host::observe::HttpLimits::default();
    kvraft_host::observe::HttpLimits { request: limits.conversation, ..limits }
}
