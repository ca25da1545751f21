//! The simulated cluster without faults: for individual scenarios, and for the end of every run.

use std::collections::BTreeSet;
use std::time::Duration;

use kvraft::replica::{AdminResult, Event, Replica, Request, Response};
use kvraft::types::{NodeId, Random, RequestId};

use crate::clients::TIMEOUT;
use crate::world::World;

impl World {
    /// Starts and connects all nodes, and waits until they have applied the same entries, new ones
    /// included.
    pub fn peace(&mut self, random: &mut Random) -> Result<(), String> {
        self.cut = None;
        for id in self.ids() {
            self.resume(id)?;
            if self.is_down(id) {
                self.start(id, random)?;
            }
        }
        let before = self.clients.acknowledged();
        self.calm(random, 1_000, |world| {
            world.clients.acknowledged() > before + 3
                && world.all_equal()
                && world.nothing_is_ordered()
        })
    }

    /// Lets clients write without faults until `done`, for at most `steps` times 5 ms.
    pub fn calm(
        &mut self,
        random: &mut Random,
        steps: u32,
        done: impl Fn(&World) -> bool,
    ) -> Result<(), String> {
        let before = self.clients.acknowledged();
        for _ in 0..steps {
            self.five_calm_millis(random)?;
            if done(self) {
                return Ok(());
            }
            // Clients then stop, so that all replicas can catch up.
            if self.clients.acknowledged() <= before + 3 {
                let id = self.somebody(random);
                self.client_step(id, random)?;
            }
        }
        Err(format!("calm in vain for {} ms:\n{}", steps * 5, self.describe()))
    }

    /// Lets time pass without faults and client requests.
    pub fn idle(&mut self, random: &mut Random, time: Duration) -> Result<(), String> {
        (0..time.as_millis() / 5).try_for_each(|_| self.five_calm_millis(random))
    }

    fn five_calm_millis(&mut self, random: &mut Random) -> Result<(), String> {
        self.time_passes(Duration::from_millis(5))?;
        while !self.network.is_empty() {
            self.deliver(random, 0.0)?;
        }
        for id in self.ids() {
            while self.nodes[&id].disk.step() {
                self.turn(id, Event::Disk)?;
            }
        }
        Ok(())
    }

    /// Waits until `writes` more writes are acknowledged.
    pub fn write(&mut self, random: &mut Random, writes: u64) -> Result<(), String> {
        let wanted = self.clients.acknowledged() + writes;
        while self.clients.acknowledged() < wanted {
            let reached = self.clients.acknowledged() + 3.min(wanted - self.clients.acknowledged());
            self.calm(random, 1_000, |world| world.clients.acknowledged() >= reached)?;
        }
        Ok(())
    }

    /// Waits for the result of an admin request.
    pub fn outcome(
        &mut self,
        random: &mut Random,
        ticket: RequestId,
    ) -> Result<AdminResult, String> {
        self.calm(random, 1_000, |world| world.orders.contains_key(&ticket))?;
        Ok(self.orders[&ticket].clone())
    }

    /// Waits until all nodes that are up follow the same leader, and returns it.
    pub fn leader(&mut self, random: &mut Random) -> Result<NodeId, String> {
        let agreed = |world: &World| {
            let up = world.nodes.values().filter_map(|node| node.replica.as_ref());
            let leaders: BTreeSet<_> = up.map(|r| r.status().consensus.leader).collect();
            leaders.first().copied().flatten().filter(|_| leaders.len() == 1)
        };
        self.calm(random, 1_000, |world| agreed(world).is_some())?;
        agreed(self).ok_or_else(|| "it was there just now".into())
    }

    /// Returns all nodes, up or down.
    pub fn ids(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    /// Gives `id` a program that supports the state machine up to `version`, from its next start
    /// on.
    pub fn exchange_program(&mut self, id: NodeId, version: u16) {
        if let Some(node) = self.nodes.get_mut(&id) {
            node.supports = version;
        }
    }

    /// Tells `id` to stop. It remains up until it is crashed.
    pub fn stop(&mut self, id: NodeId) -> Result<(), String> {
        self.turn(id, Event::Stop)
    }

    /// True if `id` is still transferring its leadership.
    pub fn is_handing_over(&self, id: NodeId) -> bool {
        let replica = self.nodes.get(&id).and_then(|node| node.replica.as_ref());
        replica.is_some_and(Replica::is_handing_over)
    }

    /// Sends a request to `id`, and lets time pass until it answers.
    pub fn ask(
        &mut self,
        random: &mut Random,
        id: NodeId,
        request: Request,
    ) -> Result<Response, String> {
        self.ask_within(random, id, request, TIMEOUT)
    }

    /// Sends a request like [`World::ask`], with another timeout.
    pub fn ask_within(
        &mut self,
        random: &mut Random,
        id: NodeId,
        request: Request,
        timeout: Duration,
    ) -> Result<Response, String> {
        let ticket = RequestId(u64::MAX - 1);
        self.turn(id, Event::Client { ticket, request, timeout, trace: None })?;
        self.calm(random, 1_000, |world| world.alone.is_some())?;
        self.alone.take().ok_or_else(|| "it was there just now".into())
    }

    /// Sends a request to `id` without waiting for the answer.
    pub fn order_write(&mut self, id: NodeId, request: Request) -> Result<(), String> {
        let ticket = RequestId(u64::MAX - 1);
        let turn = self.turn(id, Event::Client { ticket, request, timeout: TIMEOUT, trace: None });
        self.alone = None;
        turn
    }
}
