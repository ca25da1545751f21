//! Clients with different rights, while roles change: `kvctl verify --users`.
//!
//! An administrator grants and revokes rights to a few areas of keys (`role_changes`). Users keep
//! reading, writing and watching all areas, through every node and both protocols (`tenant`). The
//! [checker](kvraft_checker::access) then compares each response with the rights of its moment.
//! `accounts` creates the users, and restores the cluster's settings afterwards.

mod accounts;
mod role_changes;
mod tenant;

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::join_all;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::check::{TrialCheck, Unmet};
use super::credentials::{ClientCredentials, connect};
use super::node_endpoints::NodeEndpoints;
use accounts::Accounts;
use kvraft_checker::access::{Decision, Grant, Observation, violations};
use kvraft_client::Consistency;
use kvraft_control::ClusterStatus;
use kvraft_net::login::Login;
use kvraft_supervisor::failure::Failure;
use kvraft_text::unix_millis;
use kvraft_types::Random;
use tenant::Tenant;

pub use kvraft_config::LOGIN_FILE;

const USERS: u8 = 3;
const AREAS: u8 = 4;

/// Time limit for a node to learn that authentication is enabled.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// Time that the clients get at the end, if their responses do not allow a verdict yet.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum number of recorded responses: more than a day's worth.
const MAX_OBSERVATIONS: usize = 20_000_000;

/// Users and their clients.
pub struct UserTrial {
    accounts: Accounts,
    ledger: Rc<Ledger>,
    tasks: JoinSet<()>,
}

/// Everything that the clients have done and seen.
struct Ledger {
    /// Prefix of all keys.
    prefix: String,
    began: Instant,
    grants: RefCell<Vec<Grant>>,
    observations: RefCell<Vec<Observation>>,
    /// First refusal of a valid login or a fresh token.
    failed_login: RefCell<Option<String>>,
    ended_watches: Cell<u64>,
}

impl Ledger {
    fn now(&self) -> u64 {
        self.began.elapsed().as_nanos() as u64
    }

    /// Returns the key at which an area begins, and the previous one ends.
    fn area(&self, area: u8) -> Bytes {
        format!("{}{area}", self.prefix).into()
    }

    /// Returns true if one request was allowed and another refused, as a verdict requires.
    fn has_both_decisions(&self) -> bool {
        let all = self.observations.borrow();
        all.iter().any(is_allowed) && !all.iter().all(is_allowed)
    }

    fn observe(&self, observation: Observation) {
        let mut all = self.observations.borrow_mut();
        if all.len() < MAX_OBSERVATIONS {
            all.push(observation);
        }
    }
}

impl UserTrial {
    /// Creates the users, enables authentication if necessary, and starts the clients. `operator`
    /// must have the role root if authentication is enabled. The administrator's credentials are in
    /// the file `recovery` for as long as they exist. Must run on a `LocalSet`.
    pub async fn start(
        status: &ClusterStatus,
        operator: Option<Login>,
        recovery: &Path,
        seed: u64,
    ) -> Result<UserTrial, Failure> {
        let mut nodes = NodeEndpoints::running(status);
        nodes.retain(|node| node.grpc.is_some());
        let credentials = ClientCredentials::of(status, operator)?;
        let accounts = Accounts::create(&credentials, &nodes, recovery).await?;
        wait_for_nodes(&nodes, &credentials, &accounts.admin).await;
        let ledger = Rc::new(Ledger {
            prefix: format!("verify/users-{}/", unix_millis()),
            began: Instant::now(),
            grants: RefCell::default(),
            observations: RefCell::default(),
            failed_login: RefCell::default(),
            ended_watches: Cell::default(),
        });
        let mut tasks = JoinSet::new();
        let mut random = Random::from_seed(!seed);
        for (user, login) in (0..).zip(&accounts.users) {
            let credentials =
                ClientCredentials { login: Some(login.clone()), ..credentials.clone() };
            let mut tenant = || {
                let credentials = credentials.clone();
                let nodes = nodes.clone();
                let ledger = Rc::clone(&ledger);
                Tenant {
                    user,
                    credentials,
                    nodes,
                    ledger,
                    random: Random::from_seed(random.bits()),
                }
            };
            tasks.spawn_local(tenant().send_requests());
            tasks.spawn_local(tenant().watch());
            let admin = accounts.admin_client.clone();
            let random = Random::from_seed(random.bits());
            let name = login.user().to_owned();
            tasks.spawn_local(role_changes::run(admin, (user, name), Rc::clone(&ledger), random));
        }
        Ok(UserTrial { accounts, ledger, tasks })
    }

    /// Returns a login with the role root, for the other clients of a trial.
    pub fn admin(&self) -> Login {
        self.accounts.admin.clone()
    }

    /// Stops the clients, removes the users and roles, and judges the responses.
    pub async fn finish(mut self) -> [TrialCheck; 2] {
        let end = Instant::now() + EVIDENCE_TIMEOUT;
        while !self.ledger.has_both_decisions() && Instant::now() < end {
            sleep(POLL_INTERVAL).await;
        }
        self.tasks.shutdown().await;
        let removed = self.accounts.remove().await.map_err(Unmet::Unseen);
        [TrialCheck::new("rights", judge(&self.ledger)), TrialCheck::new("users removed", removed)]
    }
}

/// Waits until the nodes know that authentication is enabled. Before that, they may serve any stale
/// read.
async fn wait_for_nodes(nodes: &[NodeEndpoints], credentials: &ClientCredentials, admin: &Login) {
    let admin = ClientCredentials { login: Some(admin.clone()), ..credentials.clone() };
    let read = async |node: &NodeEndpoints| {
        let client = connect(&node.client, &admin, CATCH_UP_TIMEOUT, CATCH_UP_TIMEOUT).await?;
        client.get("verify/", Consistency::Linearizable).await.ok()
    };
    join_all(nodes.iter().map(read)).await;
}

fn is_allowed(observation: &Observation) -> bool {
    matches!(observation.decision, Decision::Allowed { .. })
}

fn judge(ledger: &Ledger) -> Result<String, Unmet> {
    let grants = ledger.grants.borrow();
    let observations = ledger.observations.borrow();
    let mut wrong = violations(&grants, &observations);
    wrong.extend(ledger.failed_login.take());
    if let Some(first) = wrong.first() {
        return Err(Unmet::Broken(format!("{} wrong decisions; the first: {first}", wrong.len())));
    }
    let allowed = observations.iter().filter(|it| is_allowed(it)).count();
    let refused = observations.len() - allowed;
    let ended = ledger.ended_watches.get();
    let counts = format!(
        "{allowed} answers and {refused} refusals match {} grants; {ended} watches were ended",
        grants.len()
    );
    match ledger.has_both_decisions() {
        true => Ok(counts),
        false => Err(Unmet::Unseen(format!("too few responses: {counts}"))),
    }
}
