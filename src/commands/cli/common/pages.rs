//! Reads of a range in several pages, which all show one revision.
//!
//! An answer has a limited size. The first page fixes the revision, and the later ones read the
//! history at it. So a listing has all of a transaction or nothing of it.

use bytes::Bytes;

use crate::common::connection::ClusterConnection;
use crate::failure::Failure;
use kvraft_client::ClientError;
use kvraft_kv::protocol::Consistency;
use kvraft_kv::{Answer, Query, RangeRequest, Refusal, SortOrder, SortTarget, after, prefix_end};
use kvraft_types::Revision;

/// Range of keys that is read page by page.
pub struct Pages {
    /// Request for the next page, or `None` after the last.
    request: Option<RangeRequest>,
    /// Revision of the store when the first page was read.
    first_revision: Option<Revision>,
}

impl Pages {
    pub fn new(request: RangeRequest) -> Pages {
        Pages { request: Some(request), first_revision: None }
    }

    /// Creates the pages for all keys with `prefix`.
    pub fn with_prefix(prefix: Bytes) -> Pages {
        let end = prefix_end(&prefix);
        Pages::new(RangeRequest { start: prefix, end, ..RangeRequest::default() })
    }

    /// Reads the next page, if there is one. All pages have the revision of the first.
    pub async fn next(
        &mut self,
        cluster: &ClusterConnection<'_>,
        consistency: Consistency,
    ) -> Result<Option<Answer>, Failure> {
        let Some(mut request) = self.request.take() else { return Ok(None) };
        let query = Query::Range(request.clone());
        let is_later_page = self.first_revision.is_some();
        let mut result = cluster.client.query(&query, consistency).await;
        // A stale read may reach a node that is behind the one which has answered the first page.
        if is_later_page && refusal_of(&result) == Some(Refusal::FutureRevision) {
            result = cluster.client.query(&query, Consistency::Linearizable).await;
        }
        if is_later_page && refusal_of(&result) == Some(Refusal::Compacted) {
            return Err(overtaken(request.revision));
        }
        let (answer, _) = result?;
        let revision = *self.first_revision.get_or_insert(answer.revision);
        if advance(&mut request, &answer, revision) {
            self.request = Some(request);
        }
        Ok(Some(Answer { revision, ..answer }))
    }
}

fn refusal_of<T>(result: &Result<T, ClientError>) -> Option<Refusal> {
    result.as_ref().err()?.refusal()
}

fn overtaken(revision: Revision) -> Failure {
    Failure::failed(format!(
        "revision {revision} was compacted before all of its keys were read, so the result is \
         incomplete"
    ))
    .next("run the command again; if it keeps failing, let the cluster keep a longer history")
}

/// Changes the request to continue after `answer` at the same revision. Returns false if no keys
/// are left or the limit is reached.
fn advance(request: &mut RangeRequest, answer: &Answer, first: Revision) -> bool {
    let received = answer.items.len() as u64;
    let Some(last) = answer.items.last().filter(|_| answer.more) else { return false };
    if request.limit > 0 {
        request.limit = request.limit.saturating_sub(received);
        if request.limit == 0 {
            return false;
        }
    }
    if request.revision == Revision(0) {
        request.revision = first;
    }
    match (request.sort_target, request.sort_order) {
        (SortTarget::Key, SortOrder::None | SortOrder::Ascend) => request.start = after(&last.key),
        _ => request.skip += received,
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_kv::KeyValue;

    fn answer(key: &'static str, more: bool) -> Answer {
        let item = KeyValue {
            key: key.into(),
            value: "".into(),
            create_revision: Revision(2),
            mod_revision: Revision(2),
            version: 1,
            lease: Default::default(),
        };
        Answer { items: vec![item], more, ..Answer::default() }
    }

    #[test]
    fn pages_share_one_revision_and_stop_at_the_limit() {
        let mut request = RangeRequest { limit: 2, ..RangeRequest::default() };
        assert!(advance(&mut request, &answer("k", true), Revision(9)));
        assert_eq!((&request.start[..], request.limit, request.skip), (&b"k\0"[..], 1, 0));
        assert_eq!(request.revision, Revision(9));
        assert!(!advance(&mut request, &answer("l", true), Revision(9)));
        assert!(!advance(&mut RangeRequest::default(), &answer("k", false), Revision(9)));
    }

    #[test]
    fn other_sort_orders_skip_the_keys_already_read() {
        let newest = (SortTarget::Mod, SortOrder::Descend);
        let mut request = RangeRequest {
            sort_target: newest.0,
            sort_order: newest.1,
            revision: Revision(5),
            ..RangeRequest::default()
        };
        assert!(advance(&mut request, &answer("k", true), Revision(9)));
        assert_eq!((request.skip, &request.start[..]), (1, &b""[..]));
        assert_eq!(request.revision, Revision(5));
    }
}
