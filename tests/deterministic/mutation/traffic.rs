//! The captured messages, and their way through the recorder's conversion into a history.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};

use flate2::read::GzDecoder;
use kvraft_checker::history::Reader;
use kvraft_checker::history::message::{Header, Line, Note};
use kvraft_trial::recorder::etcd_messages;
use serde::Deserialize;

use super::mutants::Edit;

/// `tests/live/commands/verify_traffic.rs` writes this file.
const CAPTURE: &[u8] = include_bytes!("../../data/verify-traffic.jsonl.gz");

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
}

pub struct Traffic {
    pub packets: Vec<Packet>,
    /// Lines of each packet without a mutation.
    lines: Vec<String>,
}

impl Packet {
    fn to_lines(&self, content: &Content) -> String {
        let line = Line { id: self.call, time: self.time, ..Line::default() };
        let responses = match content {
            Content::Request(bytes) => {
                let request = etcd_messages::request(&self.method, bytes);
                return Line { node: Some(1), request, ..line }.to_text();
            }
            Content::Response(bytes) => etcd_messages::responses(&self.method, bytes),
            Content::Refusal(text) => {
                vec![(Header::default(), etcd_messages::failure(text.clone(), false))]
            }
        };
        let line = |(header, response)| Line { header, response: Some(response), ..line.clone() };
        responses.into_iter().map(|it| line(it).to_text()).collect()
    }
}

impl Traffic {
    /// Omits the calls that the recorder ignores, such as those for a status, and the lists with
    /// which a run waits for the end of its last lease.
    pub fn load() -> Traffic {
        let lines = BufReader::new(GzDecoder::new(CAPTURE)).lines();
        let packets = lines.map(|line| serde_json::from_str::<Packet>(&line.unwrap()).unwrap());
        let mut calls = BTreeSet::new();
        let mut packets = Vec::from_iter(packets.filter(|packet| match &packet.content {
            Content::Request(bytes) => {
                etcd_messages::request(&packet.method, bytes).is_some() && calls.insert(packet.call)
            }
            _ => calls.contains(&packet.call),
        }));
        let last_grant =
            packets.iter().rfind(|it| it.method.ends_with("/LeaseGrant")).unwrap().call;
        packets.retain(|it| it.call < last_grant || !it.method.ends_with("/LeaseLeases"));
        Traffic { lines: packets.iter().map(|it| it.to_lines(&it.content)).collect(), packets }
    }

    pub fn record(&self, edit: &Edit) -> Reader {
        let mut reader = Reader::default();
        let mut read =
            |lines: &str| lines.lines().for_each(|it| reader.line(it.as_bytes()).unwrap());
        let begin = Note::Begin { prefix: "verify/".to_owned(), members: Vec::new() };
        for note in [begin, Note::Calm { from: 0, to: u64::MAX }] {
            read(&Line { note: Some(note), ..Line::default() }.to_text());
        }
        for (index, packet) in self.packets.iter().enumerate() {
            match edit.get(&index) {
                Some(contents) => contents.iter().for_each(|it| read(&packet.to_lines(it))),
                None => read(&self.lines[index]),
            }
        }
        reader
    }
}
