//! Preparation of a new cluster for the program: its setup, its named clients and its environment.

use std::env;
use std::ffi::OsString;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use crate::search::endpoint_variable::EndpointVariable;
use crate::search::program::Program;
use crate::search::run::Application;
use crate::search::runner::RunRequest;
use crate::suite::{GoTests, Invocation, REDIRECT_VARIABLE, Selection, Suite};
use kvraft_control::relay::Recording;
use kvraft_control::{SupervisorClient, named_clients};
use kvraft_supervisor::failure::Failure;
use kvraft_supervisor::kube_apiserver::ApiServer;

/// Time limit of the first run, and of the setup.
pub const FIRST_TIMEOUT: Duration = Duration::from_secs(300);

/// Number of a failed setup's last lines that are kept.
const SETUP_LINES: usize = 5;

/// Time limit of Go's compiler, and the number of its last lines that are kept.
const COMPILE_TIMEOUT: Duration = Duration::from_secs(3600);
const COMPILER_LINES: usize = 20;

/// Environment variables, by their names.
pub type Variables = Vec<(&'static str, OsString)>;

/// Program under test, as the user has described it.
pub struct TestProgram {
    pub suite: Suite,
    /// Name of the command's client.
    pub client: String,
    /// Name and shell command of each service.
    pub services: Vec<(String, String)>,
    /// Shell command that runs before the services, without faults.
    pub setup: Option<String>,
    /// Shell command that runs when the faults have ended.
    pub final_check: Option<String>,
    /// Clients with a fixed port for the first node.
    pub fixed_ports: Vec<(String, u16)>,
    pub endpoint_variables: Vec<EndpointVariable>,
    /// True if Go's client is to use the run's cluster, whatever endpoints it is given.
    pub redirects_client: bool,
    pub recording: Recording,
    /// Shows the last lines of a program that has made no call for some time.
    pub show_silence: fn(Duration, &[String]),
}

impl TestProgram {
    /// Returns the names of the services, and then that of the command's client.
    pub fn users(&self) -> Vec<&str> {
        let services = self.services.iter().map(|(name, _)| name.as_str());
        services.chain([self.client.as_str()]).collect()
    }

    /// Lets the command compile Go's tests, which from then on run without it. Returns the names of
    /// their packages, and warns of those without a hook.
    pub async fn compile_go(&mut self, warn: fn(&[&str])) -> Result<Vec<String>, Failure> {
        let names = Vec::from_iter(self.endpoint_variables.iter().map(|it| it.name.as_str()));
        let path = path_with_kvctl().unwrap_or_default();
        let mut tests = GoTests::new(path, &names, self.redirects_client).map_err(unprepared)?;
        let compiler =
            Program { words: self.suite.command.clone(), variables: tests.variables.clone() };
        let run = compiler.run(COMPILE_TIMEOUT).await.map_err(unprepared)?;
        if run.exit_code != Some(0) {
            let mut last_lines = run.last_lines(None, usize::MAX);
            // Go prints one of these for each package without an error.
            last_lines.retain(|line| !line.starts_with("ok  ") && !line.starts_with("?  "));
            last_lines.drain(..last_lines.len().saturating_sub(COMPILER_LINES));
            let why = format!("cannot compile the tests: the command {}", run.ending());
            return Err(Failure { log: last_lines.join("\n"), ..Failure::failed(why) });
        }
        let packages = tests.collect().map_err(unprepared)?;
        if packages.is_empty() {
            return Err(Failure::failed("the command has compiled no tests with `go test`")
                .next("use `go test ./...`, also for Ginkgo, without -c or -exec")
                .next("a script around it must find `go` on the PATH, or pass GOFLAGS on"));
        }
        if self.redirects_client && !tests.is_redirected() {
            let why = "--redirect-client has found no client of etcd that it can redirect";
            return Err(Failure::failed(why)
                .next("it needs etcd's clientv3, from 3.3 on, in the program of the tests")
                .next("call the `go` on the PATH, without -toolexec or -gcflags=all=…"));
        }
        warn(&tests.without_hook());
        self.suite.selection = Selection::Go(tests);
        Ok(packages)
    }

    /// Runs the setup. Then gives the command and each service a named client whose calls are
    /// recorded. With an API server, they already have one.
    ///
    /// `cluster_variables` returns the variables with which a process finds the cluster, through
    /// the name and the ports of a client if it has one. `directory` belongs to this run alone.
    pub async fn prepare(
        &self,
        supervisor: &SupervisorClient,
        server: Option<&ApiServer>,
        request: &RunRequest,
        directory: &Path,
        cluster_variables: impl Fn(Option<(&str, &[SocketAddr])>) -> Result<Variables, Failure>,
    ) -> Result<Application, Failure> {
        for (client, port) in &self.fixed_ports {
            let added = named_clients::add_at(supervisor, client, *port).await;
            added.map_err(|error| Failure::from(error).with_context("--client-port"))?;
        }
        let program = |name: &str, ports: Option<&[SocketAddr]>, words: Vec<OsString>| {
            let mut variables = cluster_variables(ports.map(|ports| (name, ports)))?;
            variables.extend(server.iter().flat_map(|server| server.files().variables(name)));
            variables.extend(path_with_kvctl().map(|path| ("PATH", path)));
            // Python would buffer its output, which would then appear at the end of the timeline.
            variables.push(("PYTHONUNBUFFERED", "1".into()));
            let endpoints = variables.iter().find(|(name, _)| *name == "ETCDCTL_ENDPOINTS");
            let endpoints = endpoints.and_then(|(_, value)| value.to_str()).unwrap_or_default();
            let own = self.endpoint_variables.iter();
            let mut own =
                Vec::from_iter(own.map(|it| (it.name.as_str(), it.value(endpoints).into())));
            own.extend(self.redirects_client.then(|| (REDIRECT_VARIABLE, endpoints.into())));
            // Such a suite passes `--endpoints` to etcdctl, which refuses that beside its variable.
            if ports.is_some() && !self.endpoint_variables.is_empty() {
                variables.retain(|(name, _)| *name != "ETCDCTL_ENDPOINTS");
            }
            Ok::<_, Failure>(Program::new(words).with(variables).with(own))
        };
        if let Some(setup) = &self.setup {
            run_setup(&program(&self.client, None, in_shell(setup))?).await?;
        }

        named_clients::record(supervisor, self.recording).await?;
        let tested = async |name: &str, words| {
            if server.is_some() {
                return program(name, None, words);
            }
            let ports = named_clients::add(supervisor, name).await?;
            program(name, Some(&ports), words)
        };
        let invocation = self.suite.invocation(request.test.as_ref(), directory);
        let Invocation { words, variables, results, hook } = invocation.map_err(unprepared)?;
        let command = tested(&self.client, words).await?;
        let final_check = self.final_check.as_deref().map(in_shell);
        let final_check = final_check.map(|words| Program { words, ..command.clone() });
        let mut services = Vec::new();
        for (name, command) in &self.services {
            services.push((name.clone(), tested(name, in_shell(command)).await?));
        }
        Ok(Application {
            services,
            command: command.with(variables),
            client: self.client.clone(),
            results,
            hook,
            show_silence: self.show_silence,
            final_check,
            uses_kubernetes: server.is_some(),
        })
    }
}

fn unprepared(error: io::Error) -> Failure {
    Failure::failed(format!("cannot prepare the command: {error}"))
}

fn in_shell(command: &str) -> Vec<OsString> {
    vec!["sh".into(), "-c".into(), command.into()]
}

async fn run_setup(setup: &Program) -> Result<(), Failure> {
    let run = setup.run(FIRST_TIMEOUT).await;
    let run = run.map_err(|error| Failure::failed(format!("cannot run --setup: {error}")))?;
    if run.exit_code == Some(0) {
        return Ok(());
    }
    let log = run.last_lines(None, SETUP_LINES).join("\n");
    Err(Failure { log, ..Failure::failed(format!("--setup {}", run.ending())) })
}

/// Lets the command call kvctl even if that is not installed.
fn path_with_kvctl() -> Option<OsString> {
    let own = env::current_exe().ok()?.parent()?.to_owned();
    env::join_paths(env::split_paths(&env::var_os("PATH")?).chain([own])).ok()
}
