//! Time limits of a client, and its limit on concurrent calls.

use std::time::Duration;

/// Options of a client.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// Time limit for a call with all its attempts.
    pub timeout: Duration,
    /// Time limit for the first attempt of a call. It doubles after each attempt that times out.
    /// If the leader reports that it needs longer, it gets the rest of the call's time. A request
    /// gets two more seconds for each MiB, and an answer that is arriving gets the time that it
    /// needs.
    pub attempt_timeout: Duration,
    /// Time limit for [`Client::connect`](crate::Client::connect).
    pub connect_timeout: Duration,
    /// Maximum number of calls in flight. Further calls wait.
    pub max_in_flight: usize,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            timeout: Duration::from_secs(5),
            attempt_timeout: Duration::from_secs(1),
            connect_timeout: Duration::from_secs(2),
            max_in_flight: 256,
        }
    }
}

impl Options {
    /// Sets [`Options::timeout`].
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Options {
        Options { timeout, ..self }
    }

    /// Sets [`Options::attempt_timeout`].
    #[must_use]
    pub fn with_attempt_timeout(self, attempt_timeout: Duration) -> Options {
        Options { attempt_timeout, ..self }
    }

    /// Sets [`Options::connect_timeout`].
    #[must_use]
    pub fn with_connect_timeout(self, connect_timeout: Duration) -> Options {
        Options { connect_timeout, ..self }
    }

    /// Sets [`Options::max_in_flight`].
    #[must_use]
    pub fn with_max_in_flight(self, max_in_flight: usize) -> Options {
        Options { max_in_flight, ..self }
    }
}
