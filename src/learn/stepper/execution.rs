//! The execution of one line of a script, split into steps.

use std::collections::BTreeSet;
use std::mem;

use bytes::Bytes;
use kvraft_core_api::FaultModel;
use kvraft_types::NodeId;

use crate::stepper::command::{Command, NodeAction, Tampering, Words};
use crate::stepper::frame::{Frame, Sentence, node_list};
use crate::stepper::group::{Group, TICK_MILLIS};
use crate::stepper::limits;
use crate::stepper::network::{Envelope, Selection};
use crate::stepper::shorthand::expand;
use crate::stepper::stepped_core::SteppedCore;

/// Longest time that `next` waits for a timer.
const NEXT_TICKS: u64 = 100;

/// Number of sentences in the summary of a quiet step.
const SUMMARY_SENTENCES: usize = 8;

/// Counts that the limits of a script apply to.
#[derive(Clone, Default)]
pub struct Usage {
    steps: usize,
    moves: usize,
}

pub struct Execution<'a, C: SteppedCore> {
    group: &'a mut Group<C>,
    usage: &'a mut Usage,
    /// Line that repeats this one, whichever nodes lead by then.
    line: String,
    frames: Vec<Frame>,
    is_quiet: bool,
    old_violations: usize,
}

impl<'a, C: SteppedCore> Execution<'a, C> {
    pub fn new(group: &'a mut Group<C>, usage: &'a mut Usage, line: &str) -> Self {
        let line = line.to_owned();
        let old_violations = group.checks.violations.len();
        Execution { group, usage, line, frames: Vec::new(), is_quiet: false, old_violations }
    }

    /// Returns a frame for each step of the command.
    pub fn step_by_step(mut self, words: &Words) -> Result<Vec<Frame>, String> {
        let [expanded] = &expand(words, &self.group.situation())?[..] else {
            return Ok(vec![self.at_once(std::slice::from_ref(words))?]);
        };
        if expanded != words {
            self.line = join(expanded);
        }
        self.execute(&Command::parse(expanded)?)?;
        Ok(self.frames)
    }

    /// Runs the commands without ending a step. Returns them in the words of a script.
    pub fn run_quietly(&mut self, commands: &[Words]) -> Result<Vec<Words>, String> {
        self.is_quiet = true;
        let mut expanded = Vec::new();
        for words in commands {
            for words in expand(words, &self.group.situation())? {
                self.execute(&Command::parse(&words)?)?;
                expanded.push(words);
            }
        }
        Ok(expanded)
    }

    /// Returns one frame for all commands.
    pub fn at_once(mut self, commands: &[Words]) -> Result<Frame, String> {
        let expanded = self.run_quietly(commands)?;
        if expanded != commands {
            self.line = format!("quietly {}", Vec::from_iter(expanded.iter().map(join)).join("; "));
        }
        let mut frame = self.take_frame(self.line.clone())?;
        let highest = frame.sentences.iter().map(|it| it.weight).max();
        frame.sentences.retain(|it| Some(it.weight) == highest);
        let omitted = frame.sentences.len().saturating_sub(SUMMARY_SENTENCES);
        if omitted > 1 {
            let notice = Sentence::detail(None, format!("{omitted} earlier events are not shown."));
            frame.sentences.splice(..omitted, [notice]);
        }
        Ok(frame)
    }

    fn take_frame(&mut self, command: String) -> Result<Frame, String> {
        self.usage.steps += 1;
        if self.usage.steps > limits::STEPS {
            let limit = limits::STEPS;
            return Err(format!("a run has at most {limit} steps; `quietly` makes one of several"));
        }
        let mut frame = self.group.take_frame(command);
        if frame.sentences.is_empty() {
            frame.sentences.push(Sentence::detail(None, "Nothing changes."));
        }
        Ok(frame)
    }

    /// Ends a step, which `command` would repeat.
    fn end_step(&mut self, command: String) -> Result<(), String> {
        self.count_move()?;
        if !self.is_quiet {
            let frame = self.take_frame(command)?;
            self.frames.push(frame);
        }
        Ok(())
    }

    fn count_move(&mut self) -> Result<(), String> {
        use limits::{ENTRIES, MESSAGES, MOVES};
        self.usage.moves += 1;
        let group = &self.group;
        let mut cores = group.node_ids().into_iter().filter_map(|id| group.core(id));
        if self.usage.moves > MOVES {
            Err(format!("a run has at most {MOVES} deliveries and ticks; let less time pass"))
        } else if group.network.in_flight.len() + group.network.held.len() > MESSAGES {
            Err(format!("at most {MESSAGES} messages can be in flight; deliver or drop some"))
        } else if cores.any(|core| core.checkpoint().last_index.0 > ENTRIES) {
            Err(format!("a log has at most {ENTRIES} entries"))
        } else {
            Ok(())
        }
    }

    /// True if this line has broken a property. It then delivers no more, to show that moment.
    fn is_broken(&self) -> bool {
        let new = &self.group.checks.violations[self.old_violations..];
        new.iter().any(|violation| !violation.property.is_consequence())
    }

    fn say(&mut self, text: impl Into<String>) {
        self.group.say(Sentence::notable(None, text));
    }

    fn check_nodes(&self, command: &Command) -> Result<(), String> {
        let known = self.group.node_ids();
        let named = match command {
            Command::Join(_) | Command::Node(_, NodeAction::Snapshot | NodeAction::Retry(_))
                if C::FAULT_MODEL != FaultModel::Crash =>
            {
                return Err(format!(
                    "scripts for {} have no snapshots, retries or new nodes",
                    C::NAME
                ));
            }
            Command::Join(id) if known.contains(id) => {
                return Err(format!("node {id} exists already; choose another number"));
            }
            Command::Node(id, _) | Command::Forge(_, id, _) => vec![*id],
            Command::Cut(from, to) => vec![*from, *to],
            // Messages also go to a member that has not joined yet.
            Command::Deliver(it) | Command::Tamper(it, _)
                if self.group.network.find(*it).is_empty() =>
            {
                it.link.into_iter().flat_map(|(from, to)| [from, to]).collect()
            }
            Command::Partition(sides) => sides.iter().flatten().copied().collect(),
            _ => Vec::new(),
        };
        match named.into_iter().find(|id| !known.contains(id)) {
            Some(id) => Err(format!("there is no node {id}; the cluster has {}", node_list(known))),
            None => Ok(()),
        }
    }

    fn execute(&mut self, command: &Command) -> Result<(), String> {
        self.check_nodes(command)?;
        let network = &mut self.group.network;
        match command {
            Command::Deliver(it) | Command::Tamper(it, _) if network.find(*it).is_empty() => {
                self.group.say(Sentence::detail(None, "No such message is in flight."));
            }
            Command::Deliver(selection) => return self.deliver(*selection),
            Command::Elapse { ticks, delivers } => return self.elapse(*ticks, *delivers),
            Command::Next => return self.next(),
            Command::Status => {
                self.group.trace_status();
                return self.count_move();
            }
            Command::Messages => {
                self.usage.moves += network.in_flight.len();
                self.group.trace_messages();
                return self.count_move();
            }
            Command::Node(id, action) => self.act(*id, action)?,
            Command::Tamper(selection, tampering) => self.tamper(*selection, tampering)?,
            Command::Join(id) => {
                self.group.join(*id);
                self.say(format!("Node {id} starts with an empty disk, and waits for a leader."));
            }
            Command::Forge(from, to, words) => {
                let envelope = network.register(*from, *to, C::forge(words)?);
                let text = C::label(&envelope.message);
                self.say(format!("A forged message arrives in the name of node {from}: “{text}”."));
                self.group.receive(envelope);
            }
            Command::Release => {
                network.in_flight.append(&mut network.held);
                self.say("The delayed messages are in flight again.");
            }
            Command::Partition(sides) => self.partition(sides),
            Command::Cut(from, to) => {
                network.cuts.insert((*from, *to));
                self.say(format!("New messages from node {from} to node {to} are lost."));
            }
            Command::Heal => {
                network.heal();
                let down = self.group.situation().down;
                if down.is_empty() || self.is_quiet {
                    self.say("All links work again.");
                } else {
                    self.say(format!(
                        "All links work again. Only `restart` starts {}.",
                        node_list(down)
                    ));
                }
            }
        }
        self.end_step(self.line.clone())
    }

    fn partition(&mut self, named: &[BTreeSet<NodeId>]) {
        let is_unnamed = |id: &NodeId| named.iter().all(|side| !side.contains(id));
        let rest = BTreeSet::from_iter(self.group.node_ids().into_iter().filter(is_unnamed));
        let sides = named.iter().chain([&rest]).filter(|side| !side.is_empty());
        let sides = Vec::from_iter(sides.map(|side| node_list(side.iter().copied())));
        let mut text = match &sides[..] {
            [_] => "The partition separates nothing: all nodes are on one side.".to_owned(),
            [one, other] => format!("The network separates {one} from {other}."),
            _ => format!("The network splits into {} sides: {}.", sides.len(), sides.join("; ")),
        };
        let network = &mut self.group.network;
        network.partition = named.to_vec();
        if network.in_flight.iter().any(|it| network.is_cut(it.from, it.to)) {
            text += " Messages that are in flight already can still arrive.";
        }
        self.say(text);
    }

    fn act(&mut self, id: NodeId, action: &NodeAction) -> Result<(), String> {
        let group = &mut *self.group;
        let about_disk =
            |text: &str| Sentence::notable(C::RESTART_CHAPTER, format!("Node {id} {text}."));
        match action {
            NodeAction::Propose(writes) => {
                for write in writes {
                    self.group.propose(id, write);
                    self.count_move()?;
                }
            }
            NodeAction::Retry(client) => group.retry(id, client.as_deref())?,
            NodeAction::Read => group.read(id),
            NodeAction::Timeout => group.time_out(id),
            NodeAction::Campaign => group.campaign(id),
            NodeAction::Hint => group.hint(id),
            NodeAction::Snapshot => group.snapshot(id),
            NodeAction::Change(changes) => group.change(id, changes.clone()),
            NodeAction::Transfer(to) => group.transfer(id, *to),
            NodeAction::Crash | NodeAction::Persist if group.core(id).is_none() => {
                group.say(Sentence::detail(None, format!("Node {id} is down already.")));
            }
            NodeAction::Crash => {
                group
                    .say(about_disk(&format!("crashes. Its disk keeps {}", group.saved_state(id))));
                group.crash(id);
            }
            NodeAction::Restart => {
                group.say(about_disk(&format!("restarts with {}", group.saved_state(id))));
                group.restart(id);
            }
            NodeAction::Persist => {
                group.say(about_disk("has everything on disk, so its messages need not wait"));
                group.persist(id);
            }
        }
        Ok(())
    }

    fn tamper(&mut self, selection: Selection, tampering: &Tampering) -> Result<(), String> {
        let network = &mut self.group.network;
        let what = match network.find(selection)[..] {
            [only] => {
                let Envelope { from, to, message, .. } = &network.in_flight[only];
                format!("“{}” from node {from} to node {to}", C::label(message))
            }
            ref several => format!("{} messages", several.len()),
        };
        let verb = match tampering {
            Tampering::Lie(write) => return self.lie(selection, write),
            Tampering::Drop => {
                network.take(selection);
                "loses"
            }
            Tampering::Duplicate => {
                self.usage.moves += network.find(selection).len();
                network.duplicate(selection);
                "duplicates"
            }
            Tampering::Hold => {
                let taken = network.take(selection);
                network.held.extend(taken);
                "delays"
            }
            Tampering::Reverse => {
                let taken = network.take(selection);
                network.in_flight.extend(taken.into_iter().rev());
                "reorders"
            }
        };
        self.group.say(Sentence::detail(None, format!("The network {verb} {what}.")));
        Ok(())
    }

    fn lie(&mut self, selection: Selection, write: &str) -> Result<(), String> {
        let genuine = self.group.genuine_command(write);
        let truth =
            if genuine.is_some() { "which a client has sent" } else { "which no client has sent" };
        let command = genuine.unwrap_or_else(|| Bytes::from(write.to_owned()));
        let network = &mut self.group.network;
        let mut link = None;
        for position in network.find(selection) {
            let Envelope { from, to, ref message, .. } = network.in_flight[position];
            if let Some(altered) = C::with_write(message, &command) {
                network.in_flight[position] = network.register(from, to, altered);
                link = Some((from, to));
            }
        }
        let (from, to) = link.ok_or("these messages carry no write; `propose` one first")?;
        self.say(format!(
            "Node {from} lies: it replaces the write for node {to} with {write}, {truth}."
        ));
        Ok(())
    }

    fn deliver(&mut self, selection: Selection) -> Result<(), String> {
        while !self.is_broken()
            && let Some(&position) = self.group.network.find(selection).first()
        {
            self.deliver_at(position)?;
            if selection.nth.is_some() {
                break;
            }
        }
        Ok(())
    }

    fn deliver_at(&mut self, position: usize) -> Result<(), String> {
        let Envelope { from, to, .. } = self.group.network.in_flight[position];
        let on_link = self.group.network.find(Selection { link: Some((from, to)), nth: None });
        let nth = on_link.partition_point(|other| *other <= position);
        self.group.deliver_at(position);
        self.end_step(match on_link.len() {
            1 => format!("deliver {from} {to}"),
            _ => format!("deliver {from} {to} nth={nth}"),
        })
    }

    /// Lets time pass. Ticks in which nothing happens belong to the step of the next event.
    fn elapse(&mut self, ticks: u64, delivers: bool) -> Result<(), String> {
        let mut waited = 0;
        for tick in 1..=ticks {
            if self.is_broken() {
                break;
            }
            self.count_move()?;
            waited += 1;
            let has_expired = self.group.tick();
            let has_messages = delivers && !self.group.network.in_flight.is_empty();
            if has_expired || has_messages || tick == ticks {
                self.end_wait(mem::take(&mut waited), has_expired)?;
            }
            if has_messages {
                self.deliver(Selection::default())?;
            }
        }
        Ok(())
    }

    fn end_wait(&mut self, ticks: u64, has_expired: bool) -> Result<(), String> {
        let millis = ticks * TICK_MILLIS;
        if !has_expired && !self.is_quiet {
            self.say(format!("{millis} ms pass, and no timer expires."));
        } else if !self.group.has_said_anything() && !self.is_quiet {
            self.say(format!("{millis} ms pass, and no node has anything to send."));
        }
        self.end_step(format!("elapse {millis}"))
    }

    fn next(&mut self) -> Result<(), String> {
        if let Some(id) = self.group.node_ids().into_iter().find(|id| self.group.is_writing(*id)) {
            self.act(id, &NodeAction::Persist)?;
            return self.end_step(format!("persist {id}"));
        }
        if !self.group.network.in_flight.is_empty() {
            return self.deliver_at(0);
        }
        let ticks = (1..=NEXT_TICKS).find(|_| self.group.tick());
        self.usage.moves += ticks.unwrap_or(NEXT_TICKS) as usize;
        self.end_wait(ticks.unwrap_or(NEXT_TICKS), ticks.is_some())
    }
}

/// Returns the words as a line, with quotes only around those that need them.
pub fn join(words: &Words) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "=+-_.,|".contains(c);
    let quoted = words.iter().map(|word| match word.chars().all(is_plain) && !word.is_empty() {
        true => word.clone(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    });
    Vec::from_iter(quoted).join(" ")
}
