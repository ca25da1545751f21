use super::*;

const GRACE: Duration = Duration::from_secs(5);

fn at(millis: u64) -> Instant {
    Instant::from_millis(millis)
}

/// Returns a node that runs and responds.
fn running() -> Lifecycle {
    let mut node = Lifecycle::new(Supervision::default(), 0, None);
    assert_eq!(node.up(), [LifecycleAction::Spawn(StartReason::Up)]);
    assert_eq!(node.state(), State::Starting);
    node.spawned(7, StartReason::Up);
    node.answered();
    assert_eq!(node.state(), State::Running);
    node
}

/// Returns the signals and starts in `actions`, without the events.
fn without_events(actions: Vec<LifecycleAction>) -> Vec<LifecycleAction> {
    actions.into_iter().filter(|action| !matches!(action, LifecycleAction::Record(_))).collect()
}

fn crash(node: &mut Lifecycle, now: u64) -> Vec<LifecycleAction> {
    without_events(node.exited(at(now), Exit::Code(1), "oops"))
}

#[test]
fn restarts_back_off_after_the_first_and_stop_at_the_fifth_crash() {
    let mut node = running();
    assert_eq!(crash(&mut node, 1000), [LifecycleAction::Spawn(StartReason::Died)]);
    let mut now = 1000;
    for delay in [100, 200, 400] {
        node.spawned(8, StartReason::Died);
        assert_eq!(crash(&mut node, now), []);
        assert_eq!(node.state(), State::BackingOff);
        assert_eq!(node.next_start(), Some(at(now + delay)));
        assert_eq!(node.elapsed(at(now + delay - 1)), []);
        now += delay;
        assert_eq!(
            without_events(node.elapsed(at(now))),
            [LifecycleAction::Spawn(StartReason::Died)]
        );
    }
    node.spawned(9, StartReason::Died);
    assert_eq!(crash(&mut node, now), []);
    assert_eq!(node.state(), State::CrashLooping);
    assert_eq!(node.restarts(), 4);
    assert_eq!(node.next_deadline(), None, "only an operator can restart it now");
    assert_eq!(
        node.problem().unwrap(),
        "5 crashes within 30s; the last: it exited unexpectedly (exit code 1): oops"
    );
    // A start by an operator resets the count of crashes.
    assert_eq!(
        without_events(node.act(at(now), Action::Start, GRACE).unwrap()),
        [LifecycleAction::Spawn(StartReason::Asked)]
    );
    node.spawned(10, StartReason::Asked);
    assert_eq!(crash(&mut node, now), [LifecycleAction::Spawn(StartReason::Died)]);
}

#[test]
fn old_crashes_do_not_count() {
    let mut node = running();
    for n in 0..20 {
        assert_eq!(
            crash(&mut node, n * 30_001),
            [LifecycleAction::Spawn(StartReason::Died)],
            "death {n}"
        );
        node.spawned(8, StartReason::Died);
    }
}

#[test]
fn the_backoff_is_capped() {
    let policy = Supervision { crash_loop_deaths: 1000, ..Supervision::default() };
    assert_eq!(backoff(&policy, 6), Duration::from_millis(1600));
    assert_eq!(backoff(&policy, 9), Duration::from_secs(5));
    assert_eq!(backoff(&policy, 900), Duration::from_secs(5));
}

#[test]
fn requested_kills_do_not_count_as_crashes() {
    let mut node = running();
    for n in 0..20 {
        let actions = node.act(at(n), Action::Kill, GRACE).unwrap();
        assert_eq!(without_events(actions), [LifecycleAction::Send(Signal::Kill)]);
        let actions = node.exited(at(n), Exit::Signal(9), "");
        assert_eq!(without_events(actions), [LifecycleAction::Spawn(StartReason::Killed)]);
        node.spawned(8, StartReason::Killed);
    }
    assert_eq!(node.restarts(), 0);
    assert_eq!(node.last_exit(), Some("signal 9 (SIGKILL)"));
    // The next such death was not requested, so it counts.
    node.answered();
    node.exited(at(99), Exit::Signal(9), "");
    assert_eq!(node.restarts(), 1);
}

#[test]
fn a_stopped_node_stays_down_until_it_is_started() {
    let mut node = running();
    let actions = node.act(at(0), Action::Stop, GRACE).unwrap();
    assert_eq!(actions, [LifecycleAction::Send(Signal::Terminate)]);
    assert!(node.stays_down());
    assert_eq!(node.elapsed(at(4_999)), []);
    let actions = node.exited(at(5), Exit::Code(0), "");
    assert_eq!(without_events(actions), []);
    assert_eq!(node.state(), State::Stopped);
    assert_eq!(node.elapsed(at(1_000_000)), []);
    assert!(node.act(at(6), Action::Stop, GRACE).unwrap().is_empty(), "it is stopped");
    assert_eq!(
        node.act(at(6), Action::Kill, GRACE).unwrap_err().to_string(),
        "it has no process to kill now: it is stopped"
    );
    assert_eq!(
        without_events(node.act(at(7), Action::Start, GRACE).unwrap()),
        [LifecycleAction::Spawn(StartReason::Asked)]
    );
    assert!(!node.stays_down());
}

#[test]
fn a_node_that_does_not_stop_is_killed_once_after_the_grace_period() {
    let mut node = running();
    node.act(at(0), Action::Stop, GRACE).unwrap();
    assert_eq!(node.elapsed(at(5_000)), [LifecycleAction::Send(Signal::Kill)]);
    assert_eq!(node.elapsed(at(6_000)), []);
    let actions = node.exited(at(6_000), Exit::Signal(9), "");
    let expected =
        LifecycleAction::Record(NodeEvent::StoppedByForce { grace: GRACE, output: String::new() });
    assert_eq!(actions, [expected]);
    assert_eq!(node.expired_grace(), Some(GRACE));
}

#[test]
fn the_last_of_overlapping_starts_and_stops_wins() {
    let mut node = running();
    node.act(at(0), Action::Stop, GRACE).unwrap();
    node.act(at(1), Action::Start, GRACE).unwrap();
    assert_eq!(
        without_events(node.exited(at(2), Exit::Code(0), "")),
        [LifecycleAction::Spawn(StartReason::Asked)]
    );

    let mut node = running();
    node.act(at(0), Action::Restart, GRACE).unwrap();
    node.act(at(1), Action::Stop, GRACE).unwrap();
    assert_eq!(without_events(node.exited(at(2), Exit::Code(0), "")), []);
    assert_eq!(node.state(), State::Stopped);
}

#[test]
fn a_stop_cancels_a_pending_start() {
    let mut node = running();
    crash(&mut node, 0);
    node.spawned(8, StartReason::Died);
    crash(&mut node, 0);
    assert_eq!(node.state(), State::BackingOff);
    node.act(at(1), Action::Stop, GRACE).unwrap();
    assert_eq!(node.state(), State::Stopped);
    assert_eq!(node.elapsed(at(10_000)), []);

    // A stop also reaches a node whose process does not exist yet. The late result of the spawn
    // must be ignored.
    let mut node = Lifecycle::new(Supervision::default(), 0, None);
    node.up();
    node.act(at(0), Action::Stop, GRACE).unwrap();
    assert_eq!(node.state(), State::Stopped);
    assert_eq!(node.spawn_failed(at(1), "no such file", true), []);
    assert_eq!(node.state(), State::Stopped);
}

#[test]
fn a_node_that_refuses_to_run_is_not_restarted() {
    let mut node = running();
    let actions = node.exited(at(0), Exit::Code(EXIT_REFUSED), "log/1.seg is corrupt\n");
    assert_eq!(without_events(actions), []);
    assert_eq!(node.state(), State::CrashLooping);
    assert_eq!(node.problem(), Some("it refuses to run: log/1.seg is corrupt"));
}

#[test]
fn a_failed_spawn_is_retried_unless_the_error_is_permanent() {
    let mut node = Lifecycle::new(Supervision::default(), 0, None);
    node.up();
    assert_eq!(
        without_events(node.spawn_failed(at(0), "no memory", false)),
        [LifecycleAction::Spawn(StartReason::Died)]
    );
    assert_eq!(without_events(node.spawn_failed(at(0), "no such file", true)), []);
    assert_eq!(node.state(), State::CrashLooping);
}

#[test]
fn a_paused_node_is_not_unresponsive_and_stopping_wakes_it() {
    let mut node = running();
    let actions = node.act(at(0), Action::Pause, GRACE).unwrap();
    assert_eq!(without_events(actions), [LifecycleAction::Send(Signal::Pause)]);
    assert_eq!(node.silent(Duration::from_secs(2)), []);
    assert_eq!(node.state(), State::Paused);
    let actions = node.act(at(1), Action::Stop, GRACE).unwrap();
    assert_eq!(
        actions,
        [LifecycleAction::Send(Signal::Terminate), LifecycleAction::Send(Signal::Continue)]
    );

    let mut node = running();
    node.act(at(0), Action::Pause, GRACE).unwrap();
    assert_eq!(
        without_events(node.act(at(1), Action::Resume, GRACE).unwrap()),
        [LifecycleAction::Send(Signal::Continue)]
    );
    assert_eq!(node.state(), State::Running);
    assert!(node.act(at(2), Action::Resume, GRACE).unwrap().is_empty());
}

#[test]
fn an_unresponsive_node_is_reported_but_not_killed() {
    let mut node = running();
    assert_eq!(without_events(node.silent(Duration::from_secs(2))), []);
    assert_eq!(node.state(), State::Unresponsive);
    assert_eq!(node.next_deadline(), None);
    node.answered();
    assert_eq!(node.state(), State::Running);
    assert_eq!(node.problem(), None);
}

#[test]
fn external_pauses_and_resumes_are_detected() {
    let mut node = running();
    node.seen_paused();
    assert_eq!(node.state(), State::Paused);
    node.answered();
    assert_eq!(node.state(), State::Running);
    let mut adopted = Lifecycle::new(Supervision::default(), 3, None);
    adopted.adopted(true);
    assert_eq!((adopted.state(), adopted.restarts()), (State::Paused, 3));
}

#[test]
fn exits_are_named() {
    assert_eq!(Exit::Signal(11).to_string(), "signal 11 (SIGSEGV)");
    assert_eq!(Exit::Code(78).to_string(), "exit code 78");
    assert_eq!(Exit::Unknown.to_string(), "unknown");
}

#[test]
fn forgotten_crashes_do_not_count_towards_a_crash_loop() {
    let mut node = running();
    for _ in 0..4 {
        crash(&mut node, 1000);
        node.elapsed(at(2000));
        node.spawned(8, StartReason::Died);
    }
    node.forget_crashes();
    assert_eq!(crash(&mut node, 2000), [LifecycleAction::Spawn(StartReason::Died)]);
}
