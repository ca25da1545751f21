//! Creation of a client.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use tokio::sync::{Notify, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::call::Attempts;
use super::pool::Pool;
use super::{Client, ClientError, ClientState, Options};
use kvraft_config::{Address, PeerEndpoint};
use kvraft_net::tls::Credentials;
use kvraft_types::{ClusterId, NodeId};

impl Client {
    /// Connects to the cluster at `endpoints`. Returns when the leader has answered, or when every
    /// endpoint has answered or failed. Fails if none has answered within
    /// [`Options::connect_timeout`].
    pub async fn connect(endpoints: &[Address], options: Options) -> Result<Client, ClientError> {
        Client::connect_with_tls(endpoints, options, None).await
    }

    /// Same as [`Client::connect`], but uses TLS for TCP endpoints if there are credentials.
    pub async fn connect_with_tls(
        endpoints: &[Address],
        options: Options,
        tls: Option<Credentials>,
    ) -> Result<Client, ClientError> {
        let places: Vec<_> = endpoints.iter().cloned().map(PeerEndpoint::Address).collect();
        Client::connect_to(&places, options, tls).await
    }

    /// Same as [`Client::connect_with_tls`], for endpoints that may have host names. A name is
    /// resolved again for each connection, and the server's certificate must be valid for it.
    pub async fn connect_to(
        endpoints: &[PeerEndpoint],
        options: Options,
        tls: Option<Credentials>,
    ) -> Result<Client, ClientError> {
        Client::connect_to_cluster(None, endpoints, options, tls).await
    }

    /// Same as [`Client::connect_to`], but uses only nodes of `cluster`, if it is given. Another
    /// cluster may have taken the port of a node that is down.
    #[doc(hidden)]
    pub async fn connect_to_cluster(
        cluster: Option<ClusterId>,
        endpoints: &[PeerEndpoint],
        options: Options,
        tls: Option<Credentials>,
    ) -> Result<Client, ClientError> {
        if endpoints.is_empty() {
            return Err(ClientError::Invalid("no endpoints were specified".to_owned()));
        }
        let mut pool = Pool::new(endpoints, tls);
        pool.expected_cluster = cluster;
        let pool = Rc::new(pool);
        let mut tasks = JoinSet::new();
        for endpoint in &pool.endpoints {
            tasks.spawn_local(Rc::clone(&pool).maintain(Rc::clone(endpoint)));
        }
        let inner = ClientState {
            in_flight: Semaphore::new(options.max_in_flight.max(1)),
            pool: pool.clone(),
            session: RefCell::new(None),
            last_signed: Cell::new(Instant::now()),
            window_available: Notify::new(),
            login: RefCell::new(None),
            _tasks: tasks,
            options,
        };
        let client = Client { inner: Rc::new(inner) };
        let attempts = Attempts::new(false);
        let end = Instant::now() + client.inner.options.connect_timeout;
        let mut changes = pool.watch();
        loop {
            changes.mark_unchanged();
            if pool.any_ready() && pool.is_settled() {
                return Ok(client);
            }
            if timeout_at(end, changes.changed()).await.is_err() {
                return if pool.any_ready() { Ok(client) } else { Err(attempts.give_up(&pool)) };
            }
        }
    }

    /// Returns the endpoints as they were given, in the order of [`Client::endpoints`].
    #[doc(hidden)]
    pub fn places(&self) -> Vec<PeerEndpoint> {
        self.inner.pool.endpoints.iter().map(|endpoint| endpoint.place.clone()).collect()
    }

    /// Returns the endpoint of `node`, or `None` once every endpoint has been tried. Connecting
    /// waits only for the leader, so the other nodes may not have answered yet.
    #[doc(hidden)]
    pub async fn place_of(&self, node: NodeId) -> Option<PeerEndpoint> {
        let (endpoints, mut changes) = (&self.inner.pool.endpoints, self.inner.pool.watch());
        loop {
            let found = endpoints.iter().find(|endpoint| endpoint.node() == Some(node));
            if found.is_some() || endpoints.iter().all(|endpoint| endpoint.is_settled()) {
                return found.map(|endpoint| endpoint.place.clone());
            }
            changes.changed().await.ok()?;
        }
    }
}
