//! The latest responses to forwarded requests, for a follower that has not received its own.

use std::collections::VecDeque;

use kvraft_kv::protocol::Response;
use kvraft_types::limits::Limits;
use kvraft_types::{NodeId, RequestId};

#[derive(Debug, Default)]
pub struct RecentResponses {
    responses: VecDeque<((NodeId, RequestId), Response)>,
    bytes: usize,
}

impl RecentResponses {
    pub fn add(&mut self, forward: (NodeId, RequestId), response: &Response, limits: &Limits) {
        self.bytes += size(response);
        while (self.responses.len() >= limits.saved_responses
            || self.bytes > limits.saved_response_bytes)
            && let Some((_, oldest)) = self.responses.pop_front()
        {
            self.bytes -= size(&oldest);
        }
        self.responses.push_back((forward, response.clone()));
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
        for (bytes, kept) in [(1, 4096), (1 << 20, 8), (10 << 20, 1)] {
            let mut recent = RecentResponses::default();
            let response = Response::Written(vec![0; bytes].into());
            (0..5_000)
                .for_each(|id| recent.add((NodeId(2), RequestId(id)), &response, &Limits::DEFAULT));
            assert_eq!(recent.responses.len(), kept);
            assert!(recent.find(NodeId(2), RequestId(4_999)).is_some());
            assert_eq!(recent.find(NodeId(3), RequestId(4_999)), None);
        }
    }
}
