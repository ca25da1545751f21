//! Times that the user names, and the window that follows from them.

use std::time::Duration;

use crate::recording::error::ReplayError;

const DAY: u64 = 86_400_000_000_000;

/// Point in time, which may be relative to the end of the recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordingTime {
    /// Nanoseconds of Unix time.
    At(u64),
    /// Nanoseconds since midnight, on the last day on which this time is not after the end.
    TimeOfDay(u64),
    /// Time before the end.
    BeforeEnd(Duration),
}

impl RecordingTime {
    /// Returns the time in nanoseconds of Unix time. `end` is the end of the recording.
    pub fn resolve(self, end: u64) -> u64 {
        match self {
            RecordingTime::At(unix) => unix,
            RecordingTime::BeforeEnd(time) => end.saturating_sub(time.as_nanos() as u64),
            RecordingTime::TimeOfDay(time) => {
                let today = (end - end % DAY).saturating_add(time);
                if today <= end { today } else { today.saturating_sub(DAY) }
            }
        }
    }
}

/// Part of a recording to describe.
#[derive(Clone, Copy, Debug)]
pub struct TimeSelection {
    /// Middle of the window. It takes precedence over `from` and `to`.
    pub at: Option<RecordingTime>,
    /// Time on each side of `at`.
    pub around: Duration,
    pub from: Option<RecordingTime>,
    pub to: Option<RecordingTime>,
}

impl TimeSelection {
    pub(crate) fn names_a_time(&self) -> bool {
        self.at.is_some() || self.from.is_some() || self.to.is_some()
    }

    /// `end` is the end of the recording.
    pub(crate) fn resolve(&self, end: u64) -> ResolvedTimes {
        let resolve = |time: Option<RecordingTime>| time.map(|time| time.resolve(end));
        ResolvedTimes {
            at: resolve(self.at),
            around: self.around,
            from: resolve(self.from),
            to: resolve(self.to),
        }
    }
}

/// Selection in nanoseconds of Unix time.
#[derive(Default)]
pub struct ResolvedTimes {
    at: Option<u64>,
    around: Duration,
    from: Option<u64>,
    to: Option<u64>,
}

impl ResolvedTimes {
    pub fn all(&self) -> Vec<u64> {
        [self.at, self.from, self.to].into_iter().flatten().collect()
    }

    /// Returns `None` if no time is named.
    pub fn window(&self) -> Result<Option<TimeWindow>, ReplayError> {
        if let Some(at) = self.at {
            return Ok(Some(TimeWindow::around(at, self.around)));
        }
        if self.from.is_none() && self.to.is_none() {
            return Ok(None);
        }
        let from = self.from.unwrap_or(0);
        let to = self.to.unwrap_or(u64::MAX);
        if from <= to {
            Ok(Some(TimeWindow { from, to }))
        } else {
            Err(ReplayError::ReversedWindow)
        }
    }
}

/// Time window to show, in nanoseconds of Unix time. Both ends are included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeWindow {
    from: u64,
    to: u64,
}

impl TimeWindow {
    /// Window without limits.
    pub const ALL: TimeWindow = TimeWindow { from: 0, to: u64::MAX };

    /// Returns the window that extends by `width` to both sides of `at`.
    fn around(at: u64, width: Duration) -> TimeWindow {
        let width = width.as_nanos() as u64;
        TimeWindow { from: at.saturating_sub(width), to: at.saturating_add(width) }
    }

    pub fn contains(&self, unix: u64) -> bool {
        (self.from..=self.to).contains(&unix)
    }
}
