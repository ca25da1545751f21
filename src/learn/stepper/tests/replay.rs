//! Runs of scripts in which an oracle sees each single move, also those inside a quiet step.

use std::collections::BTreeSet;
use std::fs;

use kvraft_core_api::FaultModel;
use kvraft_types::NodeId;

use super::decision::Decision;
use crate::stepper::command::{Line, Words};
use crate::stepper::execution::{Execution, Usage, join};
use crate::stepper::group::Group;
use crate::stepper::network::Envelope;
use crate::stepper::script::Script;
use crate::stepper::setup::Setup;
use crate::stepper::stepped_core::SteppedCore;

pub struct Move<'a, C: SteppedCore> {
    pub setup: Setup,
    /// Empty unless the move comes from a script.
    pub command: &'a [String],
    pub before: &'a Group<C>,
    pub after: &'a Group<C>,
    pub delivered: Option<&'a Envelope<C::Message>>,
}

impl<C: SteppedCore> Move<'_, C> {
    pub fn is_command(&self, name: &str) -> bool {
        self.command.first().is_some_and(|first| first == name)
    }

    pub fn has_restarted(&self, id: NodeId) -> bool {
        self.after.restarts(id) > self.before.restarts(id)
    }

    /// Returns the message that has arrived at a node, with its sender.
    pub fn received_by(&self, id: NodeId) -> Option<(NodeId, &C::Message)> {
        self.delivered.filter(|it| it.to == id).map(|it| (it.from, &it.message))
    }

    /// Returns a node's new messages with their receivers, including those that wait for its disk.
    pub fn sent_by(&self, id: NodeId) -> Vec<(NodeId, &C::Message)> {
        let posted = self.after.network.sent.iter().filter(|it| it.from == id);
        let held = self.after.held(id).skip(self.before.held(id).count());
        // The messages of an idle node are copies and lies, which the script has made.
        let is_active =
            self.before.core(id) != self.after.core(id) || self.received_by(id).is_some();
        posted.map(|it| (it.to, &it.message)).chain(held).filter(|_| is_active).collect()
    }

    pub fn has_served_read(&self, id: NodeId) -> bool {
        let served = format!("{id} serves read");
        self.after.trace().lines().any(|line| line.starts_with(&served))
    }

    pub fn sentences(&self, id: NodeId) -> Vec<String> {
        let own = self.after.reasons().iter().filter(|(node, _)| *node == id);
        own.map(|(_, reason)| C::sentence(reason).text).collect()
    }
}

pub trait Oracle<C: SteppedCore>: Default {
    /// Remembers what the nodes have received in a move.
    fn observe(&mut self, made: &Move<'_, C>);

    fn is_true(&self, made: &Move<'_, C>, id: NodeId, reason: &C::Reason) -> bool;

    /// Returns the decisions of a node that is up before and after the move.
    fn decisions(&self, made: &Move<'_, C>, id: NodeId) -> Vec<Decision>;
}

/// Applies an oracle to the moves of one cluster after another.
#[derive(Default)]
pub struct Examiner<O> {
    oracle: O,
    /// Words to replace in each sentence, which shows that the oracle can fail.
    pub rewording: Option<(&'static str, &'static str)>,
    /// Names of the decisions so far.
    pub decisions: BTreeSet<&'static str>,
}

impl<O> Examiner<O> {
    /// Returns the first reason that is false, or decision that no sentence explains.
    pub fn examine<C>(&mut self, made: &Move<'_, C>) -> Result<(), String>
    where
        C: SteppedCore<Reason: std::fmt::Debug>,
        O: Oracle<C>,
    {
        self.oracle.observe(made);
        let is_up = |id: &NodeId| made.before.core(*id).and(made.after.core(*id)).is_some();
        // The rules assume that no message is forged.
        for id in
            made.after.node_ids().into_iter().filter(|id| is_up(id) && !made.is_command("forge"))
        {
            for (_, reason) in made.after.reasons().iter().filter(|(node, _)| *node == id) {
                if !self.oracle.is_true(made, id, reason) {
                    return Err(format!("node {id} gives a false reason: {reason:?}"));
                }
            }
            let mut sentences = made.sentences(id);
            if let Some((old, new)) = self.rewording {
                sentences = sentences.iter().map(|it| it.replace(old, new)).collect();
            }
            for decision in self.oracle.decisions(made, id) {
                self.decisions.insert(decision.name);
                if !sentences.iter().any(|it| decision.is_explained_by(it)) {
                    return Err(format!("node {id} does not explain {decision:?}: {sentences:?}"));
                }
            }
        }
        Ok(())
    }

    /// Examines those clusters of a script that run the core `C`.
    pub fn examine_script<C>(&mut self, text: &str) -> Result<(), String>
    where
        C: SteppedCore<Reason: std::fmt::Debug>,
        O: Oracle<C>,
    {
        let mut current = None;
        for text in Script::parse(text).commands() {
            let line = Line::parse(text.trim_start_matches("expect-break"))?;
            if let Line::Cluster(cluster) = &line {
                self.oracle = O::default();
                let setup = cluster.full_setup();
                let is_wanted = cluster.is_simplex == (C::FAULT_MODEL == FaultModel::Byzantine);
                current =
                    is_wanted.then(|| (Group::<C>::new(cluster.size, setup, &cluster.logs), setup));
            }
            let Some((group, setup)) = &mut current else { continue };
            for words in line.commands() {
                self.examine_command(group, *setup, words)
                    .map_err(|why| format!("{text}: {why}"))?;
            }
        }
        Ok(())
    }

    /// Splits a command into its steps on a copy of the group, and then examines each.
    pub fn examine_command<C>(
        &mut self,
        group: &mut Group<C>,
        setup: Setup,
        words: &Words,
    ) -> Result<(), String>
    where
        C: SteppedCore<Reason: std::fmt::Debug>,
        O: Oracle<C>,
    {
        let usage = &mut Usage::default();
        for frame in Execution::new(&mut group.clone(), usage, &join(words)).step_by_step(words)? {
            let line = Line::parse(&frame.command)?;
            group.take_frame(String::new());
            group.take_trace();
            let before = group.clone();
            Execution::new(group, usage, "").run_quietly(line.commands())?;
            let mut known = before.network.in_flight.iter().chain(&group.network.sent);
            let delivered = known.find(|it| frame.delivered.contains(&it.number));
            let command = &line.commands()[0];
            self.examine(&Move { setup, command, before: &before, after: group, delivered })?;
        }
        Ok(())
    }
}

/// Returns the name and the text of each lesson, challenge and test script of the course.
pub fn course() -> Vec<(String, String)> {
    let directories = ["lessons", "challenges", "scripts"]
        .into_iter()
        .map(|kind| fs::read_dir(format!("{}/course/{kind}", env!("CARGO_MANIFEST_DIR"))).unwrap());
    let paths = directories.flatten().map(|file| file.unwrap().path());
    let without_output = |text: String| {
        let blocks = text.split("\n\n").flat_map(|block| block.split("\n---\n").next());
        Vec::from_iter(blocks).join("\n\n")
    };
    let script = |path| without_output(fs::read_to_string(path).unwrap());
    paths.map(|path| (path.display().to_string(), script(path))).collect()
}
