//! Answers, without the fields that may differ.

use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_schema::pb::etcdserverpb::ResponseHeader;
use tonic::{Code, Status};

use super::watch::History;

#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    Range(pb::RangeResponse),
    RangeStream(Vec<pb::RangeResponse>),
    Put(pb::PutResponse),
    DeleteRange(pb::DeleteRangeResponse),
    Txn(pb::TxnResponse),
    Compact(pb::CompactionResponse),
    LeaseGrant(pb::LeaseGrantResponse),
    LeaseRevoke(pb::LeaseRevokeResponse),
    KeepAlive(pb::LeaseKeepAliveResponse),
    TimeToLive(pb::LeaseTimeToLiveResponse),
    Leases(pb::LeaseLeasesResponse),
    WatchCreated(pb::WatchResponse),
    Watches(Vec<History>),
    Error(Code, String),
}

impl Answer {
    /// Converts the result of a call, and removes the responding member and the term from its
    /// header.
    pub fn of<A>(
        called: Result<A, Status>,
        header: impl Fn(&mut A) -> &mut Option<ResponseHeader>,
        answer: impl Fn(A) -> Answer,
    ) -> Answer {
        match called {
            Ok(mut response) => {
                if let Some(header) = header(&mut response) {
                    let ResponseHeader { cluster_id, member_id, raft_term, .. } = header;
                    assert!(*cluster_id != 0 && *member_id != 0 && *raft_term != 0);
                    (*cluster_id, *member_id, *raft_term) = (0, 0, 0);
                }
                answer(response)
            }
            Err(status) => Answer::Error(status.code(), status.message().to_owned()),
        }
    }

    pub fn is_ok(&self) -> bool {
        !matches!(self, Answer::Error(..))
    }

    /// Returns the store's revision, if the answer has one.
    pub fn revision(&self) -> Option<i64> {
        let header = match self {
            Answer::Range(it) => &it.header,
            Answer::Put(it) => &it.header,
            Answer::DeleteRange(it) => &it.header,
            Answer::Txn(it) => &it.header,
            Answer::Compact(it) => &it.header,
            Answer::LeaseGrant(it) => &it.header,
            Answer::LeaseRevoke(it) => &it.header,
            Answer::KeepAlive(it) => &it.header,
            Answer::TimeToLive(it) => &it.header,
            Answer::Leases(it) => &it.header,
            Answer::WatchCreated(it) => &it.header,
            Answer::RangeStream(_) | Answer::Watches(_) | Answer::Error(..) => return None,
        };
        header.as_ref().map(|header| header.revision)
    }
}
