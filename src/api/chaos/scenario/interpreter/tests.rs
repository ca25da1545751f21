use super::*;
use crate::scenario::spanned::SpannedText;
use crate::scenario::trigger::Moment;

const SECOND: Duration = Duration::from_secs(1);

fn step(text: &str) -> Step {
    let action =
        crate::scenario::action::parse(SpannedText { text, at: 0 }, &mut Default::default());
    Step::next(action.unwrap())
}

fn named(name: &str, text: &str) -> Step {
    Step { name: Some(name.to_owned()), ..step(text) }
}

fn start(steps: &[Step]) -> Interpreter {
    Interpreter::new(steps, String::new(), Observation::default(), SECOND)
}

/// Begins the step that is due at this time.
fn advance(interpreter: &mut Interpreter, now: Duration) -> Option<Command> {
    interpreter.observe(Observation { now, is_ready: true, ..Observation::default() });
    let (_, step) = interpreter.due()?;
    let command = interpreter.command(&step, &Roles::of_five_nodes(Some(1))).unwrap();
    interpreter.begun();
    Some(command)
}

#[test]
fn a_cluster_is_not_ready_right_after_a_step() {
    let mut interpreter = start(&[step("kill 2"), Step::awaiting(Condition::Ready, None)]);
    assert!(advance(&mut interpreter, SECOND).is_some());
    assert!(advance(&mut interpreter, SECOND * 3 / 2).is_none());
    assert!(advance(&mut interpreter, SECOND * 2).is_some());
}

#[test]
fn a_step_is_left_out_only_after_its_patience() {
    let refused = Step { patience: Some(SECOND), ..step("kill 2") };
    let unmet = Step::awaiting(Condition::Writes(1), Some(SECOND));
    let mut interpreter = start(&[unmet, refused, step("kill 3")]);
    assert!(advance(&mut interpreter, SECOND / 2).is_none());
    for (seconds, index, is_left_out) in [(1, 1, false), (2, 1, true), (900, 2, false)] {
        interpreter.observe(Observation { now: SECOND * seconds, ..Observation::default() });
        assert_eq!(interpreter.due().map(|(index, _)| index), Some(index));
        assert_eq!(interpreter.refused("no".to_owned()), is_left_out);
    }
    assert_eq!(interpreter.waits_for(), Some((2, "no".to_owned())));
}

#[test]
fn the_wait_after_an_awaited_step_counts_from_its_end() {
    let awaited = Step { is_awaited: true, ..step("snapshot now") };
    let mut interpreter = start(&[awaited, step("kill 2").after(SECOND)]);
    assert!(advance(&mut interpreter, SECOND).is_some());
    interpreter.observe(Observation { now: SECOND * 5, requests: 1, ..Observation::default() });
    assert!(interpreter.due().is_none());
    assert!(advance(&mut interpreter, SECOND * 6).is_none());
    assert!(advance(&mut interpreter, SECOND * 7).is_some());
}

#[test]
fn a_heal_keeps_the_faults_that_it_does_not_mean() {
    let by_name = Healed::Named("a".to_owned());
    for (healed, expected) in [(Healed::All, &[][..]), (by_name, &[1, 2]), (Healed::Earlier, &[2])]
    {
        let heal = Step::next(StepAction::Heal(healed));
        let mut interpreter =
            start(&[named("a", "kill 2"), named("b", "kill 3"), step("kill 4"), heal]);
        let last = std::iter::from_fn(|| advance(&mut interpreter, SECOND)).last();
        let Some(Command::Heal { kept }) = last else { panic!("{last:?}") };
        assert_eq!(Vec::from_iter(kept), expected);
    }
}

#[test]
fn the_winner_of_a_moment_is_the_leader_until_new_steps_follow() {
    let target = |command| match command {
        Some(Command::Fault(injection)) => injection.spec.to_string(),
        other => panic!("{other:?}"),
    };
    let vote = Step::awaiting(Condition::Moment(Moment::Vote), None);
    let mut interpreter = start(&[vote, step("isolate leader")]);
    assert!(advance(&mut interpreter, SECOND).is_none());
    interpreter.fulfil(Some(NodeId(4)));
    advance(&mut interpreter, SECOND);
    assert!(target(advance(&mut interpreter, SECOND)).contains('4'));
    interpreter.continue_with(vec![step("isolate leader")]);
    assert!(target(advance(&mut interpreter, SECOND)).contains("leader"));
}
