//! All requests and responses of a run's clients, for the checker's model.

use kvraft_checker::history::message::{Header, Line, Note, Request, Response};
use kvraft_types::{Instant, NodeId};

#[derive(Debug)]
pub(crate) struct Transcript(Vec<Line>);

fn nanos(time: Instant) -> u64 {
    time.0.as_nanos() as u64
}

impl Default for Transcript {
    fn default() -> Transcript {
        let begin = Note::Begin { prefix: String::new(), members: Vec::new() };
        Transcript(vec![Line { note: Some(begin), ..Line::default() }])
    }
}

impl Transcript {
    /// Returns the ID for the responses. A client of the native API has no `node`, because it
    /// retries at any.
    pub fn request(&mut self, now: Instant, node: Option<NodeId>, request: Request) -> u64 {
        let id = self.0.len() as u64;
        self.0.push(Line {
            id,
            time: nanos(now),
            node: node.map(|it| it.0),
            native: node.is_none(),
            request: Some(request),
            ..Line::default()
        });
        id
    }

    pub fn response(&mut self, now: Instant, id: u64, header: Header, response: Response) {
        self.0.push(Line {
            id,
            time: nanos(now),
            header,
            response: Some(response),
            ..Line::default()
        });
    }

    /// Records that a clock gains time, which may end leases early.
    pub fn clock_gains(&mut self, from: Instant, to: Instant) {
        let note = Note::ClockFault { from: nanos(from), to: nanos(to) };
        self.0.push(Line { note: Some(note), ..Line::default() });
    }

    pub fn into_lines(self) -> Vec<Line> {
        self.0
    }
}
