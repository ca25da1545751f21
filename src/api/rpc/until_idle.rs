//! Polling of a future until it has nothing left to do.
//!
//! The RPC library yields after every message or two, although more are ready. If its task yielded
//! as well, the event loop would take a turn for the first request of a batch, and the first
//! response of a batch would get a system call of its own.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use futures::task::AtomicWaker;

/// Future that is polled again at once if it wakes itself, until its time slice is over.
pub(super) struct UntilIdle<F> {
    future: F,
    time_slice: Duration,
    wakeup: Arc<Wakeup>,
    waker: Waker,
}

#[derive(Default)]
struct Wakeup {
    is_woken: AtomicBool,
    /// Empty during a poll, so that wake-ups in that time do not schedule the task.
    task: AtomicWaker,
}

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.task.wake();
    }
}

impl<F> UntilIdle<F> {
    pub(super) fn new(future: F, time_slice: Duration) -> UntilIdle<F> {
        let wakeup = Arc::<Wakeup>::default();
        UntilIdle { future, time_slice, waker: wakeup.clone().into(), wakeup }
    }

    pub(super) fn inner_mut(&mut self) -> &mut F {
        &mut self.future
    }
}

impl<F: Future + Unpin> Future for UntilIdle<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let UntilIdle { future, time_slice, wakeup, waker } = self.get_mut();
        let began = Instant::now();
        wakeup.task.take();
        loop {
            wakeup.is_woken.swap(false, Ordering::AcqRel);
            let result = Pin::new(&mut *future).poll(&mut Context::from_waker(waker));
            if result.is_ready() {
                return result;
            }
            if !wakeup.is_woken.load(Ordering::Acquire) || began.elapsed() >= *time_slice {
                break;
            }
        }
        wakeup.task.register(cx.waker());
        if wakeup.is_woken.load(Ordering::Acquire) {
            wakeup.task.wake();
        }
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a future that wakes itself and yields this many times.
    fn yielding(mut times: u32) -> impl Future<Output = ()> + Unpin {
        std::future::poll_fn(move |cx| {
            let Some(left) = times.checked_sub(1) else { return Poll::Ready(()) };
            times = left;
            cx.waker().wake_by_ref();
            Poll::Pending
        })
    }

    /// Polls once. Returns whether the future is ready, and the wake-up of its task.
    fn poll(future: &mut (impl Future + Unpin)) -> (bool, Arc<Wakeup>) {
        let task = Arc::<Wakeup>::default();
        let result = Pin::new(future).poll(&mut Context::from_waker(&task.clone().into()));
        (result.is_ready(), task)
    }

    #[test]
    fn a_future_that_yields_continues_without_scheduling_its_task() {
        let (is_ready, task) = poll(&mut UntilIdle::new(yielding(100), Duration::MAX));
        assert!(is_ready && !task.is_woken.load(Ordering::Acquire));
    }

    #[test]
    fn the_task_yields_and_is_scheduled_again_after_the_time_slice() {
        let (is_ready, task) = poll(&mut UntilIdle::new(yielding(1), Duration::ZERO));
        assert!(!is_ready && task.is_woken.load(Ordering::Acquire));
    }

    #[test]
    fn a_later_event_wakes_the_task() {
        let (sender, receiver) = futures::channel::oneshot::channel();
        let mut future = UntilIdle::new(receiver, Duration::MAX);
        let (is_ready, task) = poll(&mut future);
        assert!(!is_ready && !task.is_woken.load(Ordering::Acquire));
        sender.send(()).unwrap();
        assert!(task.is_woken.load(Ordering::Acquire) && poll(&mut future).0);
    }
}
