//! Timers and background work, which a simulator can provide instead of tokio.
//!
//! tokio's channels and signals need no runtime. Code that takes everything else from here
//! therefore runs unchanged in a simulation, where one seed decides each timeout and each order.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, Either};
/// A simulation that runs inside a task of tokio must wrap its own tasks in this.
pub use tokio::task::coop::unconstrained;

pub trait SimulatedRuntime: Debug + Send + Sync {
    fn sleep(&self, time: Duration) -> BoxFuture<'static, ()>;

    fn spawn(&self, task: BoxFuture<'static, ()>);
}

#[derive(Clone, Debug, Default)]
pub enum Runtime {
    /// The runtime and the `LocalSet` of the calling thread.
    #[default]
    Tokio,
    Simulated(Arc<dyn SimulatedRuntime>),
}

impl Runtime {
    pub fn sleep(&self, time: Duration) -> impl Future<Output = ()> + use<> {
        match self {
            Runtime::Tokio => Either::Left(tokio::time::sleep(time)),
            Runtime::Simulated(runtime) => Either::Right(runtime.sleep(time)),
        }
    }

    /// Returns `None` if `work` is not done in time.
    pub async fn timeout<T>(&self, time: Duration, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            done = work => Some(done),
            () = self.sleep(time) => None,
        }
    }

    /// Lets the other ready tasks run first.
    pub async fn yield_now(&self) {
        match self {
            Runtime::Tokio => tokio::task::yield_now().await,
            Runtime::Simulated(runtime) => runtime.sleep(Duration::ZERO).await,
        }
    }

    /// Runs a task on this thread.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        match self {
            Runtime::Tokio => drop(tokio::task::spawn_local(task)),
            Runtime::Simulated(runtime) => runtime.spawn(task.boxed()),
        }
    }

    /// Runs long work on another thread.
    pub fn spawn_blocking(&self, work: impl FnOnce() + Send + 'static) {
        match self {
            Runtime::Tokio => drop(tokio::task::spawn_blocking(work)),
            Runtime::Simulated(runtime) => runtime.spawn(async { work() }.boxed()),
        }
    }
}
