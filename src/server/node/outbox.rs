//! Jobs on their way to another thread, in batches.
//!
//! Waking a thread takes longer than most jobs. So jobs gather until the sender's other ready tasks
//! have run, and then leave together. On an idle node, a single job leaves at once.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use tokio::sync::{Notify, mpsc};

/// Number of batches that wait for a busy receiver. Further jobs stay in the outbox, where those of
/// cancelled calls are withdrawn. So the admission of calls also limits the waiting jobs.
const MAX_BATCHES: usize = 2;

/// Jobs in the order in which they were sent. A withdrawn job leaves a gap.
pub type Batch<J> = Vec<Option<J>>;

pub fn channel<J>() -> (mpsc::Sender<Batch<J>>, mpsc::Receiver<Batch<J>>) {
    mpsc::channel(MAX_BATCHES)
}

/// See the [module](self).
pub struct Outbox<J> {
    batch: RefCell<Batch<J>>,
    sent_batches: Cell<u64>,
    has_jobs: Notify,
}

/// Place of a job in an outbox.
#[derive(Clone, Copy)]
pub struct Ticket {
    batch: u64,
    position: usize,
}

impl<J> Outbox<J> {
    pub fn new() -> Rc<Outbox<J>> {
        let batch = RefCell::default();
        Rc::new(Outbox { batch, sent_batches: Cell::new(0), has_jobs: Notify::new() })
    }

    pub fn push(&self, job: J) -> Ticket {
        let mut batch = self.batch.borrow_mut();
        if batch.is_empty() {
            self.has_jobs.notify_one();
        }
        batch.push(Some(job));
        Ticket { batch: self.sent_batches.get(), position: batch.len() - 1 }
    }

    /// Drops a job, unless it has left.
    pub fn withdraw(&self, ticket: Ticket) {
        if ticket.batch == self.sent_batches.get() {
            let job = self.batch.borrow_mut()[ticket.position].take();
            assert!(job.is_some(), "a ticket names one job");
        }
    }

    /// Sends the jobs until their receiver is gone.
    pub async fn run(self: Rc<Self>, channel: mpsc::Sender<Batch<J>>) {
        loop {
            self.has_jobs.notified().await;
            let Ok(room) = channel.reserve().await else { return };
            self.sent_batches.update(|count| count + 1);
            let batch = self.batch.take();
            assert!(!batch.is_empty(), "a thread is woken only for jobs");
            room.send(batch);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::poll;

    use super::*;

    #[tokio::test]
    async fn jobs_wait_for_a_busy_receiver_and_can_be_withdrawn_meanwhile() {
        let (sender, mut receiver) = channel();
        let outbox = Outbox::new();
        let mut sending = pin!(outbox.clone().run(sender));
        let mut tickets = Vec::new();
        for jobs in [[1, 2], [3, 4], [5, 6], [7, 8]] {
            tickets.extend(jobs.map(|job| outbox.push(job)));
            assert!(poll!(&mut sending).is_pending());
        }
        outbox.withdraw(tickets[0]);
        outbox.withdraw(tickets[5]);
        assert_eq!(receiver.try_recv().unwrap(), [Some(1), Some(2)]);
        assert_eq!(receiver.try_recv().unwrap(), [Some(3), Some(4)]);
        assert!(poll!(&mut sending).is_pending());
        assert_eq!(receiver.try_recv().unwrap(), [Some(5), None, Some(7), Some(8)]);
    }
}
