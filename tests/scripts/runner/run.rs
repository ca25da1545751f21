//! Runs a script on one kind of cluster.

use std::fs;
use std::path::Path;

use crate::pattern::{self, Variables};
use crate::script::{ERROR_PREFIX, Script, Setup, Step};
use crate::shell::Shell;
use crate::support::prometheus::Prometheus;
use crate::support::wait::{TIMEOUT, wait_at_most};
use crate::support::{Caller, CommandOutput, Home, Kind, TestCluster, failure_logs, programs};
use crate::{ROOT, helpers};

/// A step that has done something else than its script says.
pub struct Mismatch {
    step: Step,
    actual: CommandOutput,
    variables: Variables,
}

pub fn on_cluster(script: &Script, kind: Option<Kind>) -> Vec<Mismatch> {
    let Some(kind) = kind else {
        let home = Home::new();
        return run_steps(script, None, &home, &home);
    };
    let cluster = start_cluster(&script.setup, kind);
    let mut caller = cluster
        .with_variable("ENDPOINTS", cluster.endpoints().join(","))
        .with_variable("SSH", cluster.ssh_option());
    let prometheus = script.setup.has_prometheus.then(|| Prometheus::attach(&cluster));
    if let Some(prometheus) = &prometheus {
        caller = caller.with_variable("PROMETHEUS_ADDRESS", &prometheus.address);
    }
    run_steps(script, Some(kind), &cluster, &caller)
}

fn start_cluster(setup: &Setup, kind: Kind) -> TestCluster {
    let mut builder = TestCluster::builder(kind, setup.nodes);
    builder = builder.options(&setup.options).etcd_flags(&setup.etcd_flags);
    for line in &setup.settings {
        builder = builder.setting(line);
    }
    if let Some(series) = &setup.etcd_series {
        builder = builder.etcd(series);
    }
    let mut cluster = builder.start();
    if setup.has_learner {
        cluster = cluster.with_learner();
    }
    if setup.has_users {
        cluster = cluster.with_users();
    }
    cluster
}

fn run_steps(script: &Script, kind: Option<Kind>, home: &Home, caller: &Caller) -> Vec<Mismatch> {
    let directory = home.path().join(".work");
    fs::create_dir(&directory).unwrap();
    let caller = caller
        .in_directory(directory)
        .with_variable("ROOT", ROOT)
        .with_variable("ETCD", programs::etcd())
        .with_variable("ETCD_3_4", programs::etcd_of("3.4"))
        .with_variable("ETCD_3_5", programs::etcd_of("3.5"))
        .with_variable("ETCD_3_6", programs::etcd_of("3.6"))
        .with_variable("ETCD_3_7", programs::etcd_of("3.7"))
        .with_variable("RUNNER", std::env::current_exe().unwrap());
    let mut shell = Shell::start(home, &caller);
    shell.send(helpers::FUNCTIONS);

    let kind_among = |kinds: &[Kind]| kind.filter(|kind| kinds.contains(kind));
    let mut mismatches = Vec::new();
    for step in script.steps.iter().filter(|step| kind_among(&step.skipped_on).is_none()) {
        if let Some(kind) = kind_among(&step.refused_on) {
            mismatches.extend(expect_refusal(&mut shell, step, kind).err().map(|it| *it));
            break;
        }
        let Err(mismatch) = run_step(&mut shell, step, str::to_owned) else { continue };
        // If only the text differs, the later steps are still meaningful.
        let is_fatal = mismatch.actual.code != step.exit_code || step.is_repeated;
        mismatches.push(*mismatch);
        if is_fatal {
            failure_logs::print_logs(home.path());
            break;
        }
    }
    mismatches
}

/// `normalize` is applied to the output before the comparison.
pub fn run_step(
    shell: &mut Shell,
    step: &Step,
    normalize: impl Fn(&str) -> String,
) -> Result<(), Box<Mismatch>> {
    let check = |actual: CommandOutput, variables: Variables| {
        let matches = |shown: &Option<Vec<String>>, output| {
            shown.as_ref().is_none_or(|it| pattern::matches(it, &normalize(output), &variables))
        };
        let has_right_text = matches(&step.out, &actual.out) && matches(&step.err, &actual.err);
        if has_right_text && actual.code == step.exit_code {
            return Ok(());
        }
        Err(Box::new(Mismatch { step: step.clone(), actual, variables }))
    };
    if step.is_interrupted {
        shell.begin(&step.command);
        let printed = wait_at_most(TIMEOUT, || check(shell.output(0), shell.variables()));
        shell.interrupt();
        shell.finish();
        return printed;
    }
    let mut attempt = || {
        shell.begin(&step.command);
        check(shell.finish(), shell.variables())
    };
    if step.is_repeated { wait_at_most(TIMEOUT, attempt) } else { attempt() }
}

/// A clear refusal names the property of the cluster that rules the command out. `refusals.txt`
/// has the exact messages and exit codes.
fn expect_refusal(shell: &mut Shell, step: &Step, kind: Kind) -> Result<(), Box<Mismatch>> {
    let reasons: &[&str] = match kind {
        Kind::Local => &["--consensus bft", "--engine etcd", "TLS"],
        Kind::Tls => &["--consensus bft", "--engine etcd", "uses TCP"],
        Kind::Byzantine => &["Byzantine"],
        Kind::Standalone => &["on this machine", "on other machines", "`kvctl cluster up`"],
        Kind::Etcd => &["engine etcd", "an etcd"],
        Kind::ExternalEtcd => &["on this machine", "an etcd"],
    };
    shell.begin(&step.command);
    let actual = shell.finish();
    let has_reason = reasons.iter().any(|reason| actual.err.contains(reason));
    if matches!(actual.code, 1 | 2) && actual.err.contains("error: ") && has_reason {
        return Ok(());
    }
    let err = Some(vec![format!("an error with one of {reasons:?}")]);
    let step = Step { out: None, err, exit_code: 2, ..step.clone() };
    Err(Box::new(Mismatch { step, actual, variables: Variables::new() }))
}

/// Returns both outputs as the lines of a script.
fn as_lines<S: AsRef<str>>(
    out: impl IntoIterator<Item = S>,
    err: impl IntoIterator<Item = S>,
) -> Vec<String> {
    let err = err.into_iter().map(|line| format!("{ERROR_PREFIX}{}", line.as_ref()));
    out.into_iter().map(|line| line.as_ref().to_owned()).chain(err).collect()
}

pub fn report(path: &Path, mismatches: &[Mismatch]) -> Result<(), String> {
    let describe = |Mismatch { step, actual, .. }: &Mismatch| {
        let place = format!("{}:{}", path.display(), step.shown_lines.start);
        let printed = as_lines(actual.out.lines(), actual.err.lines()).join("\n");
        let shown = as_lines(step.out.iter().flatten(), step.err.iter().flatten()).join("\n");
        format!(
            "{place}\n$ {}  # exit code {}\n{printed:.8000}\n\
             --- expected, with exit code {}:\n{shown}\n\n",
            step.command, actual.code, step.exit_code
        )
    };
    if mismatches.is_empty() { Ok(()) } else { Err(mismatches.iter().map(describe).collect()) }
}

/// Rewrites the outputs that a script shows. A wrong exit code remains a failure.
pub fn update(path: &Path, mismatches: Vec<Mismatch>) -> Result<(), String> {
    let (outdated, failed): (Vec<_>, Vec<_>) =
        mismatches.into_iter().partition(|it| it.actual.code == it.step.exit_code);
    let mut lines = Vec::from_iter(fs::read_to_string(path).unwrap().lines().map(str::to_owned));
    for Mismatch { step, actual, variables } in outdated.into_iter().rev() {
        let updated = |shown: Option<Vec<String>>, output| {
            shown.map(|it| pattern::updated(&it, output, &variables)).unwrap_or_default()
        };
        let shown = as_lines(updated(step.out, &actual.out), updated(step.err, &actual.err));
        lines.splice(step.shown_lines, shown);
    }
    fs::write(path, lines.join("\n") + "\n").unwrap();
    report(path, &failed)
}
