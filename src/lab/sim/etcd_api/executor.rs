//! Runs the tasks of a simulated node's threads, in an order that the seed decides.
//!
//! Threads share nothing but values behind locks. So any order of their steps is an order of the
//! polls of their tasks, and one list serves all threads of a node. As on a real node, a task runs
//! only after something has woken it, so a forgotten wake-up leaves a client waiting.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use futures::FutureExt;
use futures::channel::oneshot;
use futures::future::{BoxFuture, LocalBoxFuture};

use kvraft_net::runtime::{Runtime, SimulatedRuntime, unconstrained};
use kvraft_net::sync::lock;
use kvraft_types::{Instant, Random};

#[derive(Default)]
pub struct Executor {
    tasks: Rc<RefCell<Tasks>>,
    woken: Arc<Mutex<BTreeSet<u64>>>,
    requests: Arc<Requests>,
}

#[derive(Default)]
struct Tasks {
    by_number: BTreeMap<u64, (LocalBoxFuture<'static, ()>, Waker)>,
    spawned: u64,
}

/// Cancels its task when it is dropped.
pub struct TaskGuard {
    tasks: Rc<RefCell<Tasks>>,
    number: u64,
}

impl Drop for TaskGuard {
    fn drop(&mut self) {
        self.tasks.borrow_mut().by_number.remove(&self.number);
    }
}

impl Executor {
    pub fn runtime(&self) -> Runtime {
        Runtime::Simulated(self.requests.clone())
    }

    /// Starts a task that lasts as long as the node.
    pub fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        let mut tasks = self.tasks.borrow_mut();
        tasks.spawned += 1;
        let number = tasks.spawned;
        let waker = Waker::from(Arc::new(TaskWaker { number, woken: self.woken.clone() }));
        waker.wake_by_ref();
        tasks.by_number.insert(number, (unconstrained(task).boxed_local(), waker));
    }

    pub fn spawn_guarded(&self, task: impl Future<Output = ()> + 'static) -> TaskGuard {
        self.spawn(task);
        TaskGuard { tasks: Rc::clone(&self.tasks), number: self.tasks.borrow().spawned }
    }

    pub fn has_woken_tasks(&self) -> bool {
        !lock(&self.woken).is_empty()
    }

    /// True if no task can go on before a later time.
    pub fn is_idle(&self, now: Instant) -> bool {
        !self.has_woken_tasks() && self.next_timer().is_none_or(|end| end > now)
    }

    /// Returns the end of the next timer for which a task still waits.
    pub fn next_timer(&self) -> Option<Instant> {
        let timers = &mut lock(&self.requests.0).timers;
        while timers.first_entry()?.get().is_canceled() {
            timers.pop_first();
        }
        timers.keys().next().map(|(end, _)| *end)
    }

    /// Polls one of the woken tasks. Returns false if there is none.
    pub fn step(&self, now: Instant, random: &mut Random) -> bool {
        self.requests.advance(now).into_iter().for_each(|task| self.spawn(task));
        let Some(number) = self.take_woken(random) else { return false };
        // A task that has ended may still be woken.
        let Some((mut task, waker)) = self.tasks.borrow_mut().by_number.remove(&number) else {
            return true;
        };
        if task.poll_unpin(&mut Context::from_waker(&waker)).is_pending() {
            self.tasks.borrow_mut().by_number.insert(number, (task, waker));
        }
        self.requests.advance(now).into_iter().for_each(|task| self.spawn(task));
        true
    }

    fn take_woken(&self, random: &mut Random) -> Option<u64> {
        let mut woken = lock(&self.woken);
        let position = random.below(woken.len().max(1) as u64);
        let number = *woken.iter().nth(position as usize)?;
        woken.take(&number)
    }
}

struct TaskWaker {
    number: u64,
    woken: Arc<Mutex<BTreeSet<u64>>>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        lock(&self.woken).insert(self.number);
    }
}

/// Timers and further tasks that the tasks have asked for.
#[derive(Default)]
struct Requests(Mutex<Requested>);

#[derive(Default)]
struct Requested {
    now: Instant,
    /// By their ends, and then in the order of their starts.
    timers: BTreeMap<(Instant, u64), oneshot::Sender<()>>,
    started_timers: u64,
    tasks: Vec<BoxFuture<'static, ()>>,
}

impl Requests {
    /// Ends the timers that are due, and returns the new tasks.
    fn advance(&self, now: Instant) -> Vec<BoxFuture<'static, ()>> {
        let mut requested = lock(&self.0);
        requested.now = now;
        while let Some(timer) = requested.timers.first_entry().filter(|timer| timer.key().0 <= now)
        {
            let _ = timer.remove().send(());
        }
        std::mem::take(&mut requested.tasks)
    }
}

impl SimulatedRuntime for Requests {
    fn sleep(&self, time: Duration) -> BoxFuture<'static, ()> {
        let (sender, end) = oneshot::channel();
        let mut requested = lock(&self.0);
        requested.started_timers += 1;
        let key = (requested.now + time, requested.started_timers);
        requested.timers.insert(key, sender);
        end.map(drop).boxed()
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        lock(&self.0).tasks.push(task);
    }
}

impl fmt::Debug for Requests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Requests").finish_non_exhaustive()
    }
}
