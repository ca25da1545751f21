//! Client of etcd's API, for kvraft and for etcd: keys, watches, leases, locks and elections.
//!
//! # The problem
//! kvraft and etcd serve the same API. Programs that watch keys, use leases and locks, or compare
//! the two use this client for either. A cluster survives the loss of a member, but a program that
//! uses a single member does not. It must also learn the outcome of its requests in flight.
//!
//! # The rule
//! - A [`Client`] knows several endpoints and uses one of them until it fails (`pool`) or stops
//!   answering (`endpoint_probe`).
//! - Each call has a deadline for all its attempts. It ends with an answer or with an [`Error`],
//!   which contains the endpoint and the server's code and text, and states whether the request may
//!   have taken effect (`call`, `error`).
//! - A write is never repeated if it may have been applied. The native client has
//!   sessions for that purpose; etcd's API has none.
//! - Continuous operations (a watch, a lease that is kept alive, an observed election) find another
//!   endpoint by themselves, continue where they were, and report the interruption (`watch`,
//!   `keep_alive`, `election`).
//!
//! Calls share one connection for each endpoint and do not wait for each other, so any number of
//! tasks can make calls at the same time. Requests and answers are etcd's own messages
//! ([`pb`]).
//!
//! # Caveats
//! A client is not `Send`: it lives on one thread, inside a tokio `LocalSet`.
//!
//! The front page of the crate `kvraft` has an example.

#![warn(missing_docs)]

mod auth;
mod call;
mod cluster;
#[doc(hidden)]
pub mod condition;
#[doc(hidden)]
pub mod defragmentation;
mod election;
mod endpoint_probe;
mod error;
#[doc(hidden)]
pub mod health;
mod identify;
mod keep_alive;
#[doc(hidden)]
pub mod known_bugs;
mod kv;
mod lease;
mod lock;
mod maintenance;
mod pool;
#[doc(hidden)]
pub mod raw;
mod reason;
#[doc(hidden)]
pub mod scrape;
#[doc(hidden)]
pub mod survey;
#[doc(hidden)]
pub mod tap;
mod watch;

use std::rc::Rc;
use std::time::Duration;

use kvraft_kv::protocol::etcd::signed;
use kvraft_types::ClusterId;
use pool::{EndpointChannel, MAX_ENDPOINTS, Pool};

pub use election::{ElectionEvent, Leadership, Observer};
pub use error::{ConnectError, Error, Kind};
#[doc(hidden)]
pub use identify::is_etcd;
pub use keep_alive::{KeepAlive, LeaseLost};
pub use lease::{GrantedLease, TimeToLive};
#[doc(hidden)]
pub use reason::Reason;
pub use watch::{Event, WatchError, WatchOptions, WatchResponse, Watcher, is_delete};
#[doc(hidden)]
pub use watch::{event_revision, unfiltered};

pub use tonic::Code;

#[doc(hidden)]
pub use kvraft_schema::pb::authpb::Permission;
#[doc(hidden)]
pub use kvraft_schema::pb::authpb::permission::Type as PermissionType;
/// etcd's messages.
pub use kvraft_schema::pb::etcdserverpb as pb;
pub use kvraft_schema::pb::mvccpb::KeyValue;

pub use bytes::Bytes;
pub use kvraft_kv::auth::AuthError;
pub(crate) use kvraft_kv::protocol::etcd::revision;
pub use kvraft_kv::protocol::{Consistency, KeyValueClient};
pub use kvraft_net::login::Login;
pub use kvraft_net::tls::Credentials;
pub use kvraft_types::{LeaseId, Revision};

/// Options of a client.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// Time limit for a call with all its attempts.
    pub timeout: Duration,
    /// Time limit for the first attempt of a read. It doubles after each attempt that times out.
    pub attempt_timeout: Duration,
}

impl Default for Options {
    fn default() -> Options {
        Options { timeout: Duration::from_secs(5), attempt_timeout: Duration::from_secs(1) }
    }
}

impl Options {
    /// Sets [`Options::timeout`].
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Options {
        Options { timeout, ..self }
    }

    /// Sets [`Options::attempt_timeout`].
    #[must_use]
    pub fn with_attempt_timeout(self, attempt_timeout: Duration) -> Options {
        Options { attempt_timeout, ..self }
    }
}

/// Client of a cluster that serves etcd's API. See the [module](self).
#[derive(Clone, Debug)]
pub struct Client {
    pool: Rc<Pool>,
    options: Options,
    login: Option<Login>,
    tap: Option<Rc<dyn tap::Tap>>,
    /// Present if the client prefers members that reach a quorum.
    absent: Option<endpoint_probe::Absent>,
}

impl Client {
    /// Connects to a cluster and waits until one of `endpoints` (`host:port` or `http://host:port`)
    /// answers. Like all other calls, it must run inside a `LocalSet`.
    pub async fn connect(
        endpoints: &[impl AsRef<str>],
        options: Options,
    ) -> Result<Client, ConnectError> {
        let client = Client::new(endpoints, options).map_err(ConnectError::InvalidEndpoints)?;
        client.status().await?;
        Ok(client)
    }

    /// Creates a client for the servers at `endpoints` (`host:port` or `http://host:port`), all of
    /// one cluster. Connects only when the first call is made. Must be called inside a tokio
    /// runtime.
    ///
    /// # Errors
    /// Returns a text if an endpoint is invalid, or if there are none or more than 64.
    pub fn new<I, S>(endpoints: I, options: Options) -> Result<Client, String>
    where
        I: IntoIterator<Item = S>,
        S: AsRef<str>,
    {
        Client::with_tls(endpoints, options, None)
    }

    /// Same as [`Client::new`], but uses TLS if there are credentials. Endpoints are then
    /// `host:port` or `https://host:port`.
    pub fn with_tls(
        endpoints: impl IntoIterator<Item = impl AsRef<str>>,
        options: Options,
        tls: Option<&Credentials>,
    ) -> Result<Client, String> {
        let parse = |text: &str| EndpointChannel::parse(text, tls).map(Rc::new);
        let channels = endpoints.into_iter().map(|text| parse(text.as_ref()));
        let channels = channels.collect::<Result<Vec<_>, _>>()?;
        match channels.len() {
            0 => Err("no endpoints were specified".to_owned()),
            1..=MAX_ENDPOINTS => {
                let pool = Rc::new(Pool::new(channels));
                Ok(Client { pool, options, login: None, tap: None, absent: None })
            }
            many => Err(format!("too many endpoints ({many}); the limit is {MAX_ENDPOINTS}")),
        }
    }

    /// Makes nodes of other clusters refuse the calls of this client, and of all that share its
    /// connections. Another cluster may have taken the port of a node that is down. A real etcd
    /// does not check this.
    #[doc(hidden)]
    pub fn expect_cluster(&self, cluster: ClusterId) {
        self.pool.endpoints.iter().for_each(|it| it.expected_cluster.set(Some(cluster)));
    }

    /// Returns one client for each endpoint, which uses only that endpoint. All share this client's
    /// connections.
    #[doc(hidden)]
    pub fn each(&self) -> Vec<Client> {
        let one = |channel: &Rc<EndpointChannel>| Client {
            pool: Rc::new(Pool::new(vec![channel.clone()])),
            ..self.clone()
        };
        self.pool.endpoints.iter().map(one).collect()
    }

    /// Returns a client with the same endpoints and connections, but other time limits.
    #[must_use]
    pub fn with_options(&self, options: Options) -> Client {
        Client { options, ..self.clone() }
    }

    /// Returns a client with the same endpoints and connections that acts as a user.
    #[must_use]
    pub fn with_login(&self, login: Option<Login>) -> Client {
        Client { login, ..self.clone() }
    }

    /// Returns the endpoint for the next call, as `host:port`.
    #[doc(hidden)]
    pub fn endpoint(&self) -> &str {
        &self.pool.pick().name
    }
}

/// Returns the revision in an answer's header.
fn header_revision(header: Option<&pb::ResponseHeader>) -> Revision {
    revision(header.map_or(0, |header| header.revision))
}
