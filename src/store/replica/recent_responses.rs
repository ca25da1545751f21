//! The latest responses to forwarded requests, for a follower that has not received its own.

use std::collections::VecDeque;

use kvraft_protocol::Response;
use kvraft_types::{NodeId, RequestId};

const MAX_RESPONSES: usize = 4096;
const MAX_BYTES: usize = 4 << 20;

#[derive(Debug, Default)]
pub struct RecentResponses {
    responses: VecDeque<((NodeId, RequestId), Response)>,
    bytes: usize,
}

impl RecentResponses {
    pub fn add(&mut self, node: NodeId, request_id: RequestId, response: &Response) {
        if size(response) > MAX_BYTES / 2 {
            return;
        }
        self.bytes += size(response);
        while (self.responses.len() >= MAX_RESPONSES || self.bytes > MAX_BYTES)
            && let Some((_, oldest)) = self.responses.pop_front()
        {
            self.bytes -= size(&oldest);
        }
        self.responses.push_back(((node, request_id), response.clone()));
    }

    pub fn find(&self, node: NodeId, request_id: RequestId) -> Option<&Response> {
        let found = self.responses.iter().rfind(|(forward, _)| *forward == (node, request_id));
        found.map(|(_, response)| response)
    }
}

fn size(response: &Response) -> usize {
    match response {
        Response::Written(bytes) | Response::Answer(bytes) => bytes.len(),
        Response::Refused { .. } | Response::Unknown(_) | Response::Member(_) => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_responses_make_room() {
        for (bytes, kept) in [(1, MAX_RESPONSES), (1 << 20, 4), (MAX_BYTES, 0)] {
            let mut recent = RecentResponses::default();
            let response = Response::Written(vec![0; bytes].into());
            (0..5_000).for_each(|id| recent.add(NodeId(2), RequestId(id), &response));
            assert_eq!(recent.responses.len(), kept);
            assert_eq!(recent.find(NodeId(2), RequestId(4_999)).is_some(), kept > 0);
            assert_eq!(recent.find(NodeId(3), RequestId(4_999)), None);
        }
    }
}
