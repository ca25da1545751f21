//! Options of `kvctl chaos test`.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};

use super::wording::NO_CALL_ADVICE;
use crate::command_line::quote;
use kvraft_chaos::client::check_client_name;
use kvraft_cli::cluster::options::ClusterOptions;
use kvraft_cli::common::units::parse_positive_duration;
use kvraft_cli::failure::Failure;
use kvraft_cli::output;
use kvraft_control::relay::Recording;
use kvraft_text::limited;
use kvraft_text::units::short_duration;
use kvraft_trial::search::{
    AcceptedFailures, EndpointVariable, PlannedKind, SearchOptions, TestProgram,
};
use kvraft_trial::suite::{Selection, Suite, Template, names_results};

const PROGRAM: &str = "Your program";
const SUITE: &str = "Your test suite";
const SEARCH: &str = "Search";
const VERDICT: &str = "Verdict and files";

const MAX_ACCEPTED_BYTES: u64 = 1 << 20;

/// Run your own test under faults, and find those that make it fail
///
/// Each run has a new cluster, which COMMAND finds through ETCDCTL_ENDPOINTS. The first round of
/// faults loses the response to each write, ends the leases and compacts under each watch. See
/// `kvctl help docs chaos-test` for the other faults and the verdicts.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl chaos test -- ./my-test.sh
  kvctl chaos test --service a=./worker --service b=./worker --time 5m -- ./check.sh
  kvctl chaos test --pytest --allow-giving-up --keep-going -- pytest tests
  kvctl chaos test --go --allow-giving-up --endpoint-variable ETCD_ADDR -- go test ./...
  kvctl chaos test --scenario failure.toml -- ./my-test.sh

Exit codes: 0 every test passed the first round; 4 a bug; 1 a failure without faults; 5 undecided")]
pub struct Test {
    /// Run a shell command beside COMMAND, as the client NAME
    #[arg(long = "service", value_name = "NAME=CMD", value_parser = parse_service,
          help_heading = PROGRAM)]
    pub services: Vec<ServiceOption>,

    /// Shell command to run before the services, without faults
    #[arg(long, value_name = "CMD", help_heading = PROGRAM)]
    pub setup: Option<String>,

    /// Shell command to run last, while the services still run
    #[arg(long, value_name = "CMD", help_heading = PROGRAM)]
    pub final_check: Option<String>,

    /// Name of the command's client
    #[arg(long, default_value = "app", value_name = "NAME", value_parser = check_client_name,
          help_heading = PROGRAM)]
    pub client: String,

    /// Fixed port of a client for node 1; the others count up
    #[arg(long = "client-port", value_name = "[NAME=]PORT", value_parser = parse_port,
          conflicts_with = "kubernetes", help_heading = PROGRAM)]
    pub client_ports: Vec<PortOption>,

    /// Variable for the first endpoint, or NAME=FORMAT with {endpoint}, {endpoints}, {host}, {port}
    #[arg(long = "endpoint-variable", value_name = "NAME", conflicts_with = "kubernetes",
          help_heading = PROGRAM)]
    pub endpoint_variables: Vec<EndpointVariable>,

    /// Time limit of a run [default: 30s plus three usual runs]
    #[arg(long, value_name = "TIME", value_parser = parse_positive_duration,
          help_heading = PROGRAM)]
    pub timeout: Option<Duration>,

    /// Search each test alone; COMMAND runs pytest
    #[arg(long, conflicts_with_all = ["each_test", "results"], help_heading = SUITE)]
    pub pytest: bool,

    /// Search each test, subtest or spec alone; COMMAND runs go test
    #[arg(long, conflicts_with_all = ["pytest", "each_test", "results"], help_heading = SUITE)]
    pub go: bool,

    /// Point etcd's Go client here, even if the tests start a server
    #[arg(long, requires = "go", conflicts_with_all = ["kubernetes", "tls"], help_heading = SUITE)]
    pub redirect_client: bool,

    /// Command for one test, with {name}, {class}, {file} or {pattern}
    #[arg(long, value_name = "TEMPLATE", help_heading = SUITE)]
    pub each_test: Option<Template>,

    /// The runner's JUnit XML, unless its arguments have {results}
    #[arg(long, value_name = "PATH", help_heading = SUITE)]
    pub results: Option<PathBuf>,

    /// Time limit of the search [default: no new fault after 5m]
    #[arg(long, value_name = "TIME", value_parser = parse_positive_duration, help_heading = SEARCH)]
    pub time: Option<Duration>,

    /// Number of runs with faults, instead of the default time
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100_000),
          help_heading = SEARCH)]
    pub runs: Option<u32>,

    /// Runs at the same time, which share no files or ports
    #[arg(short, long, default_value_t = 1, value_name = "N",
          value_parser = clap::value_parser!(u32).range(1..=64), help_heading = SEARCH)]
    pub jobs: u32,

    /// Continue after a bug; in a suite, with the other tests
    #[arg(long, help_heading = SEARCH)]
    pub keep_going: bool,

    /// Take the faults from this file, or from each file in this directory
    #[arg(long, value_name = "PATH", conflicts_with_all = ["seed", "faults", "nodes"],
          help_heading = SEARCH)]
    pub scenario: Option<PathBuf>,

    /// Seed for the order of equal faults [default: random]
    #[arg(long, value_name = "N", help_heading = SEARCH)]
    pub seed: Option<u64>,

    /// Kinds of faults to try; kill, pause and isolate hit nodes
    #[arg(long, value_name = "KIND,…", value_delimiter = ',', value_parser = kind_parser(),
          help_heading = SEARCH)]
    pub faults: Vec<PlannedKind>,

    /// Fail if a run has a suspicious finding, even if the command passes
    #[arg(long, help_heading = VERDICT)]
    pub fail_on_findings: bool,

    /// Do not fail if the command only stops at an injected error
    #[arg(long, help_heading = VERDICT)]
    pub allow_giving_up: bool,

    /// Allow the known failures in this file; the report has their entries
    #[arg(long, value_name = "FILE", help_heading = VERDICT)]
    pub accept: Option<PathBuf>,

    /// Least number of runs that repeat a failure
    #[arg(long, default_value_t = 1, value_name = "N", help_heading = VERDICT)]
    pub repeat: u32,

    /// Record the beginning of each written value for the report
    #[arg(long, help_heading = VERDICT)]
    pub values: bool,

    /// File for the scenario of a failure, or a directory to add it to
    #[arg(long, value_name = "PATH", help_heading = VERDICT)]
    pub save: Option<PathBuf>,

    /// File for the report, which is a single HTML page
    #[arg(long, value_name = "FILE", help_heading = VERDICT)]
    pub report: Option<PathBuf>,

    /// File for the runs as JUnit XML
    #[arg(long, value_name = "FILE", help_heading = VERDICT)]
    pub junit: Option<PathBuf>,

    /// Command to run, with its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,

    #[command(flatten)]
    pub cluster: ClusterOptions,
}

fn kind_parser() -> impl TypedValueParser<Value = PlannedKind> {
    PossibleValuesParser::new(PlannedKind::all().map(PlannedKind::name))
        .try_map(|name| PlannedKind::all().find(|kind| kind.name() == name).ok_or("unknown kind"))
}

#[derive(Clone, Debug)]
pub struct ServiceOption {
    pub name: String,
    pub command: String,
}

fn parse_service(text: &str) -> Result<ServiceOption, String> {
    match text.split_once('=') {
        Some((name, command)) if !command.trim().is_empty() => {
            Ok(ServiceOption { name: check_client_name(name)?, command: command.to_owned() })
        }
        _ => Err("write a name and a command, as in a='./worker --id a'".to_owned()),
    }
}

#[derive(Clone, Debug)]
pub struct PortOption {
    /// `None` for the command's own client.
    pub client: Option<String>,
    pub port: u16,
}

fn parse_port(text: &str) -> Result<PortOption, String> {
    let (client, port) = match text.split_once('=') {
        Some((name, port)) => (Some(check_client_name(name)?), port),
        None => (None, text),
    };
    match port.parse() {
        Ok(port @ 1..) => Ok(PortOption { client, port }),
        _ => Err(format!("`{port}` is not a port from 1 to 65535")),
    }
}

fn read_accepted(path: &Path) -> Result<AcceptedFailures, Failure> {
    let refuse = |why: String| Failure::usage(format!("cannot read {}: {why}", path.display()));
    let text = limited::read_text(path, MAX_ACCEPTED_BYTES).map_err(|it| refuse(it.to_string()))?;
    AcceptedFailures::parse(&text).map_err(|error| refuse(error.to_string()))
}

fn show_silence(time: Duration, last_lines: &[String]) {
    let output = if last_lines.is_empty() { "no output" } else { "this output" };
    output::warn(format!(
        "after {}, the command has made no call through ETCDCTL_ENDPOINTS or KUBECONFIG, and has \
         {output}",
        short_duration(time)
    ));
    last_lines.iter().for_each(|line| output::note(format!("    {line}")));
    output::note(NO_CALL_ADVICE);
}

impl Test {
    /// Refuses combinations that clap cannot check.
    pub fn validate(&self) -> Result<(), Failure> {
        let mut names = BTreeSet::new();
        if let Some(twice) = self.services.iter().find(|it| !names.insert(&it.name)) {
            return Err(Failure::usage(format!("two services have the name `{}`", twice.name)));
        }
        if self.jobs > 1 && !self.client_ports.is_empty() {
            return Err(Failure::usage("runs at the same time cannot share a --client-port")
                .next("omit --jobs"));
        }
        if self.jobs > 1 && self.results.is_some() {
            return Err(Failure::usage("runs at the same time cannot share the file of --results")
                .next("omit --jobs, or give the runner {results} as its file"));
        }
        if let Some(template) = self.each_test.as_ref().filter(|_| self.results.is_none())
            && !(template.names_results() && names_results(&self.command))
        {
            let message = "--each-test needs JUnit XML from the command and from the template";
            return Err(Failure::usage(message)
                .next("give the runner {results} as its file in both, or name it with --results"));
        }
        Ok(())
    }

    /// Returns the options of the search, with a random seed unless the user has given one.
    pub fn search_options(&self) -> Result<SearchOptions, Failure> {
        Ok(SearchOptions {
            has_given_faults: self.scenario.is_some(),
            runs_single_tests: self.runs_single_tests(),
            packages: Vec::new(),
            seed: self.seed.unwrap_or_else(|| rand::random::<u32>().into()),
            kinds: self.faults.clone(),
            services: self.services.iter().map(|service| service.name.clone()).collect(),
            timeout: self.timeout,
            time: self.time,
            runs: self.runs,
            jobs: self.jobs,
            is_exclusive: !self.client_ports.is_empty() || self.results.is_some(),
            repeat: self.repeat,
            keep_going: self.keep_going,
            fail_on_findings: self.fail_on_findings,
            allows_giving_up: self.allows_giving_up(),
            accepted: self.accept.as_deref().map(read_accepted).transpose()?.unwrap_or_default(),
        })
    }

    pub fn runs_single_tests(&self) -> bool {
        self.pytest || self.go || self.each_test.is_some()
    }

    pub fn program(&self) -> TestProgram {
        let service = |ServiceOption { name, command }| (name, command);
        let port = |PortOption { client, port }| (client.unwrap_or(self.client.clone()), port);
        let selection = match &self.each_test {
            Some(template) => Selection::Template(template.clone()),
            None if self.pytest => Selection::Pytest,
            None => Selection::None,
        };
        TestProgram {
            suite: Suite {
                command: self.command.clone(),
                selection,
                results: self.results.clone(),
            },
            client: self.client.clone(),
            services: self.services.iter().cloned().map(service).collect(),
            setup: self.setup.clone(),
            final_check: self.final_check.clone(),
            fixed_ports: self.client_ports.iter().cloned().map(port).collect(),
            endpoint_variables: self.endpoint_variables.clone(),
            redirects_client: self.redirect_client,
            recording: if self.values { Recording::KeysAndValues } else { Recording::Keys },
            show_silence,
        }
    }

    /// Returns true if a command that stops at an injected error does not fail the test. Beneath an
    /// API server, a fault for a service can hit the command, which is not the program under test.
    fn allows_giving_up(&self) -> bool {
        self.allow_giving_up || (self.cluster.kubernetes && !self.services.is_empty())
    }

    /// Returns the command that runs the saved scenario with the same program and cluster.
    pub fn repeat_command(&self, scenario: PathBuf) -> String {
        let mut words: Vec<OsString> = vec!["--scenario".into(), scenario.into()];
        let mut option = |name: &str, value: OsString| words.extend([name.into(), value]);
        for ServiceOption { name, command } in &self.services {
            option("--service", format!("{name}={command}").into());
        }
        for PortOption { client, port } in &self.client_ports {
            option(
                "--client-port",
                format!("{}={port}", client.as_ref().unwrap_or(&self.client)).into(),
            );
        }
        for variable in &self.endpoint_variables {
            option("--endpoint-variable", variable.to_string().into());
        }
        self.setup.iter().for_each(|command| option("--setup", command.into()));
        self.final_check.iter().for_each(|command| option("--final-check", command.into()));
        self.each_test.iter().for_each(|template| option("--each-test", (&template.text).into()));
        self.results.iter().for_each(|file| option("--results", file.into()));
        if self.client != "app" {
            option("--client", (&self.client).into());
        }
        if let Some(timeout) = self.timeout {
            option("--timeout", format!("{}ms", timeout.as_millis()).into());
        }
        let cluster = &self.cluster;
        if !cluster.consensus.is_default() {
            option("--consensus", cluster.consensus.to_string().into());
        }
        if cluster.transport != Default::default() {
            option("--transport", cluster.transport.to_string().into());
        }
        cluster.engine.binary.iter().for_each(|binary| option("--binary", binary.into()));
        cluster.settings.iter().for_each(|setting| option("--set", setting.into()));
        cluster.engine.etcd_flag.iter().for_each(|flag| option("--etcd-flag", flag.into()));
        words.extend(self.pytest.then(|| "--pytest".into()));
        words.extend(self.go.then(|| "--go".into()));
        words.extend(self.redirect_client.then(|| "--redirect-client".into()));
        words.extend(self.allow_giving_up.then(|| "--allow-giving-up".into()));
        words.extend(cluster.tls.then(|| "--tls".into()));
        words.extend(cluster.kubernetes.then(|| "--kubernetes".into()));
        words.extend(self.fail_on_findings.then(|| "--fail-on-findings".into()));
        let engine = cluster.engine.flag().unwrap_or_default();
        format!("kvctl chaos test {}{engine} -- {}", quote(&words), quote(&self.command))
    }
}
