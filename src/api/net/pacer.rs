//! Limit on the bulk work that runs between two turns of everything else.
//!
//! # The problem
//! Each thread of a node runs all its ready tasks in order. It is not enough that each task works
//! in short steps:
//!
//! 1. One put wakes a thousand watchers, and each sends a quarter of a megabyte in its step.
//! 2. A heartbeat arrives, and its task waits behind all of them.
//! 3. The other nodes hear nothing for an election timeout.
//!
//! # The rule
//! Each step of bulk work first asks for a turn, and names its cost in bytes. Once the steps have
//! cost [`ROUND_BYTES`], further ones wait in order. The next of them start when the thread has
//! polled its sockets and run all other ready tasks.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use tokio::sync::oneshot;

use crate::runtime::Runtime;
use crate::sync::lock;

/// Cost of the steps in one round. Copying this much takes well under a millisecond.
pub const ROUND_BYTES: usize = 512 << 10;

/// Queue for steps of bulk work. Clones share it. It must be used on one `LocalSet`.
#[derive(Clone, Debug, Default)]
pub struct Pacer(Arc<Mutex<Round>>);

#[derive(Debug, Default)]
struct Round {
    runtime: Runtime,
    spent: usize,
    /// Steps that wait, each with its cost. A task begins new rounds for as long as there are any.
    waiting: VecDeque<(usize, oneshot::Sender<()>)>,
}

impl Pacer {
    pub fn on(runtime: &Runtime) -> Pacer {
        Pacer(Arc::new(Mutex::new(Round { runtime: runtime.clone(), ..Round::default() })))
    }

    /// Waits until a step of this cost may run.
    pub async fn turn(&self, cost: usize) {
        if let Some(turn) = self.enqueue(cost) {
            let _ = turn.await;
        }
    }

    /// Returns `None` if a step of this cost may run now, and otherwise the signal for its turn.
    pub fn enqueue(&self, cost: usize) -> Option<oneshot::Receiver<()>> {
        let mut round = lock(&self.0);
        if round.waiting.is_empty() {
            if round.spent < ROUND_BYTES {
                round.spent += cost;
                return None;
            }
            round.runtime.spawn(self.clone().run_rounds(round.runtime.clone()));
        }
        let (sender, turn) = oneshot::channel();
        round.waiting.push_back((cost, sender));
        Some(turn)
    }

    async fn run_rounds(self, runtime: Runtime) {
        loop {
            runtime.yield_now().await;
            let mut round = lock(&self.0);
            round.spent = 0;
            while round.spent < ROUND_BYTES {
                let Some((cost, step)) = round.waiting.pop_front() else { break };
                if step.send(()).is_ok() {
                    round.spent += cost;
                }
            }
            if round.waiting.is_empty() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::rc::Rc;

    use tokio::task::{LocalSet, spawn_local, yield_now};

    use super::*;

    #[tokio::test]
    async fn other_tasks_run_after_a_few_of_a_thousand_steps() {
        let pacer = Pacer::default();
        let steps = Rc::new(Cell::new(0));
        let observer = async {
            for _ in 0..1000 {
                let (pacer, steps) = (pacer.clone(), Rc::clone(&steps));
                spawn_local(async move {
                    pacer.turn(ROUND_BYTES / 4).await;
                    steps.update(|count| count + 1);
                });
            }
            let mut most = 0;
            while steps.get() < 1000 {
                let before = steps.get();
                yield_now().await;
                most = most.max(steps.get() - before);
            }
            most
        };
        let most = LocalSet::new().run_until(observer).await;
        assert!(most <= 8, "{most} steps ran in a row");
    }
}
