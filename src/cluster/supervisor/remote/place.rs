//! Connections to one endpoint: to its port for clients, and to its control socket.

use std::cell::RefCell;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Stdio;
use std::rc::Rc;
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::process::{Child, Command};
use tokio::sync::Mutex;
use tokio::time::timeout;

use kvraft_config::{Address, Endpoint};
use kvraft_control::{ControlError, MemberAddress, NodeClient, NodeStatus};
use kvraft_net::login::Login;
use kvraft_net::tls::Credentials;
use kvraft_rpc::{Stream, dial};

/// Time limit for connecting, with the login.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Time limit for a status.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// Time limit for a command such as `ssh` to reach the control socket.
const EXEC_TIMEOUT: Duration = Duration::from_secs(15);

/// Maximum number of bytes of a failed command's error output that are shown.
const MAX_OUTPUT_BYTES: u64 = 1000;

pub const NEEDS_EXEC: &str = "faults need the nodes' control sockets: add --ssh HOSTS, or --exec \
                              'kubectl exec -i {name} -- kvnode control'";

/// Everything that one poll of a node yields.
pub struct Answer {
    pub report: NodeStatus,
    /// Addresses of the members that the node knows.
    pub members: Vec<MemberAddress>,
}

pub struct Place {
    pub endpoint: Endpoint,
    options: Rc<RemoteOptions>,
    /// Address that was tried last.
    pub address: RefCell<Option<Address>>,
    problem: RefCell<Option<String>>,
    /// Error with which the node has last answered.
    pub last_error: RefCell<Option<ControlError>>,
    admin: Mutex<Option<Rc<NodeClient>>>,
    /// Connection to the control socket, and the process that carries it.
    control: Mutex<Option<(Rc<NodeClient>, Child)>>,
    /// Held while faults are being sent again.
    pub resending: Mutex<()>,
}

impl Place {
    pub fn new(endpoint: Endpoint, options: Rc<RemoteOptions>) -> Place {
        let (address, problem, last_error, admin, control, resending) = Default::default();
        Place { endpoint, options, address, problem, last_error, admin, control, resending }
    }

    /// Returns the reason why the last request failed, with the endpoint.
    pub fn problem(&self) -> Option<String> {
        self.problem.borrow().as_ref().map(|why| format!("{}: {why}", self.endpoint))
    }

    pub fn set_problem(&self, why: String) {
        self.problem.replace(Some(why));
    }

    /// Requests the status. After a failure, [`Place::problem`] has the reason.
    pub async fn ask(&self) -> Option<Answer> {
        let asked = async {
            let client = self.admin().await?;
            let both = futures::try_join!(client.status(STATUS_TIMEOUT), client.members());
            if both.is_err() {
                // The host may have vanished, and its name may have another address.
                self.admin.lock().await.take();
            }
            both.map_err(|error| self.record(error))
        };
        let answer = asked.await;
        self.problem.replace(answer.as_ref().err().cloned());
        let (report, members) = answer.ok()?;
        Some(Answer { report, members })
    }

    /// Keeps `error` as the last one, and returns its text.
    fn record(&self, error: ControlError) -> String {
        self.last_error.borrow_mut().insert(error).to_string()
    }

    /// Returns a connection for admin requests.
    pub async fn admin(&self) -> Result<Rc<NodeClient>, String> {
        let mut admin = self.admin.lock().await;
        if let Some(client) = admin.as_ref().filter(|client| !client.is_closed()) {
            return Ok(client.clone());
        }
        let RemoteOptions { tls, login, .. } = &*self.options;
        let connected = async {
            let trying = |address: &Address| drop(self.address.replace(Some(address.clone())));
            let socket = dial(&self.endpoint.place(), tls.as_ref(), trying).await;
            let socket = socket.map_err(|error| error.to_string())?;
            let client =
                NodeClient::over_client_port("the node".to_owned(), socket, login.as_ref());
            client.await.map_err(|error| self.record(error))
        };
        let late = |_| format!("no answer within {CONNECT_TIMEOUT:?}");
        let client = timeout(CONNECT_TIMEOUT, connected).await.map_err(late)??;
        Ok(admin.insert(Rc::new(client)).clone())
    }

    /// Returns a connection to the control socket.
    pub async fn control(&self) -> Result<Rc<NodeClient>, String> {
        let mut control = self.control.lock().await;
        if let Some((client, _)) = control.as_ref().filter(|(client, _)| !client.is_closed()) {
            return Ok(client.clone());
        }
        let host = self.endpoint.host();
        let (host, name) = host.as_ref().map_or(("", ""), |it| (it.host(), it.short_name()));
        let fill = |word: &String| word.replace("{host}", host).replace("{name}", name);
        let words: Vec<String> =
            self.options.exec.as_ref().ok_or(NEEDS_EXEC)?.iter().map(fill).collect();
        let failed = |why: &dyn std::fmt::Display| format!("`{}` failed: {why}", words.join(" "));
        let (socket, mut child) = spawn(&words).map_err(|error| failed(&error))?;
        let client = NodeClient::over_control_socket("the node".to_owned(), socket.into());
        if let Err(error) = client.status(EXEC_TIMEOUT).await {
            let mut output = Vec::new();
            if let Some(stderr) = child.stderr.take() {
                let mut stderr = stderr.take(MAX_OUTPUT_BYTES);
                let _ = timeout(STATUS_TIMEOUT, stderr.read_to_end(&mut output)).await;
            }
            let output = String::from_utf8_lossy(&output);
            return Err(if output.is_empty() { failed(&error) } else { failed(&output.trim()) });
        }
        Ok(control.insert((Rc::new(client), child)).0.clone())
    }

    /// Closes the connection to the control socket, so that the next request opens a new one.
    pub async fn forget_control(&self) {
        self.control.lock().await.take();
    }
}

/// Starts a command, and returns the other end of its standard input and output.
fn spawn(words: &[String]) -> std::io::Result<(Stream, Child)> {
    let (program, arguments) = words.split_first().ok_or(std::io::ErrorKind::InvalidInput)?;
    let (ours, theirs) = UnixStream::pair()?;
    let child = Command::new(program)
        .args(arguments)
        .stdin(OwnedFd::from(theirs.try_clone()?))
        .stdout(OwnedFd::from(theirs))
        .stderr(Stdio::piped())
        // Ctrl-C must not end it, because the faults are healed afterwards.
        .process_group(0)
        .kill_on_drop(true)
        .spawn()?;
    ours.set_nonblocking(true)?;
    Ok((Stream::Unix(tokio::net::UnixStream::from_std(ours)?), child))
}

/// Ways to reach a cluster.
#[derive(Clone, Debug)]
pub struct RemoteOptions {
    /// Some or all of its nodes.
    pub endpoints: Vec<Endpoint>,
    pub tls: Option<Credentials>,
    pub login: Option<Login>,
    /// Command that runs `kvnode control` on a node's host. `{host}` stands for the host, and
    /// `{name}` for the host without its domain. Faults need it.
    pub exec: Option<Vec<String>>,
}
