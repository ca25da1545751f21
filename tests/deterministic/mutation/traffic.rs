//! The captured messages, and their way through the recorder's conversion into a history.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader};

use flate2::read::GzDecoder;
use kvraft_checker::history::message::{Header, Line, Note, Request, Response};
use kvraft_requests::{CallRecorder, Sink};
use serde::Deserialize;

use super::mutants::Edit;

/// `tests/live/commands/verify_traffic.rs` writes this file.
const CAPTURE: &[u8] = include_bytes!("../../data/verify-traffic.jsonl.gz");

/// Number of packets in each of the parts into which the tests divide the traffic.
pub const PART: usize = 500;

#[derive(Deserialize)]
pub struct Packet {
    pub call: u64,
    pub method: String,
    time: u64,
    pub content: Content,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Content {
    Request(Vec<u8>),
    Response(Vec<u8>),
    Refusal(String),
    /// End of a RangeStream.
    End,
}

pub struct Traffic {
    pub packets: Vec<Packet>,
    /// Lines of each packet without a mutation.
    lines: Vec<Vec<Line>>,
}

/// Lines of one packet, whose index is the ID of its request.
struct PacketLines {
    index: usize,
    time: u64,
    lines: Vec<Line>,
}

impl Sink for PacketLines {
    fn request(&mut self, request: Request) -> u64 {
        let id = self.index as u64;
        let request = Some(request);
        self.lines.push(Line { id, time: self.time, node: Some(1), request, ..Line::default() });
        id
    }

    fn response(&mut self, id: u64, header: Header, response: Response) {
        let response = Some(response);
        self.lines.push(Line { id, time: self.time, header, response, ..Line::default() });
    }
}

/// Returns the lines of each packet, or `None` if `is_wanted` is false for its call.
fn convert(
    packets: &[Packet],
    edit: &Edit,
    is_wanted: impl Fn(u64) -> bool,
) -> Vec<Option<Vec<Line>>> {
    let mut calls = BTreeMap::new();
    let mut lines = vec![None; packets.len()];
    for (index, packet) in packets.iter().enumerate().filter(|(_, it)| is_wanted(it.call)) {
        let call = calls.entry(packet.call).or_insert_with(|| CallRecorder::new(&packet.method));
        let mut sink = PacketLines { index, time: packet.time, lines: Vec::new() };
        for content in edit.get(&index).map_or(std::slice::from_ref(&packet.content), Vec::as_slice)
        {
            match content {
                Content::Request(bytes) => call.request(bytes, &mut sink),
                Content::Response(bytes) => call.response(bytes, &mut sink),
                Content::Refusal(text) => call.failure(text.clone(), false, &mut sink),
                Content::End => call.end(&mut sink),
            }
        }
        lines[index] = Some(sink.lines);
    }
    lines
}

impl Traffic {
    /// Omits the lists with which a run waits for the end of its last lease.
    pub fn load() -> Traffic {
        let lines = BufReader::new(GzDecoder::new(CAPTURE)).lines();
        let mut packets: Vec<Packet> =
            lines.map(|line| serde_json::from_str(&line.unwrap()).unwrap()).collect();
        let last_grant =
            packets.iter().rfind(|it| it.method.ends_with("/LeaseGrant")).unwrap().call;
        packets.retain(|it| it.call < last_grant || !it.method.ends_with("/LeaseLeases"));
        let lines = convert(&packets, &Edit::new(), |_| true).into_iter().flatten().collect();
        Traffic { lines, packets }
    }

    /// False for a packet that the recorder ignores, such as a status.
    pub fn is_recorded(&self, index: usize) -> bool {
        !self.lines[index].is_empty() || self.packets[index].method.ends_with("/RangeStream")
    }

    /// Returns the lines of the first `count` packets.
    pub fn record(&self, edit: &Edit, count: usize) -> impl Iterator<Item = Line> {
        let begin = Note::Begin { prefix: "verify/".to_owned(), members: Vec::new() };
        let notes = [begin, Note::Calm { from: 0, to: u64::MAX }];
        let notes = notes.map(|note| Line { note: Some(note), ..Line::default() });
        let calls = BTreeSet::from_iter(edit.keys().map(|index| self.packets[*index].call));
        let edited = convert(&self.packets, edit, |call| calls.contains(&call)).into_iter();
        let lines = edited
            .zip(&self.lines)
            .take(count)
            .flat_map(|(new, old)| new.unwrap_or_else(|| old.clone()));
        notes.into_iter().chain(lines)
    }
}
