//! Random input: nothing panics, and accepted JSON keeps its meaning when it is written again.

use super::descriptors::descriptors;
use super::json_decoder::read;
use super::json_encoder::JsonEncoder;
use kvraft_types::Random;

const SAMPLES: &[(&str, &str)] = &[
    (
        "/etcdserverpb.KV/Range",
        concat!(
            r#"{"key":"Zm9v","rangeEnd":"Zm9w","limit":"5","revision":-1,"sort_order":"DESCEND","#,
            r#""sort_target":3,"serializable":true,"min_mod_revision":null}"#
        ),
    ),
    (
        "/etcdserverpb.KV/Txn",
        concat!(
            r#"{"compare":[{"key":"Zm9v","target":"VERSION","version":"1"},null],"success":"#,
            r#"[{"requestPut":{"key":"Zm9v","value":"YmFy"}},{"request_txn":{"failure":[{}]}}],"#,
            r#""x":[{"\u0041\"":1e5}]}"#
        ),
    ),
    (
        "/etcdserverpb.Watch/Watch",
        r#"{"create_request":{"key":"dw==","filters":["NOPUT",1,0],"watch_id":"-7"}} {}"#,
    ),
    (
        "/etcdserverpb.Cluster/MemberAdd",
        "{\"peerURLs\":[\"http://a\\n\",\"ü\"],\"isLearner\":true}",
    ),
];

/// Returns a sample with a few changes: cuts, repeated parts, and characters with a meaning in
/// JSON.
fn mutate(random: &mut Random, sample: &str) -> Vec<u8> {
    const PARTS: &[u8] = b"{}[]:,\"\\ 019-.eE+=/ntu\xff\x00\xc3";
    let mut text = sample.as_bytes().to_vec();
    for _ in 0..random.below(6) {
        let position = random.below(text.len() as u64 + 1) as usize;
        match random.below(4) {
            0 => text.truncate(position),
            1 => text.insert(position, PARTS[random.below(PARTS.len() as u64) as usize]),
            2 => drop(text.get(position).is_some().then(|| text.remove(position))),
            _ => {
                let end = (position + random.below(20) as usize).min(text.len());
                text.extend_from_within(position..end);
            }
        }
    }
    text
}

#[test]
fn mutated_json_is_refused_or_round_trips() {
    let mut random = Random::from_seed(7);
    let (mut taken, mut refused) = (0, 0);
    for round in 0..20_000 {
        let (method, sample) = SAMPLES[round % SAMPLES.len()];
        let message = descriptors().method(method).unwrap().input;
        let text = mutate(&mut random, sample);
        let Ok(wire) = read(descriptors(), message, &text) else {
            refused += 1;
            continue;
        };
        taken += 1;
        let mut again = String::new();
        let mut writer = JsonEncoder::new(descriptors(), message, wire.clone().into()).unwrap();
        assert_eq!(writer.write(&mut again, usize::MAX), Ok(true));
        let meaning = read(descriptors(), message, again.as_bytes());
        assert_eq!(meaning, Ok(wire), "{} was re-encoded as {again}", text.escape_ascii());
    }
    assert!(taken > 2000 && refused > 2000, "{taken} were accepted, {refused} refused");
}

/// The same for messages from the services: damaged bytes are rejected or become valid JSON.
#[test]
fn corrupt_protobuf_is_refused_or_becomes_valid_json() {
    let mut random = Random::from_seed(8);
    let (mut written, mut refused) = (0, 0);
    for round in 0..20_000 {
        let (method, sample) = SAMPLES[round % SAMPLES.len()];
        let message = descriptors().method(method).unwrap().input;
        let mut wire = read(descriptors(), message, sample.as_bytes()).unwrap();
        for _ in 0..random.below(3) {
            let position = random.below(wire.len() as u64) as usize;
            wire[position] = random.below(256) as u8;
        }
        let writer = JsonEncoder::new(descriptors(), message, wire.into());
        let text = writer.and_then(|mut writer| {
            let mut text = String::new();
            writer.write(&mut text, usize::MAX).map(|_| text)
        });
        match text {
            Ok(text) => {
                serde_json::from_str::<serde_json::Value>(&text).expect("the output is valid JSON");
                written += 1;
            }
            Err(_) => refused += 1,
        }
    }
    assert!(written > 2000 && refused > 2000, "{written} were written, {refused} refused");
}
