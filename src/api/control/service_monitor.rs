//! Measurement of whether a member's clients can read and write.
//!
//! # The problem
//! A list of known causes misses the next one. Real requests show every failure, but they do not
//! say whose it is: a client may have too short a timeout, or exceed its own limits. And an idle
//! member has no requests at all.
//!
//! # The rule
//! The member acts as a modest client of its own. Such a *probe* passes the admission of clients,
//! and is repeated until a client would give up. A read is probed every few seconds. A write is
//! probed only while the clients' writes wait or fail, so that an idle cluster writes nothing. That
//! write is a transaction whose condition never holds, so it changes no key.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout_at};

use kvraft_health::{Access, Condition, Failure};

/// Key that the probes name.
pub const PROBE_KEY: &str = "health";

/// Time limit of a probe. It is a little below the default timeout of clients.
const MIN_TIMEOUT: Duration = Duration::from_millis(4500);

/// Number of election timeouts that a probe gets in a cluster that is set up to be slow.
const ELECTION_TIMEOUTS: u32 = 4;

const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Totals of a member's client requests since its start.
#[derive(Clone, Copy, Debug, Default)]
pub struct Activity {
    pub writes_begun: u64,
    /// Writes that have ended in any way, even because their clients have left.
    pub writes_ended: u64,
    pub writes_served: u64,
    pub reads_served: u64,
    /// True if the member expects to refuse every put.
    pub is_out_of_memory: bool,
    /// True if an alarm or a full disk already explains why writes fail.
    pub refuses_writes: bool,
}

impl Activity {
    /// True if the writes since the sample `before` cast doubt on the member.
    fn is_suspect(&self, before: &Activity) -> bool {
        let is_waiting = before.writes_begun > self.writes_ended;
        let have_all_failed =
            self.writes_ended > before.writes_ended && self.writes_served == before.writes_served;
        is_waiting || have_all_failed || self.is_out_of_memory
    }

    fn served(&self, access: Access) -> u64 {
        match access {
            Access::Read => self.reads_served,
            Access::Write => self.writes_served,
        }
    }
}

/// Error of one attempt.
#[derive(Debug)]
pub enum ProbeError {
    Busy(String),
    Failed(String),
}

/// Member of either engine, as its clients see it.
pub trait Service {
    /// Time between two samples of the activity.
    const SAMPLE_INTERVAL: Duration;

    fn activity(&self) -> impl Future<Output = Activity>;

    /// Makes one attempt. Any answer to the request counts as a success, even a denial.
    fn probe(
        &self,
        access: Access,
        timeout: Duration,
    ) -> impl Future<Output = Result<(), ProbeError>>;
}

/// Latest results of one member. See the [module](self).
#[derive(Debug)]
pub struct ServiceMonitor {
    timeout: Duration,
    failure: RefCell<Option<Failure>>,
    written_at: Cell<Option<Instant>>,
}

impl ServiceMonitor {
    pub fn new(election_timeout: Duration) -> ServiceMonitor {
        let timeout = MIN_TIMEOUT.max(election_timeout * ELECTION_TIMEOUTS);
        ServiceMonitor { timeout, failure: RefCell::default(), written_at: Cell::default() }
    }

    pub fn failure(&self) -> Option<Failure> {
        self.failure.borrow().clone()
    }

    /// Adds the results to a condition.
    pub fn complete(&self, condition: Condition) -> Condition {
        let has_written = self.written_at.get().is_some_and(|at| at.elapsed() < self.timeout);
        Condition { failure: self.failure(), has_written, ..condition }
    }

    /// Watches `service`. Runs forever.
    pub async fn run<S: Service>(&self, service: &S) {
        let mut before = service.activity().await;
        let mut probed_at = Instant::now();
        loop {
            sleep(S::SAMPLE_INTERVAL).await;
            let mut now = service.activity().await;
            let failing = self.failure().map(|failure| failure.access);
            let is_suspect = now.is_suspect(&before) || failing == Some(Access::Write);
            let is_due = probed_at.elapsed() + S::SAMPLE_INTERVAL >= self.timeout;
            if is_suspect || is_due || failing.is_some() {
                let result = self.measure(service, is_suspect && !now.refuses_writes).await;
                self.failure.replace(result.err());
                probed_at = Instant::now();
                now = service.activity().await;
            }
            before = now;
        }
    }

    async fn measure<S: Service>(&self, service: &S, is_suspect: bool) -> Result<(), Failure> {
        let began = Instant::now();
        self.probe(service, Access::Read).await?;
        self.failure.borrow_mut().take_if(|failure| failure.access == Access::Read);
        // A read that had to wait, as for the end of a partition, explains the writes before it.
        let now = service.activity().await;
        let is_explained = began.elapsed() > S::SAMPLE_INTERVAL
            && now.writes_begun <= now.writes_ended
            && self.failure().is_none();
        if is_suspect && !is_explained {
            self.probe(service, Access::Write).await?;
            self.written_at.set(Some(Instant::now()));
        }
        Ok(())
    }

    async fn probe(&self, service: &impl Service, access: Access) -> Result<(), Failure> {
        let deadline = Instant::now() + self.timeout;
        let served_before = service.activity().await.served(access);
        let mut last_error = ProbeError::Failed(format!("no answer in {:?}", self.timeout));
        // The attempt's own limit is longer, so that it is the deadline that reports a silence.
        while let Ok(result) = timeout_at(deadline, service.probe(access, self.timeout * 2)).await {
            match result {
                Ok(()) => return Ok(()),
                Err(error) => last_error = error,
            }
            sleep(RETRY_DELAY).await;
            if Instant::now() >= deadline {
                break;
            }
        }
        self.written_at.set(None);
        let serves_others = service.activity().await.served(access) > served_before;
        Err(match last_error {
            ProbeError::Busy(error) => Failure { access, is_overload: true, error },
            ProbeError::Failed(error) => Failure { access, is_overload: serves_others, error },
        })
    }
}

#[cfg(test)]
mod tests;
