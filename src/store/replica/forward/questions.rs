//! Timing of a follower's questions about forwards without a response.
//!
//! On a slow link many responses are late, and a question about each would make it slower still.
//! But responses mostly arrive in order. So the follower asks only about the newest late forward,
//! and about those that a later one has overtaken. The answer about the newest overtakes all
//! others.

use std::collections::BTreeMap;
use std::time::Duration;

use kvraft_types::{Instant, RequestId};

/// Maximum number of questions at a time.
const MAX_QUESTIONS: usize = 64;

/// Interval between two questions about a forward, at which it stops doubling.
const MAX_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone, Debug, Default)]
pub struct Questions {
    /// Time at which the forwards up to this ID are late; `None` while there are no forwards.
    pub timer: Option<(Instant, RequestId)>,
    newest_answered: RequestId,
    asked: BTreeMap<RequestId, Repetition>,
}

#[derive(Clone, Copy, Debug)]
struct Repetition {
    due: Instant,
    interval: Duration,
}

impl Questions {
    pub fn answered(&mut self, forward: RequestId) {
        self.newest_answered = self.newest_answered.max(forward);
    }

    /// Returns those of the `late` forwards to ask about now. A message may be lost after
    /// `timeout`.
    pub fn select<T>(
        &mut self,
        now: Instant,
        timeout: Duration,
        late: BTreeMap<RequestId, T>,
    ) -> Vec<(RequestId, T)> {
        self.asked.retain(|forward, _| late.contains_key(forward));
        let newest = late.keys().next_back().copied();
        let selected: Vec<_> = late
            .into_iter()
            .filter(|(forward, _)| *forward < self.newest_answered || Some(*forward) == newest)
            .filter(|(forward, _)| self.asked.get(forward).is_none_or(|it| it.due <= now))
            .take(MAX_QUESTIONS)
            .collect();
        for (forward, _) in &selected {
            let doubled = self.asked.get(forward).map(|it| MAX_INTERVAL.min(it.interval * 2));
            let interval = doubled.unwrap_or(timeout);
            self.asked.insert(*forward, Repetition { due: now + interval, interval });
        }
        selected
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(questions: &mut Questions, millis: u64, late: &[u64]) -> Vec<u64> {
        let late = late.iter().map(|id| (RequestId(*id), ())).collect();
        let now = Instant::from_millis(millis);
        let selected = questions.select(now, Duration::from_millis(10), late);
        selected.into_iter().map(|(id, ())| id.0).collect()
    }

    #[test]
    fn a_backlog_costs_ever_fewer_questions_until_a_response_overtakes_it() {
        let mut questions = Questions::default();
        let times = (0..100).filter(|millis| ask(&mut questions, *millis, &[1, 2, 3]) == [3]);
        assert!(times.eq([0, 10, 30, 70]));
        questions.answered(RequestId(3));
        assert_eq!(ask(&mut questions, 100, &[1, 2, 4, 5]), [1, 2, 5]);
    }
}
