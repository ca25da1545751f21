//! Combined result of all files of a recording.

use std::path::{Path, PathBuf};

use crate::recording::error::ReplayError;
use crate::recording::files::RecordingFiles;
use crate::recording::trace::ReplayTrace;
use kvraft_replica::record::{
    Damage, Divergence, Ending, Header, Reader, Replayed, State, Unreadable, replay,
};
use kvraft_sim::SimulatedCore;

/// Result of the replay of a recording.
pub struct ReplayResult {
    /// Header of the newest file.
    pub header: Header,
    pub files: u64,
    pub incarnations: u64,
    pub steps: u64,
    /// Number of states compared. `state` is the last one reached.
    pub states: u64,
    pub state: Option<State>,
    /// Times of the first and the last step, in nanoseconds of Unix time.
    pub span: Option<(u64, u64)>,
    /// True if the recording has no end: its node is running or was killed.
    pub is_open: bool,
    /// Message of the last panic with which a core ended its node.
    pub died: Option<String>,
    pub missing: Vec<Missing>,
    /// Times covered by the recording, in order.
    pub recorded: Vec<Recorded>,
    pub damaged: Vec<(PathBuf, Damage)>,
    /// Files that this program cannot read, for example those of another build.
    pub skipped: Vec<(PathBuf, Unreadable)>,
    pub divergence: Option<FirstDivergence>,
    /// Step with which the next file of the same process should begin.
    next_step: u64,
}

/// Steps that were never recorded or cannot be read.
pub struct Missing {
    /// Time of the next known step, in nanoseconds of Unix time.
    pub before: Option<u64>,
    pub steps: u64,
}

/// Time span without a gap, in nanoseconds of Unix time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recorded {
    pub from: u64,
    pub to: u64,
    pub end: End,
}

/// Reason why a time span ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The node was stopped, or the core ended it.
    Stopped,
    /// The recording has no end: the node was killed or is still writing.
    Open,
    /// Steps of the same process are missing or cannot be read.
    Missing,
}

/// Time span without a recording.
pub struct Gap {
    pub from: u64,
    pub to: u64,
    /// Reason why the recording before it ends.
    pub why: End,
}

/// Position of a time that is not covered by the recording.
pub enum NotRecorded {
    /// Before the recording, which begins at this time.
    Before(u64),
    /// After the recording, which ends at this time.
    After(u64),
    In(Gap),
}

/// First step whose replay differs from the recording.
pub struct FirstDivergence {
    pub file: PathBuf,
    /// Number of the step within its process, from 1.
    pub step: u64,
    /// Time of the last matching step, in nanoseconds of Unix time.
    pub after: Option<u64>,
    pub why: Divergence,
}

/// Replays all files up to the first difference.
pub fn replay_all<C: SimulatedCore>(
    files: &RecordingFiles,
    trace: &mut ReplayTrace,
) -> Result<ReplayResult, ReplayError> {
    let mut verdict: Option<ReplayResult> = None;
    let mut skipped = Vec::new();
    for path in &files.paths {
        let Some(file) = files.read(path)? else { continue };
        let (header, reader) = match Reader::<C>::open(&file) {
            Ok(open) => open,
            Err(why) => {
                skipped.push((path.clone(), why));
                continue;
            }
        };
        let replayed = replay(reader, &mut |seen| trace.add_step(seen));
        let verdict = verdict.get_or_insert_with(|| ReplayResult::new(header.clone()));
        verdict.add(path, header, replayed);
        if verdict.divergence.is_some() {
            break;
        }
    }
    match verdict {
        Some(verdict) => Ok(ReplayResult { skipped, ..verdict }),
        None => Err(files.nothing_to_replay(skipped.pop())),
    }
}

impl ReplayResult {
    /// Creates the result for a recording whose first file has this `header`.
    fn new(header: Header) -> ReplayResult {
        ReplayResult {
            next_step: header.first_step,
            header,
            files: 0,
            incarnations: 1,
            steps: 0,
            states: 0,
            state: None,
            span: None,
            is_open: true,
            died: None,
            missing: Vec::new(),
            recorded: Vec::new(),
            damaged: Vec::new(),
            skipped: Vec::new(),
            divergence: None,
        }
    }

    /// Adds the result of the next file.
    fn add(&mut self, path: &Path, header: Header, replayed: Replayed) {
        let Replayed { steps, states, reached, span, ending } = replayed;
        let is_same_process = header.life == self.header.life;
        if !is_same_process {
            self.incarnations += 1;
            self.next_step = 0;
        }
        let missing = header.first_step.saturating_sub(self.next_step);
        if missing > 0 {
            self.missing.push(Missing { before: span.map(|span| span.0), steps: missing });
        }
        let end = match &ending {
            Ending::Whole | Ending::Died { .. } => End::Stopped,
            Ending::Open | Ending::Damaged(Damage::Torn { .. }) => End::Open,
            Ending::Damaged(_) | Ending::Diverged(_) => End::Missing,
        };
        if let Some((from, to)) = span {
            match self.recorded.last_mut() {
                Some(last) if is_same_process && missing == 0 => (last.to, last.end) = (to, end),
                last => {
                    if let Some(last) = last.filter(|_| is_same_process) {
                        last.end = End::Missing;
                    }
                    self.recorded.push(Recorded { from, to, end });
                }
            }
        }
        self.next_step = header.first_step + steps;
        self.header = header;
        self.files += 1;
        self.steps += steps;
        self.states += states;
        self.state = reached.or(self.state);
        if let Some((from, to)) = span {
            self.span = Some((self.span.map_or(from, |before| before.0), to));
        }
        self.is_open = matches!(ending, Ending::Open | Ending::Damaged(Damage::Torn { .. }));
        match ending {
            Ending::Whole | Ending::Open | Ending::Damaged(Damage::Torn { .. }) => {}
            Ending::Died { why } => self.died = Some(why),
            Ending::Damaged(damage) => self.damaged.push((path.to_owned(), damage)),
            Ending::Diverged(why) => {
                let (file, after) = (path.to_owned(), span.map(|span| span.1));
                self.divergence =
                    Some(FirstDivergence { file, step: self.next_step + 1, after, why });
            }
        }
    }

    /// Returns the gaps between the first and the last step.
    pub fn gaps(&self) -> Vec<Gap> {
        let gap = |pair: &[Recorded]| {
            let [before, after] = pair else { return None };
            Some(Gap { from: before.to, to: after.from, why: before.end })
        };
        self.recorded.windows(2).filter_map(gap).collect()
    }

    /// Returns why the recording does not cover `time` (nanoseconds of Unix time), or `None` if
    /// it does.
    pub fn why_not_recorded(&self, time: u64) -> Option<NotRecorded> {
        let (first, last) = (self.recorded.first()?, self.recorded.last()?);
        if time < first.from {
            return Some(NotRecorded::Before(first.from));
        }
        if time > last.to {
            return Some(NotRecorded::After(last.to));
        }
        self.gaps().into_iter().find(|gap| gap.from < time && time < gap.to).map(NotRecorded::In)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvraft_types::{ClusterId, NodeId};

    fn file(life: u64, first_step: u64, span: (u64, u64), ending: Ending) -> (Header, Replayed) {
        let header = Header {
            cluster: ClusterId(1),
            node: NodeId(1),
            build: String::new(),
            core: String::new(),
            life,
            first_step,
        };
        let (steps, states, reached) = (10, 1, None);
        (header, Replayed { steps, states, reached, span: Some(span), ending })
    }

    #[test]
    fn gaps_and_unrecorded_times_are_reported_with_a_reason() {
        let files = [
            file(1, 0, (100, 200), Ending::Whole),
            file(1, 10, (201, 300), Ending::Open),
            file(2, 0, (400, 500), Ending::Whole),
            file(2, 15, (600, 700), Ending::Whole),
            file(3, 0, (800, 900), Ending::Open),
        ];
        let mut verdict = ReplayResult::new(files[0].0.clone());
        for (header, replayed) in files {
            verdict.add(Path::new("f"), header, replayed);
        }
        let gaps: Vec<_> = verdict.gaps().iter().map(|it| (it.from, it.to, it.why)).collect();
        let expected = [(300, 400, End::Open), (500, 600, End::Missing), (700, 800, End::Stopped)];
        assert_eq!(gaps, expected);
        assert!(
            [100, 200, 250, 300, 450, 900].iter().all(|at| verdict.why_not_recorded(*at).is_none())
        );
        assert!(matches!(verdict.why_not_recorded(99), Some(NotRecorded::Before(100))));
        assert!(matches!(verdict.why_not_recorded(901), Some(NotRecorded::After(900))));
        assert!(
            matches!(verdict.why_not_recorded(350), Some(NotRecorded::In(gap)) if gap.from == 300)
        );
    }
}
