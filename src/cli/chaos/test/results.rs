//! Results of `kvctl chaos test`: its text, JSON and files.

use std::fs::File;
use std::path::PathBuf;

use quick_junit::{NonSuccessKind, TestCase, TestCaseStatus, TestSuite};
use serde::Serialize;
use serde_json::{Value, json};

use super::Test;
use crate::check::render::write_junit;
use crate::experiment::output_files::{self, create_run_directory, temporary_runs_directory};
use crate::failure::Failure;
use crate::output::{self, Format};
use kvraft_config::Home;
use kvraft_scenario::Scenario;
use kvraft_scenario::write::steps_to_toml;
use kvraft_trial::application::findings::{Finding, find};
use kvraft_trial::application::record::{Outcome, RunRecord};
use kvraft_trial::application::report::Report;

/// Number of a failed command's last lines that are printed.
const SHOWN_LINES: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    Passed,
    Failed,
    FailsWithoutFaults,
    NotTested,
}

#[derive(Clone, Copy, Serialize)]
pub struct Reproduced {
    pub failures: u32,
    pub runs: u32,
}

pub struct Results<'t> {
    pub verdict: Verdict,
    pub summary: String,
    pub seed: u64,
    pub reproduced: Option<Reproduced>,
    /// Run that the report shows.
    pub run: RunRecord,
    scenario: Option<Scenario>,
    runs: Vec<Value>,
    suite: TestSuite,
    format: Format,
    test: &'t Test,
    files: Files,
}

struct Files {
    scenario: PathBuf,
    report: PathBuf,
    junit: PathBuf,
    /// Keeps other tests from removing the default directory.
    _lock: Option<File>,
}

impl Files {
    /// Fails before the first run if a file cannot be written.
    fn choose(test: &Test, seed: u64) -> Result<Files, Failure> {
        let own = match (&test.save, &test.report, &test.junit) {
            (Some(_), Some(_), Some(_)) => PathBuf::new(),
            _ => create_run_directory(&temporary_runs_directory(&Home::from_environment()?), seed)?,
        };
        let _lock = File::open(&own).ok().filter(|directory| directory.try_lock_shared().is_ok());
        let or = |given: &Option<PathBuf>, name| given.clone().unwrap_or_else(|| own.join(name));
        let report = or(&test.report, "report.html");
        let junit = or(&test.junit, "junit.xml");
        output_files::create(&report).and(output_files::create(&junit))?;
        // An earlier scenario stays unless this test finds a failure.
        let scenario = or(&test.save, "scenario.toml");
        if !scenario.exists() || scenario.is_dir() {
            output_files::create(&scenario)?;
            let _ = std::fs::remove_file(&scenario);
        }
        Ok(Files { scenario, report, junit, _lock })
    }
}

impl<'t> Results<'t> {
    pub fn new(format: Format, test: &'t Test) -> Result<Results<'t>, Failure> {
        let seed = test.seed.unwrap_or_else(|| rand::random::<u32>().into());
        let (summary, reproduced, run, scenario, runs) = Default::default();
        let verdict = Verdict::NotTested;
        let suite = TestSuite::new("runs");
        let files = Files::choose(test, seed)?;
        let results = Results {
            verdict,
            summary,
            seed,
            reproduced,
            run,
            scenario,
            runs,
            suite,
            format,
            test,
            files,
        };
        if test.scenario.is_none() {
            results.print(format!("seed {seed}"))?;
        }
        Ok(results)
    }

    /// Prints a line, unless the output is for a program.
    pub fn print(&self, line: impl AsRef<str>) -> Result<(), Failure> {
        if self.format == Format::Table { output::line(line) } else { Ok(()) }
    }

    /// Counts and prints a run.
    pub fn add(
        &mut self,
        name: &str,
        scenario: &Scenario,
        run: RunRecord,
    ) -> Result<Outcome, Failure> {
        let faults = String::from_iter(run.faults.iter().map(|it| format!("\n    {}", it.what)));
        let outcome = run.outcome();
        self.print(format!("{name}: {run}{faults}"))?;
        self.runs.push(json!({
            "name": name, "outcome": outcome, "exit_code": run.exit_code,
            "seconds": run.lasted.as_secs_f64(), "faults": run.faults,
        }));
        let mut status = match outcome {
            Outcome::Passed => TestCaseStatus::success(),
            Outcome::Failed | Outcome::Hung => TestCaseStatus::non_success(NonSuccessKind::Failure),
            Outcome::NeverConnected | Outcome::NotFired => TestCaseStatus::skipped(),
        };
        status.set_message(format!("the command {run}")).set_description(faults);
        let mut case = TestCase::new(name, status);
        case.set_time(run.lasted);
        if outcome.is_failure() {
            case.set_system_out(String::from_iter(
                run.output.iter().map(|it| format!("{}\n", it.1)),
            ));
        }
        self.suite.add_test_case(case);
        self.show(scenario, run);
        Ok(outcome)
    }

    /// Makes this the run of the report.
    pub fn show(&mut self, scenario: &Scenario, run: RunRecord) {
        (self.scenario, self.run) = (Some(scenario.clone()), run);
    }

    pub fn publish(&mut self) -> Result<(), Failure> {
        if let Some(Reproduced { failures, runs }) = self.reproduced {
            self.summary +=
                &format!(" The saved scenario reproduced that in {failures} of {runs} runs.");
        }
        let findings = find(&self.run);
        self.write_files(&findings)?;
        let (Files { scenario, report, junit, .. }, run) = (&self.files, &self.run);
        let saved = self.scenario.as_ref().filter(|_| self.verdict == Verdict::Failed);
        let faults = Vec::from_iter(saved.iter().flat_map(|it| &it.steps).map(|step| &step.text));
        if self.format == Format::Json {
            return output::json(&json!({
                "verdict": self.verdict, "summary": self.summary, "seed": self.seed,
                "runs": self.runs, "faults": faults, "reproduced": self.reproduced,
                "findings": findings, "scenario": saved.map(|_| scenario.to_string_lossy()),
                "report": report.to_string_lossy(), "junit": junit.to_string_lossy(),
            }));
        } else if self.format == Format::Name {
            return output::line(json!(self.verdict).as_str().unwrap_or_default());
        }
        self.print(format!("\n{}", self.summary))?;
        faults.iter().try_for_each(|text| self.print(format!("fault:   {text}")))?;
        for it in findings.iter().filter(|_| saved.is_some() || self.test.scenario.is_some()) {
            self.print(format!(
                "finding: at {:.1}s, {}",
                run.offset(it.micros).as_secs_f64(),
                it.text
            ))?;
        }
        if self.verdict != Verdict::Passed {
            let mut last = run.output.iter().skip(run.output.len().saturating_sub(SHOWN_LINES));
            last.try_for_each(|(_, line)| self.print(format!("output:  {line}")))?;
        }
        self.print(format!("report:  {}\njunit:   {}", report.display(), junit.display()))?;
        saved.map_or(Ok(()), |_| self.print(format!("repeat:  {}", self.repeat_command())))
    }

    fn write_files(&self, findings: &[Finding]) -> Result<(), Failure> {
        let Results { summary, run, files, .. } = self;
        let scenario = &self.scenario.as_ref().map(steps_to_toml).unwrap_or_default();
        let mut suite = self.suite.clone();
        let mut outcome = run.outcome();
        match self.verdict {
            Verdict::Passed => outcome = Outcome::Passed,
            Verdict::Failed => output_files::write(&files.scenario, scenario)?,
            Verdict::FailsWithoutFaults => {}
            Verdict::NotTested => {
                let mut status = TestCaseStatus::non_success(NonSuccessKind::Error);
                status.set_message(summary.as_str());
                suite.add_test_case(TestCase::new("the faults meet the command", status));
                outcome = Outcome::NotFired;
            }
        }
        let command = &self.command();
        let report = Report { command, outcome, summary, scenario, run, findings };
        output_files::write(&files.report, &report.html())?;
        write_junit(
            quick_junit::Report::new("kvctl chaos test").add_test_suite(suite),
            &files.junit,
        )
    }

    fn command(&self) -> String {
        Vec::from_iter(self.test.command.iter().map(|word| quote(&word.to_string_lossy())))
            .join(" ")
    }

    fn repeat_command(&self) -> String {
        let Test { cluster, client, timeout, .. } = self.test;
        let options = [
            (client != "app").then(|| format!(" --client {client}")),
            timeout.map(|it| format!(" --timeout {}ms", it.as_millis())),
            (!cluster.consensus.is_default())
                .then(|| format!(" --consensus {}", cluster.consensus)),
            (cluster.transport != Default::default())
                .then(|| format!(" --transport {}", cluster.transport)),
            cluster.tls.then(|| " --tls".to_owned()),
            cluster.engine.flag(),
            cluster
                .engine
                .binary
                .as_ref()
                .map(|it| format!(" --binary {}", quote(&it.to_string_lossy()))),
        ];
        let settings = cluster.settings.iter().map(|it| format!(" --set {}", quote(it)));
        let flags = cluster.engine.etcd_flag.iter().map(|it| format!(" --etcd-flag {}", quote(it)));
        let options: String = options.into_iter().flatten().chain(settings).chain(flags).collect();
        let file = quote(&self.files.scenario.to_string_lossy());
        format!("kvctl chaos test --scenario {file}{options} -- {}", self.command())
    }
}

fn quote(word: &str) -> String {
    // Only a NUL byte cannot be quoted, and no argument contains one.
    shlex::try_quote(word).unwrap_or_default().into_owned()
}
