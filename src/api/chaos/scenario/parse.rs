//! Parser that turns the text of a file into a scenario.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use toml::de::DeTable;

use super::action::{self, StepAction};
use super::command_line::SelectorParser;
use super::diagnostic::{Diagnostic, Source};
use super::model::{Expected, Scenario, Step, Workload};
use super::program::CallCondition;
use super::table_reader::{TableReader, TomlString, WithSpan};
use super::trigger::{self, Condition, Trigger};
use super::workload_kind::WorkloadKind;
use super::{expectation, lint};
use crate::NodeSelector;
use crate::client::check_client_name;
use kvraft_config::{Region, Regions, RoundTrips};

/// Maximum timeout of a client. With a longer one, the client would observe too little.
const MAX_TIMEOUT: Duration = Duration::from_secs(60);
/// Default timeout in regions. A distant read can take four round trips, and the least patient
/// client waits for a quarter of the timeout.
const TIMEOUT_ROUND_TRIPS: u32 = 20;
/// Maximum pause of a client. With a longer one, the client would do too little.
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// Maximum duration of a scenario.
pub const MAX_DURATION: Duration = Duration::from_secs(3_600);

/// Parses a scenario. Returns all errors in the order of the file.
pub fn read(source: Source<'_>) -> Result<Scenario, Vec<Diagnostic>> {
    let (table, errors) = DeTable::parse_recoverable(source.text);
    let mut diagnostics: Vec<Diagnostic> = errors.iter().map(syntax_error).collect();
    if diagnostics.is_empty() {
        let scenario = parse_scenario(source, table.get_ref(), &mut diagnostics);
        lint::check(&scenario, &mut diagnostics);
        if diagnostics.is_empty() {
            return Ok(scenario);
        }
    }
    diagnostics.sort_by_key(|diagnostic| (diagnostic.at.start, diagnostic.at.end));
    diagnostics.dedup();
    Err(diagnostics)
}

fn syntax_error(error: &toml::de::Error) -> Diagnostic {
    let at = error.span().unwrap_or(0..0);
    Diagnostic::new(at, format!("invalid TOML: {}", error.message().trim_end()))
}

fn parse_scenario<'t>(
    source: Source<'t>,
    table: &DeTable<'t>,
    diagnostics: &mut Vec<Diagnostic>,
) -> Scenario {
    let mut nested = Vec::new();
    let mut reader = SelectorParser::default();
    let mut fields = TableReader::new(source.text, "scenario", table, 0..0, diagnostics);
    let name = fields.text("name").map(|text| text.text);
    let teaches = fields.text("teaches").map(|text| text.text);
    let lasts = fields.time("lasts");
    for (is_missing, key, example) in [
        (name.is_none(), "name", "name = \"half-dead-leader\""),
        (teaches.is_none(), "teaches", "teaches = \"What happens, and why.\""),
        (lasts.is_none(), "lasts", "lasts = \"20s\""),
    ] {
        if is_missing && !table.contains_key(key) {
            fields.missing(key, example);
        }
    }
    if let Some((long, at)) = lasts.clone().filter(|(lasts, _)| *lasts > MAX_DURATION) {
        fields.report(Diagnostic::new(at, format!("{long:?} is longer than an hour")));
    }
    let regions = fields.parsed("regions", "regions, as in \"eu=2,us=1\"", str::parse::<Regions>);
    let round_trips = round_trips(&mut fields, regions.as_ref().map(|(regions, _)| regions));
    let (nodes, nodes_at) = match (fields.number("nodes", 1..=31), &regions) {
        (given, None) => given.unwrap_or((5, 0..0)),
        (given, Some((regions, at))) => {
            let nodes = u64::from(regions.nodes());
            if let Some((_, at)) = given.filter(|(given, _)| *given != nodes) {
                let error = Diagnostic::new(at, format!("the regions have {nodes} nodes"));
                fields.report(error.help("leave out `nodes`"));
            }
            (nodes, at.clone())
        }
    };
    let regions = regions.map(|(regions, _)| regions);
    reader.regions = regions.iter().flat_map(Regions::names).collect();
    let windows = fields.parsed("alert_windows", "\"short\" or \"usual\"", |text| match text {
        "short" | "usual" => Ok(text == "short"),
        _ => Err("write \"short\" or \"usual\"".to_owned()),
    });
    let seed = fields.number("seed", 0..=u64::MAX).map_or(0, |(seed, _)| seed);
    let lease = fields.boolean("lease").unwrap_or(false);
    let mut defaults = Workload::default();
    let distance = regions.as_ref().map(|regions| round_trips.longest(regions));
    defaults.timeout = defaults.timeout.max(distance.unwrap_or_default() * TIMEOUT_ROUND_TRIPS);
    let workload = fields.table("workload").map(|(table, at)| {
        workload(TableReader::new(source.text, "workload", table, at, &mut nested), &defaults)
    });
    let texts = fields.texts("expect");
    let expect = expected(source, texts, &mut nested);
    let tables = fields.tables("step");
    // Without this list, a misspelt role in a partition would pass for a client.
    let clients = clients(&mut fields, &reader);
    reader.follower_is_client = clients.contains_key(&NodeSelector::Follower.to_string());
    let steps = tables.into_iter().map(|table| step(source, table, &mut reader, &mut nested));
    let steps = steps.collect();
    for (name, at) in reader.clients.iter().filter(|(name, _)| !clients.contains_key(name)) {
        let error = Diagnostic::new(at.clone(), format!("`{name}` is not a node or a client"));
        fields.report(error.help(format!("list a client at the top: clients = [\"{name}\"]")));
    }
    let etcd_flags = etcd_flags(&mut fields);
    let workloads = workloads(&mut fields);
    let test = fields.text("test").map(|text| text.text);
    let starts_first = fields.text("starts_first").map(|text| text.text);
    fields.finish();
    diagnostics.append(&mut nested);
    Scenario {
        file: source.name.to_owned(),
        name: name.unwrap_or_default(),
        teaches: teaches.unwrap_or_default().trim().to_owned(),
        nodes,
        nodes_at,
        regions,
        round_trips,
        clients,
        has_short_alert_windows: windows.is_some_and(|(is_short, _)| is_short),
        seed,
        lasts: lasts.map_or(MAX_DURATION, |(lasts, _)| lasts),
        lease,
        workload: workload.unwrap_or(defaults),
        steps,
        expect,
        mentions: reader.mentions,
        etcd_flags,
        workloads,
        test,
        starts_first,
        skipped: Vec::new(),
    }
}

fn round_trips(fields: &mut TableReader<'_, '_>, regions: Option<&Regions>) -> RoundTrips {
    let parse = |text: &str| {
        let round_trips: RoundTrips = text.parse()?;
        round_trips.check(regions).map(|()| round_trips)
    };
    let parsed = fields.parsed("round_trips", "times, as in \"eu-us=70ms\"", parse);
    parsed.map(|(round_trips, _)| round_trips).unwrap_or_default()
}

/// Reads entries such as `app` and `shop in eu`.
fn clients(
    fields: &mut TableReader<'_, '_>,
    reader: &SelectorParser,
) -> BTreeMap<String, Option<Region>> {
    let mut clients = BTreeMap::new();
    for entry in fields.texts("clients") {
        let client = match entry.word().split()[..] {
            [name, word, region] if word.text == "in" => name
                .parse(check_client_name)
                .and_then(|name| Ok((name, Some(reader.region(region)?)))),
            _ => Ok((entry.text.clone(), None)),
        };
        match client {
            Ok((name, region)) => _ = clients.insert(name, region),
            Err(error) => fields.report(entry.locate_error(error)),
        }
    }
    clients
}

fn workloads(fields: &mut TableReader<'_, '_>) -> Vec<WorkloadKind> {
    let mut kinds = Vec::new();
    for name in fields.texts("workloads") {
        match name.text.parse() {
            Ok(kind) => kinds.push(kind),
            Err(_) => {
                let what = format!("`{}` is not a workload", name.text);
                let known = WorkloadKind::ALL.iter().map(|kind| kind.name());
                fields.report(Diagnostic::new(name.span(), what).near(&name.text, known));
            }
        }
    }
    kinds
}

fn etcd_flags(fields: &mut TableReader<'_, '_>) -> Vec<String> {
    let flags = fields.texts("etcd_flags");
    for flag in &flags {
        let name = flag.text.strip_prefix("--").and_then(|rest| rest.split('=').next());
        if name.is_none_or(|name| name.is_empty() || name.contains(char::is_whitespace)) {
            let error = Diagnostic::new(flag.span(), format!("`{}` is not a flag", flag.text));
            fields.report(error.help("write each flag as in \"--snapshot-count=100\""));
        }
    }
    flags.into_iter().map(|flag| flag.text).collect()
}

impl Default for Workload {
    fn default() -> Workload {
        Workload {
            clients: 4,
            keys: 5,
            reads: 0.5,
            pause: Duration::from_millis(25),
            timeout: Duration::from_millis(500),
        }
    }
}

/// Reads a duration of at most `most`.
fn bounded_duration(
    fields: &mut TableReader<'_, '_>,
    key: &'static str,
    most: Duration,
) -> Option<Duration> {
    let (time, at) = fields.time(key)?;
    if time > most {
        fields.report(Diagnostic::new(at, format!("{time:?} is too long: at most {most:?}")));
    }
    Some(time)
}

fn workload(mut fields: TableReader<'_, '_>, defaults: &Workload) -> Workload {
    let workload = Workload {
        clients: fields.number("clients", 1..=64).map_or(defaults.clients, |(n, _)| n),
        keys: fields.number("keys", 1..=10_000).map_or(defaults.keys, |(n, _)| n),
        reads: fields.share("reads").map_or(defaults.reads, |(share, _)| share),
        pause: bounded_duration(&mut fields, "pause", MAX_PAUSE).unwrap_or(defaults.pause),
        timeout: bounded_duration(&mut fields, "timeout", MAX_TIMEOUT).unwrap_or(defaults.timeout),
    };
    fields.finish();
    workload
}

fn step<'t>(
    source: Source<'t>,
    (table, at): WithSpan<&DeTable<'t>>,
    reader: &mut SelectorParser,
    diagnostics: &mut Vec<Diagnostic>,
) -> Step {
    let mut nested = Vec::new();
    let mut fields = TableReader::new(source.text, "step", table, at.clone(), diagnostics);
    let name = fields.text("name").map(|name| name.text);
    let (trigger, calls) = parse_trigger(&mut fields);
    let text = fields.text("do");
    let step_action = text.as_ref().map(|text| {
        action::parse(text.word(), reader).unwrap_or_else(|diagnostic| {
            nested.push(text.locate_error(diagnostic));
            StepAction::Nothing
        })
    });
    let lasts = fields.time("for");
    let flap = fields.parsed("flap", "two durations, as in \"2s/500ms\"", str::parse);
    let is_live_only = fields.boolean("live_only").unwrap_or(false);
    let texts = fields.texts("expect");
    let expect = expected(source, texts, &mut nested);
    let texts = fields.texts("then");
    let then = expected(source, texts, &mut nested);
    let step_action = step_action.unwrap_or(StepAction::Nothing);
    if nested.is_empty() {
        check_fault_only_keys(
            &mut fields,
            &step_action,
            [&lasts.clone().map(|it| it.1), &flap.clone().map(|it| it.1)],
        );
    }
    fields.finish();
    diagnostics.append(&mut nested);
    Step {
        line: source.place(at.start).line,
        name,
        patience: None,
        is_awaited: matches!(&step_action, StepAction::Admin(request) if request.is_awaited()),
        at: text.as_ref().map_or(at, TomlString::span),
        trigger,
        calls,
        action: step_action,
        text: text.map_or_else(String::new, |text| text.text),
        lasts: lasts.map(|(lasts, _)| lasts),
        flap: flap.map(|(flap, _)| flap),
        is_live_only,
        expect,
        then,
    }
}

/// Reports a duration on a step that is not a fault.
fn check_fault_only_keys(
    fields: &mut TableReader<'_, '_>,
    step_action: &StepAction,
    keys: [&Option<Range<usize>>; 2],
) {
    if step_action.is_fault() {
        return;
    }
    for (key, at) in ["for", "flap"].iter().zip(keys) {
        if let Some(at) = at {
            let what = format!("only a fault can have `{key}`, and this step is not a fault");
            let help = "leave it out; `wait` in the next step makes that one begin later";
            fields.report(Diagnostic::new(at.clone(), what).help(help));
        }
    }
}

fn parse_trigger(fields: &mut TableReader<'_, '_>) -> (Trigger, Option<CallCondition>) {
    let at = fields.any_time("at");
    let when = fields.text("when");
    let wait = fields.any_time("wait");
    if let (Some((_, span)), Some(_)) = (&at, &when) {
        let diagnostic = Diagnostic::new(span.clone(), "a step has `at` or `when`, not both");
        fields.report(diagnostic.help("`wait` is added to either"));
    }
    let parse_when = |word| match CallCondition::parse(word) {
        Some(calls) => Ok((Condition::Next, Some(calls?))),
        None => Ok((trigger::parse(word)?, None)),
    };
    let (condition, calls) = match (at, &when) {
        (Some((at, _)), _) => (Condition::At(at), None),
        (None, Some(text)) => parse_when(text.word()).unwrap_or_else(|diagnostic| {
            fields.report(text.locate_error(diagnostic));
            (Condition::Next, None)
        }),
        (None, None) => (Condition::Next, None),
    };
    (Trigger { condition, wait: wait.map_or(Duration::ZERO, |(wait, _)| wait) }, calls)
}

fn expected(
    source: Source<'_>,
    texts: Vec<TomlString>,
    diagnostics: &mut Vec<Diagnostic>,
) -> Vec<Expected> {
    let read = |text: TomlString| match expectation::parse(text.word()) {
        Ok(what) => {
            let at = text.span();
            let line = source.place(text.span().start).line;
            Some(Expected { at, line, text: text.text, what })
        }
        Err(diagnostic) => {
            diagnostics.push(text.locate_error(diagnostic));
            None
        }
    };
    texts.into_iter().filter_map(read).collect()
}
