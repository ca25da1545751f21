//! Continuation of a run from any of its steps.

use serde::Serialize;

use crate::stepper::command::Line;
use crate::stepper::comparison::Comparison;
use crate::stepper::frame::Frame;
use crate::stepper::interpreter::Interpreter;

/// Number of steps between two saved states.
const INTERVAL: usize = 16;

/// Saves states of the latest run, so that a move takes no longer late in a run than early.
#[derive(Default)]
pub struct Replayer {
    /// The commands of each interval, and the state after them.
    saved: Vec<(Vec<String>, Interpreter)>,
}

#[derive(Debug, Serialize)]
pub struct Continuation {
    pub frames: Vec<Frame>,
    /// Present if the move solves a challenge.
    pub comparison: Option<Comparison>,
}

impl Replayer {
    /// Runs a `line` that a student has typed after `steps`, the commands of the frames so far.
    pub fn continue_after(&mut self, steps: &[String], line: &str) -> Result<Continuation, String> {
        Line::parse(line.trim().trim_start_matches("expect-break"))?.check_typed()?;
        let mut interpreter = self.replay(steps)?;
        let frames = interpreter.execute(line)?.frames;
        let all = steps.iter().chain(frames.iter().map(|frame| &frame.command));
        let comparison = interpreter.is_solved_by(&frames).then(|| Comparison::of(all));
        Ok(Continuation { comparison: comparison.transpose()?, frames })
    }

    fn replay(&mut self, steps: &[String]) -> Result<Interpreter, String> {
        let pairs = self.saved.iter().zip(steps.chunks(INTERVAL));
        let known = pairs.take_while(|((saved, _), wanted)| saved == wanted).count();
        let mut interpreter = self.saved[..known].last().map(|it| it.1.clone()).unwrap_or_default();
        for (number, interval) in steps.chunks(INTERVAL).enumerate().skip(known) {
            for step in interval {
                interpreter.execute(step)?;
            }
            if interval.len() == INTERVAL {
                self.saved.truncate(number);
                self.saved.push((interval.to_vec(), interpreter.clone()));
            }
        }
        Ok(interpreter)
    }
}
