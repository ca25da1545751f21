//! Tests of recordings and their replay: complete, cut short, damaged and falsified.

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use kvraft_consensus::raft::{Message, Raft};
use kvraft_core_api::{
    Config, Configuration, Consensus, Effect, Entry, Input, Payload, PersistedState, Proposal,
    SnapshotMetadata,
};
use kvraft_types::{ClusterId, Instant, LogIndex, NodeId, RequestId, Term, WriteId};

type Recorded = Record<Input<Raft>, Raft>;

/// Core that receives inputs, and the recording of them.
struct RecordedCore {
    core: Raft,
    now: Instant,
    records: Vec<Recorded>,
}

fn state(core: &Raft, now: Instant) -> State {
    State { digest: digest::of(core), now, unix: 1_000 + now.0.as_nanos() as u64 }
}

impl RecordedCore {
    /// Returns one of `voters` members, which has received nothing from the others.
    fn new(voters: u64) -> RecordedCore {
        let configuration =
            Configuration { voters: (1..=voters).map(NodeId).collect(), ..Default::default() };
        let saved = PersistedState {
            hard_state: Default::default(),
            snapshot: SnapshotMetadata { configuration, ..Default::default() },
            log_start: (LogIndex(0), Term(0)),
            configurations: Vec::new(),
            term_runs: Vec::new(),
            last_index: LogIndex(0),
        };
        let now = Instant::from_millis(1_000);
        let core = Raft::recover(now, Config::new(NodeId(1), 7), saved);
        let begin = Record::Checkpoint { state: state(&core, now), core: core.clone() };
        RecordedCore { core, now, records: vec![begin] }
    }

    /// Passes an input to the core, and answers those of its effects that need an answer.
    fn feed(&mut self, input: Input<Raft>) {
        let mut inputs = std::collections::VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            self.now = self.now + std::time::Duration::from_micros(100);
            self.records.push(Record::Step { now: self.now, input: input.clone() });
            let effects = self.core.step(self.now, input);
            self.records.push(Record::Effects { digest: digest::of(&effects) });
            for effect in effects {
                match effect {
                    Effect::Persist(persist) => {
                        inputs.push_back(Input::Persisted { seq: persist.seq });
                    }
                    Effect::Apply { entries, .. } => {
                        let last = entries.last().map(|entry| entry.index).unwrap_or_default();
                        inputs.push_back(Input::Applied { index: last });
                    }
                    _ => {}
                }
            }
        }
    }

    fn wait(&mut self) {
        self.now = self.core.next_deadline().unwrap().max(self.now);
        self.feed(Input::Elapsed);
    }

    fn put(&mut self, value: &str) {
        let command = Bytes::copy_from_slice(value.as_bytes());
        self.feed(Input::Propose(vec![Proposal { ticket: RequestId(1), command }]));
    }

    fn end(mut self) -> Vec<Recorded> {
        self.records.push(Record::End(state(&self.core, self.now)));
        self.records
    }

    /// Returns the only member of a cluster, as leader with committed entries.
    fn leader() -> RecordedCore {
        let mut recorded = RecordedCore::new(1);
        recorded.wait();
        assert_eq!(recorded.core.leader(), Some(NodeId(1)));
        recorded.put("first");
        recorded.records.push(Record::State(state(&recorded.core, recorded.now)));
        recorded.put("second");
        recorded.wait();
        recorded
    }
}

fn header() -> Header {
    let (cluster, node) = (ClusterId(9), NodeId(1));
    Header {
        cluster,
        node,
        build: "b".into(),
        core: Raft::FINGERPRINT.into(),
        life: 5,
        first_step: 0,
    }
}

/// Returns a file with one block for each record.
fn file(records: &[Recorded]) -> Vec<u8> {
    let mut file = begin_file(&header());
    for record in records {
        let mut bytes = Vec::new();
        write_record(record, &mut bytes);
        file.extend_from_slice(&block(&bytes));
        file.extend_from_slice(&bytes);
    }
    file
}

fn read(file: &[u8]) -> Vec<Result<Recorded, Damage>> {
    Reader::<Raft>::open(file).unwrap().1.collect()
}

fn replayed(file: &[u8]) -> Replayed {
    replay(Reader::<Raft>::open(file).unwrap().1, &mut |_| {})
}

#[test]
fn a_replay_reproduces_the_recorded_run() {
    let recorded = RecordedCore::leader();
    let steps = recorded.records.iter().filter(|it| matches!(it, Record::Step { .. })).count();
    let end = state(&recorded.core, recorded.now);
    let file = file(&recorded.end());
    let mut seen = Vec::new();
    let replayed = replay(Reader::<Raft>::open(&file).unwrap().1, &mut |step| {
        seen.push((step.unix, step.core.checkpoint().commit_index));
    });
    assert_eq!(replayed.ending, Ending::Whole);
    assert_eq!((replayed.steps, replayed.states), (steps as u64, 3));
    assert_eq!(replayed.reached, Some(end));
    assert_eq!(seen.len(), steps);
    assert_eq!(seen.last().unwrap(), &(end.unix, LogIndex(3)));
    assert_eq!(replayed.span, Some((seen[0].0, end.unix)));
}

#[test]
fn a_changed_input_is_detected_at_its_step() {
    let mut records = RecordedCore::leader().end();
    let forged = Bytes::from_static(b"forged");
    let mut steps = 0;
    for record in &mut records {
        let Record::Step { input, .. } = record else { continue };
        if let Input::Propose(proposals) = input
            && proposals[0].command == "second"
        {
            proposals[0].command = forged;
            break;
        }
        steps += 1;
    }
    let replayed = replayed(&file(&records));
    assert!(
        matches!(replayed.ending, Ending::Diverged(Divergence::Effects { .. })),
        "{replayed:?}"
    );
    assert_eq!(replayed.steps, steps);
}

#[test]
fn a_state_that_was_changed_is_found_before_any_step() {
    let mut records = RecordedCore::leader().end();
    let Record::Checkpoint { core, .. } = &mut records[0] else { panic!() };
    *core = RecordedCore::new(3).core;
    let replayed = replayed(&file(&records));
    assert!(matches!(replayed.ending, Ending::Diverged(Divergence::State { .. })), "{replayed:?}");
    assert_eq!((replayed.steps, replayed.reached), (0, None));
}

#[test]
fn the_step_that_ended_the_node_ends_the_replay() {
    let unrequested = Input::Persisted { seq: WriteId(999) };
    let mut recorded = RecordedCore::leader();
    let step = Record::Step { now: recorded.now, input: unrequested };
    recorded.records.push(step);
    let Ending::Died { why } = replayed(&file(&recorded.records)).ending else { panic!() };
    assert!(why.contains("a write that was never requested"), "{why}");
    // It is an error if the recording claims that the node continued, or that a harmless step
    // stopped it.
    recorded.records.push(Record::Effects { digest: 0 });
    let ending = replayed(&file(&recorded.records)).ending;
    assert!(matches!(ending, Ending::Diverged(Divergence::Panicked { .. })), "{ending:?}");
    let mut recorded = RecordedCore::leader();
    recorded.records.pop();
    let ending = replayed(&file(&recorded.records)).ending;
    assert_eq!(ending, Ending::Diverged(Divergence::Survived));
}

#[test]
fn records_in_an_invalid_order_are_reported() {
    let records = RecordedCore::leader().end();
    let [begin, step, effects, ..] = &records[..] else { panic!() };
    for wrong in [
        vec![step],
        vec![begin, begin],
        vec![begin, effects],
        vec![begin, step, step],
        vec![begin, step, begin],
    ] {
        let wrong: Vec<_> = wrong.into_iter().cloned().collect();
        let ending = replayed(&file(&wrong)).ending;
        assert_eq!(ending, Ending::Diverged(Divergence::Nonsense));
    }
}

#[test]
fn a_truncated_file_is_replayed_up_to_its_end() {
    let file = file(&RecordedCore::leader().end());
    let whole = replayed(&file);
    let (mut steps, begins) = (0, begin_file(&header()).len());
    for length in 0..file.len() {
        let cut = &file[..length];
        if length < begins {
            assert!(Reader::<Raft>::open(cut).is_err(), "{length}");
            continue;
        }
        let replayed = replayed(cut);
        assert!(replayed.steps >= steps && replayed.steps <= whole.steps, "{length}");
        steps = replayed.steps;
        let is_cut = matches!(
            replayed.ending,
            Ending::Open
                | Ending::Damaged(Damage::Torn { .. })
                // Here each record is a block of its own, so a file may end between a step and its
                // effects. A node's file does not.
                | Ending::Diverged(Divergence::Survived)
        );
        assert!(is_cut, "{length}: {replayed:?}");
    }
}

#[test]
fn a_flipped_bit_is_detected() {
    let file = file(&RecordedCore::leader().end());
    for byte in 0..file.len() {
        let mut flipped = file.clone();
        flipped[byte] ^= 1 << (byte % 8);
        let Ok((_, records)) = Reader::<Raft>::open(&flipped) else { continue };
        let ending = replay(records, &mut |_| {}).ending;
        assert!(matches!(ending, Ending::Damaged(_)), "{byte}: {ending:?}");
    }
}

#[test]
fn another_format_and_another_core_are_refused() {
    let open = |file: &[u8]| Reader::<Raft>::open(file).map(drop).unwrap_err();
    assert_eq!(open(b"something else entirely"), Unreadable::NoRecord);
    let mut newer = begin_file(&header());
    newer[8] += 1;
    assert_eq!(open(&newer), Unreadable::Version(FORMAT + 1));
    let other = Header { core: "0123456789abcdef".into(), ..header() };
    let why = open(&begin_file(&other)).to_string();
    assert!(why.contains("another core: build b, core 0123456789abcdef"), "{why}");
}

/// Generates any input that a core may receive, valid or not.
fn input() -> impl Strategy<Value = Input<Raft>> {
    let small = 0..4_u64;
    let node = (1..4_u64).prop_map(NodeId);
    let entries = (1..4_u64, 0..3_usize, 1..4_u64).prop_map(|(from, count, term)| {
        let entry = |at| {
            let payload = Payload::Command(Bytes::from(vec![at as u8; 20]));
            Entry { term: Term(term), index: LogIndex(from + at), payload }
        };
        (0..count as u64).map(entry).collect::<Vec<_>>()
    });
    let append = (small.clone(), small.clone(), small.clone(), entries).prop_map(
        |(term, prev, commit, entries)| Message::AppendEntries {
            term: Term(term),
            prev_log_index: LogIndex(prev),
            prev_log_term: Term(prev.min(1)),
            entries,
            leader_commit: LogIndex(commit),
            round: commit,
        },
    );
    let vote = (small.clone(), small).prop_map(|(term, last)| Message::RequestVote {
        term: Term(term),
        last_log_index: LogIndex(last),
        last_log_term: Term(last.min(1)),
        transfer: false,
    });
    let granted = (1..4_u64, any::<bool>())
        .prop_map(|(term, granted)| Message::RequestVoteReply { term: Term(term), granted });
    let message = prop_oneof![append, vote, granted];
    prop_oneof![
        Just(Input::Elapsed),
        Just(Input::Campaign),
        (node, message).prop_map(|(from, message)| Input::Receive { from, message }),
        any::<u8>().prop_map(|byte| Input::Propose(vec![Proposal {
            ticket: RequestId(u64::from(byte)),
            command: Bytes::from(vec![byte; 9]),
        }])),
        any::<u64>().prop_map(|ticket| Input::Read { ticket: RequestId(ticket) }),
    ]
}

proptest! {
    #[test]
    fn recordings_round_trip_and_replay(
        inputs in prop::collection::vec(input(), 1..40),
    ) {
        let mut recorded = RecordedCore::new(3);
        for input in inputs {
            match input {
                Input::Elapsed => recorded.wait(),
                input => recorded.feed(input),
            }
        }
        let records = recorded.end();
        let file = file(&records);
        let read: Result<Vec<_>, _> = read(&file).into_iter().collect();
        prop_assert_eq!(read, Ok(records));
        prop_assert_eq!(replayed(&file).ending, Ending::Whole);
    }

    #[test]
    fn arbitrary_bytes_never_cause_a_panic(
        bytes in prop::collection::vec(any::<u8>(), 0..300),
    ) {
        let mut file = begin_file(&header());
        file.extend_from_slice(&block(&bytes));
        file.extend_from_slice(&bytes);
        let _ = replayed(&file);
    }
}
