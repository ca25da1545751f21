//! Forged responses, for the injected fault `liar --deceive-clients`.

use bytes::Bytes;

use kvraft_kv::protocol::Response;
use kvraft_kv::{Answer, Outcome};

/// Number of revisions that the liar adds.
const FEIGNED_REVISIONS: u64 = 1_000;

/// Returns a well-formed response with other values and another revision.
pub fn forge(response: Response) -> Response {
    match &response {
        Response::Answer(bytes) if let Ok(mut answer) = Answer::decode(bytes) => {
            answer.revision.0 += FEIGNED_REVISIONS;
            answer.items.iter_mut().for_each(|item| item.value = Bytes::from_static(b"forged"));
            Response::Answer(answer.encode())
        }
        Response::Written(bytes) if let Ok(mut outcome) = Outcome::decode(bytes) => {
            outcome.revision.0 += FEIGNED_REVISIONS;
            Response::Written(outcome.encode())
        }
        _ => response,
    }
}
