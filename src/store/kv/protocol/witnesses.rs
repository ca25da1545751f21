//! A client's rule for the answers of a cluster in which `f` of `3f + 1` nodes may lie.
//!
//! The client sends each request to all nodes, and accepts an answer that `f + 1` of them give,
//! because one of those is honest. The outcome of a write is the same on all honest nodes.
//!
//! Each node confirms a read by itself, so honest nodes may answer at different revisions. The
//! client then takes the median of `2f + 1` revisions, and reads again at exactly that one. The
//! median lies between the revisions of two honest nodes, so the store had it at some moment of the
//! call.

use bytes::Bytes;

use super::Request;
use crate::{Answer, Query, RangeRequest, after};
use kvraft_types::Revision;

/// Results that the nodes have given for one write or one linearizable read.
#[derive(Debug)]
pub struct ResultTally {
    request: Request,
    witnesses: usize,
    /// Present during the second round of a read.
    pinned: Option<PinnedRead>,
    /// Results of the current round.
    results: Vec<Bytes>,
}

#[derive(Debug)]
struct PinnedRead {
    revision: Revision,
    /// `None` if the original request is repeated, because it does not read the newest revision.
    request: Option<Request>,
}

/// End of a round.
#[derive(Debug, PartialEq)]
pub enum RoundEnd {
    /// Encoded outcome or answer that an honest node has given.
    Agreed(Bytes),
    /// All nodes must get the new [`ResultTally::request`]. Answers to the old one no longer count.
    AskAgain,
}

impl ResultTally {
    /// Creates a tally that needs `witnesses` equal results.
    pub fn new(request: Request, witnesses: usize) -> ResultTally {
        ResultTally { request, witnesses, pinned: None, results: Vec::new() }
    }

    /// Returns the request of the current round.
    pub fn request(&self) -> &Request {
        self.pinned.as_ref().and_then(|it| it.request.as_ref()).unwrap_or(&self.request)
    }

    /// Counts an encoded outcome or answer. The caller passes at most one per node and round.
    pub fn add(&mut self, mut result: Bytes) -> Option<RoundEnd> {
        let mut is_compacted = false;
        if let Some(PinnedRead { revision, request }) = &self.pinned {
            // A node reports its newest revision, whichever it has read at.
            let answer = Answer { revision: *revision, ..Answer::decode(&result).ok()? };
            is_compacted = request.is_some() && answer.refused.is_some();
            result = answer.encode();
        }
        self.results.push(result);
        match witnessed(&self.results, self.witnesses).cloned() {
            Some(_) if is_compacted => self.pinned = None,
            Some(result) => return Some(RoundEnd::Agreed(result)),
            None if self.pinned.is_some() => return None,
            None => self.pinned = Some(self.pin_to_median()?),
        }
        self.results.clear();
        Some(RoundEnd::AskAgain)
    }

    /// Returns the second round of a read, once `2f + 1` nodes have named a revision.
    fn pin_to_median(&self) -> Option<PinnedRead> {
        let Request::Read { query, consistency } = &self.request else { return None };
        let needed = 2 * self.witnesses - 1;
        if self.results.len() < needed {
            return None;
        }
        let answers = self.results.iter().filter_map(|bytes| Answer::decode(bytes).ok());
        let mut revisions: Vec<_> = answers.map(|answer| answer.revision).collect();
        revisions.sort_unstable();
        let revision = (revisions.len() == needed).then(|| revisions[self.witnesses - 1])?;
        let range = match Query::decode(query).ok()? {
            Query::Get { key } => {
                Some(RangeRequest { end: after(&key), start: key, ..RangeRequest::default() })
            }
            Query::Range(range) if range.revision == Revision(0) => Some(range),
            _ => None,
        };
        let request = range.map(|range| Request::Read {
            query: Query::Range(RangeRequest { revision, ..range }).encode(),
            consistency: *consistency,
        });
        Some(PinnedRead { revision, request })
    }
}

/// Returns the last of `answers` if at least `witnesses` of them equal it.
pub fn witnessed<T: PartialEq>(answers: &[T], witnesses: usize) -> Option<&T> {
    answers.last().filter(|last| answers.iter().filter(|it| it == last).count() >= witnesses)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Refusal;
    use crate::protocol::Consistency;

    fn get() -> Request {
        let query = Query::Get { key: "k".into() }.encode();
        Request::Read { query, consistency: Consistency::Linearizable }
    }

    fn answer(revision: u64) -> Bytes {
        Answer { revision: Revision(revision), ..Answer::default() }.encode()
    }

    fn after_answers_at(revisions: &[u64]) -> (ResultTally, Option<RoundEnd>) {
        let mut tally = ResultTally::new(get(), 2);
        let end = revisions.iter().find_map(|revision| tally.add(answer(*revision)));
        (tally, end)
    }

    fn agreed_at(revision: u64) -> Option<RoundEnd> {
        Some(RoundEnd::Agreed(answer(revision)))
    }

    #[test]
    fn one_answer_decides_nothing_and_two_equal_ones_do() {
        assert_eq!(after_answers_at(&[7, 8]).1, None);
        assert_eq!(after_answers_at(&[7, 7]).1, agreed_at(7));
        assert_eq!(after_answers_at(&[7, 900, 7]).1, agreed_at(7));
    }

    #[test]
    fn a_liar_cannot_move_the_revision_outside_those_of_the_honest_nodes() {
        for (revisions, median) in [([1, 7, 9], 7), ([900, 7, 9], 9)] {
            let (mut tally, end) = after_answers_at(&revisions);
            assert_eq!(end, Some(RoundEnd::AskAgain));
            let Request::Read { query, .. } = tally.request() else { panic!("it is a read") };
            let Ok(Query::Range(range)) = Query::decode(query) else { panic!("it is a range") };
            assert_eq!(range.revision, Revision(median));
            assert_eq!((tally.add(answer(11)), tally.add(answer(12))), (None, agreed_at(median)));
        }
    }

    #[test]
    fn a_read_starts_over_if_its_revision_is_compacted_between_the_rounds() {
        let (mut tally, _) = after_answers_at(&[7, 8, 9]);
        let compacted = Answer { refused: Some(Refusal::Compacted), ..Answer::default() }.encode();
        assert_eq!(tally.add(compacted.clone()), None);
        assert_eq!(tally.add(compacted), Some(RoundEnd::AskAgain));
        assert_eq!(tally.request(), &get());
    }
}
