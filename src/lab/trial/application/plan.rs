//! Scenarios that are drawn from a seed, and aim at the calls of a run without faults.
//!
//! Independent draws would repeat some faults and miss others for many runs. So each pair of a kind
//! and a client is a card in a shuffled deck. Each run gets one of the cards that test a program's
//! logic. Up to two others join it once each has run alone, because they can hide its effect.

use std::collections::BTreeMap;
use std::time::Duration;

use super::record::RunRecord;
use kvraft_chaos::client::{CLIENT_KINDS, method};
use kvraft_config::{ClusterConfig, Timings};
use kvraft_control::call_record::{CallRecord, WATCH_EVENTS};
use kvraft_scenario::action::{StepAction, parse as parse_action};
use kvraft_scenario::spanned::SpannedText;
use kvraft_scenario::trigger::{Condition, Trigger};
use kvraft_scenario::{Scenario, Source, Step, read};
use kvraft_types::Random;

/// Faults of the store's leader.
const LEADER_KINDS: [&str; 3] = ["kill", "pause", "isolate"];

/// Kinds that retrying alone does not cope with.
const LOGIC_KINDS: [&str; 4] = ["lose-response", "hold-write", "compact-watch", "expire-leases"];

/// Longest lease that a cut or a held write outlasts.
const MAX_TTL_SECONDS: i64 = 10;

pub fn kinds() -> impl Iterator<Item = &'static str> {
    CLIENT_KINDS.into_iter().chain(LEADER_KINDS)
}

/// Calls of one client and method on similar keys.
struct Target {
    client: String,
    method: String,
    /// Option that selects the keys, or nothing.
    keys: String,
    is_write: bool,
    times: Vec<Duration>,
}

impl Target {
    fn suits(&self, (kind, client): &Card) -> bool {
        self.client == *client
            && match *kind {
                "lose-response" | "hold-write" => self.is_write,
                "lose-request" | "error" => method::parse(&self.method).is_ok(),
                "stall-watch" | "compact-watch" => self.method == WATCH_EVENTS,
                "expire-leases" => self.method == "LeaseKeepAlive",
                _ => true,
            }
    }
}

/// Kind of a fault, and its client.
type Card = (&'static str, String);

#[derive(Default)]
struct Deck {
    all: Vec<Card>,
    left: Vec<Card>,
    shuffles: u32,
}

impl Deck {
    fn draw(&mut self, random: &mut Random) -> Option<Card> {
        if self.left.is_empty() {
            self.left = self.all.clone();
            self.shuffles += 1;
        }
        let count = self.left.len() as u64;
        (count > 0).then(|| self.left.swap_remove(random.below(count) as usize))
    }
}

pub struct Planner {
    random: Random,
    targets: Vec<Target>,
    logic: Deck,
    others: Deck,
    /// Time that outlasts the program's leases.
    long: Duration,
    /// Time that outlasts an election.
    election: Duration,
}

impl Planner {
    /// Returns `None` if no fault of the `allowed` kinds can meet the program.
    pub fn new(
        baseline: &RunRecord,
        seed: u64,
        config: &ClusterConfig,
        allowed: &[String],
    ) -> Option<Planner> {
        let targets = targets(baseline);
        let mut logic = Deck::default();
        let mut others = Deck::default();
        for kind in kinds().filter(|kind| allowed.is_empty() || allowed.iter().any(|it| it == kind))
        {
            let deck = if LOGIC_KINDS.contains(&kind) { &mut logic } else { &mut others };
            let cards = baseline.clients.iter().map(|client| (kind, client.clone()));
            let cards = cards.filter(|card| targets.iter().any(|it| it.suits(card)));
            deck.all.extend(cards.filter(|_| kind != "isolate" || config.nodes > 1));
        }
        let ttls = baseline.calls.iter().map(|call| call.ttl).filter(|ttl| *ttl <= MAX_TTL_SECONDS);
        let long = Duration::from_secs(ttls.fold(1, i64::max) as u64 + 1);
        let Timings { election_timeout_max_millis: millis, slow, .. } = config.timings;
        let election = Duration::from_millis(millis + millis / 2) * slow.0;
        let has_cards = logic.all.len() + others.all.len() > 0;
        has_cards.then(|| Planner {
            random: Random::from_seed(seed),
            targets,
            logic,
            others,
            long,
            election,
        })
    }

    /// Stops selecting keys that `run` did not use, because the program makes them up each time.
    pub fn learn(&mut self, run: &RunRecord) {
        let seen: Vec<String> = targets(run).into_iter().map(|it| it.keys).collect();
        self.targets
            .iter_mut()
            .filter(|it| !seen.contains(&it.keys))
            .for_each(|it| it.keys.clear());
    }

    /// Returns the steps of the next run, for [`with_steps`].
    pub fn draw(&mut self) -> Vec<Step> {
        let mut cards = Vec::from_iter(self.logic.draw(&mut self.random));
        let others = if self.logic.shuffles > 1 { self.random.below(3) } else { 0 };
        for _ in 0..others.max(u64::from(cards.is_empty())) {
            cards.extend(self.others.draw(&mut self.random));
        }
        let mut steps: Vec<_> = cards.iter().map(|card| self.aim(card)).collect();
        if let Some(("expire-leases", client)) = cards.first()
            && self.logic.shuffles % 2 == 1
            && let Some(text) = self.stale_write(client)
        {
            // Both faults wait for the first lease, so they meet however slowly the program starts.
            steps[0].0 = Duration::ZERO;
            steps.push((Duration::ZERO, text, None));
        }
        steps.sort();
        let step = |(at, text, lasts): (Duration, String, _)| {
            let condition = if at.is_zero() { Condition::Next } else { Condition::At(at) };
            // `with_steps` reports a text that is invalid.
            let parsed = parse_action(SpannedText { text: &text, at: 0 }, &mut Default::default());
            let action = parsed.unwrap_or(StepAction::Nothing);
            Step {
                at: 0..0,
                line: 0,
                trigger: Trigger { condition, wait: Duration::ZERO },
                action,
                text,
                lasts,
                flap: None,
                expect: Vec::new(),
                then: Vec::new(),
            }
        };
        steps.into_iter().map(step).collect()
    }

    /// Holds the first usual write under the client's lease for longer than that lease. Only
    /// fencing stops that write, however promptly the client steps down.
    fn stale_write(&self, client: &str) -> Option<String> {
        let card = self.logic.all.iter().find(|it| it.0 == "hold-write" && it.1 == client)?;
        let writes = self.targets.iter().filter(|it| it.suits(card));
        let Target { method, keys, times, .. } = writes.max_by_key(|it| it.times.len())?;
        let uses_lease = |it: &&Target| it.client == client && it.method.starts_with("Lease");
        let leased = self.targets.iter().filter(uses_lease).flat_map(|it| &it.times).min()?;
        let skip = times.iter().position(|time| time > leased)?;
        let calls = format!("--method {method}{keys} --skip {skip}");
        Some(format!("client hold-write {client} {calls} --late {:?}", self.long))
    }

    /// Returns the start, the text and the duration of a fault.
    fn aim(&mut self, card @ (kind, client): &Card) -> (Duration, String, Option<Duration>) {
        let mut below = |count: usize| self.random.below(count as u64) as usize;
        let suitable: Vec<_> = self.targets.iter().filter(|it| it.suits(card)).collect();
        let Target { method, keys, times, .. } = suitable[below(suitable.len())];
        // An early call leaves time for the consequences, and also occurs in a shorter run.
        let skip = below(times.len().div_ceil(2));
        let lasts = [Duration::from_millis(500), self.long][below(2)];
        let mut one_of = |words: &[&'static str]| words[below(words.len())];
        let fault = format!("client {kind} {client}");
        let start = Duration::ZERO;
        let calls = format!("--method {method}{keys} --skip {skip}");
        // The margin lets a fault begin before the call, although no two runs take the same time.
        let before = Duration::from_millis(times[skip].as_millis() as u64 * 3 / 4);
        let timed = |text: String| (before, text, Some(lasts));
        match *kind {
            "lose-request" | "lose-response" => {
                (start, format!("{fault} {calls}{}", one_of(&["", " --reset"])), None)
            }
            "hold-write" => (start, format!("{fault} {calls} --late {lasts:?}"), None),
            "error" => {
                let error = one_of(&["no-leader", "leader-changed", "timeout"]);
                (start, format!("{fault} {error} {calls}"), None)
            }
            // These must end, because the program may write nothing more until it has its event.
            "stall-watch" | "compact-watch" => {
                (start, format!("{fault} --skip {skip}"), Some(times[skip] + self.long))
            }
            "expire-leases" => (before / 2, fault, None),
            "cut" => timed(fault + one_of(&["", "", " --direction responses"])),
            "delay" => timed(fault + one_of(&[" 50ms", " 300ms"])),
            "rate" => timed(fault + " 2KiB"),
            "reset" | "refuse" => timed(fault),
            _ => (before, format!("{kind} leader"), Some(lasts.max(self.election))),
        }
    }
}

/// Returns `scenario` with other steps, as its file would be read. Fails if they are invalid.
pub fn with_steps(scenario: &Scenario, steps: Vec<Step>) -> Result<Scenario, String> {
    parse(&kvraft_scenario::write::steps_to_toml(&Scenario { steps, ..scenario.clone() }))
}

/// Returns a scenario without steps that lasts as long as any can.
pub fn empty_scenario(nodes: u32) -> Result<Scenario, String> {
    let teaches = "The program under test failed with these faults.";
    parse(&format!("name = 'chaos-test'\nteaches = '{teaches}'\nnodes = {nodes}\nlasts = '1h'"))
}

fn parse(text: &str) -> Result<Scenario, String> {
    let source = Source { name: "scenario.toml", text };
    read(source).map_err(|errors| errors.iter().map(|it| source.show(it)).collect())
}

fn targets(run: &RunRecord) -> Vec<Target> {
    let mut groups: BTreeMap<_, Vec<Duration>> = BTreeMap::new();
    for call in &run.calls {
        let group = (call.client.clone(), call.method.clone(), key_option(call), call.is_applied);
        groups.entry(group).or_default().push(run.offset(call.began_micros));
    }
    // The relay does not read the native protocol, so any moment is as good as another.
    for client in run.clients.iter().filter(|it| run.calls.iter().all(|call| call.client != **it)) {
        let times = (0..10).map(|tenth| run.lasted * tenth / 10).collect();
        groups.insert((client.clone(), String::new(), String::new(), false), times);
    }
    let target = |((client, method, keys, is_write), times)| Target {
        client,
        method,
        keys,
        is_write,
        times,
    };
    groups.into_iter().map(target).collect()
}

/// Selects the part of a key that the next run probably shares. Numbers and ids tend to differ.
fn key_option(call: &CallRecord) -> String {
    let key = call.keys.first().map_or("", String::as_str);
    match key.find(|c: char| !c.is_ascii_alphabetic() && !"/_.:-".contains(c)) {
        _ if key.is_empty() || key.starts_with('-') => String::new(),
        None => format!(" --key {key}"),
        Some(end) => {
            key[..end].rfind('/').map_or(String::new(), |it| format!(" --prefix {}", &key[..=it]))
        }
    }
}
