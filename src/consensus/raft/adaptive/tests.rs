//! Server 1 of three, with scripted peers. `tests/deterministic/replica` tests whole groups.

use super::*;

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Lets server 1 lead for 20 seconds. `round_trip` gives the delay of the ping of each millisecond,
/// and both peers send `report`. Returns the server, and the second in which it has handed over.
fn lead(round_trip: fn(u64) -> u64, report: Report) -> (Adaptive, Option<u64>) {
    let id = NodeId(1);
    let group = &Configuration { voters: [1, 2, 3].map(NodeId).into(), ..Default::default() };
    let mut server = Adaptive::new(Instant::default(), &Config::new(id, 7), true);
    let mut answers: Vec<(u64, NodeId, Instant)> = Vec::new();
    for millis in 0..20_000 {
        let view = &View {
            now: Instant::from_millis(millis),
            id,
            group,
            term: Term(2),
            leader: Some(id),
            leads_since: Some(Instant::default()),
            is_transferring: false,
            may_campaign: true,
            election_timeout: ms(300),
        };
        for (_, from, sent) in answers.extract_if(.., |(due, ..)| *due <= millis) {
            server.note_answer(view, from, sent, Duration::ZERO);
            server.note_report(view, from, report);
        }
        for decision in server.tick(view, Some(NodeId(2))) {
            match decision {
                Decision::Ping(to) => answers.push((millis + round_trip(millis), to, view.now)),
                Decision::Report(..) => {}
                Decision::HandOver { .. } => return (server, Some(millis / 1000)),
            }
        }
    }
    (server, None)
}

fn peers(commit: u64) -> Report {
    Report { commit: Some(ms(commit)), disk: Some(ms(1)), ..Report::default() }
}

#[test]
fn only_a_large_and_lasting_difference_moves_a_leader() {
    assert_eq!(lead(|_| 100, peers(2)).1, Some(2));
    assert_eq!(lead(|_| 100, peers(60)).1, Some(5), "a smaller difference must last longer");
    assert_eq!(lead(|_| 100, peers(90)).1, None);
    assert_eq!(lead(|at| if at % 10_000 < 1_000 { 100 } else { 1 }, peers(2)).1, None);
}

#[test]
fn after_a_needless_handover_only_a_much_slower_leader_leaves() {
    let baseline = Some(report::Baseline { commit: ms(100), throughput: Some(1 << 20) });
    assert_eq!(lead(|_| 150, Report { baseline, ..peers(2) }).1, None);
    assert!(lead(|_| 300, Report { baseline, ..peers(2) }).1.is_some());
}

#[test]
fn a_timeout_is_twice_the_round_trip_until_the_answers_are_quick_again() {
    let growth = |round_trip| lead(round_trip, peers(900)).0.growth(Some(NodeId(2)), ms(150));
    assert_eq!(growth(|_| 400), ms(650));
    assert_eq!(growth(|at| if at < 19_000 { 400 } else { 1 }), ms(0));
}
