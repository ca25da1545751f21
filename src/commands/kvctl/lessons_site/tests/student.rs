//! A student who takes over a lesson, through the same calls as the page.

use kvraft_learn::stepper::{ClientView, Frame, NodeView, Replayer, Run};

/// Time within which playing must show what an exercise waits for.
const PLAY_MILLIS: u64 = 2000;

pub struct Student {
    /// The steps of the lesson up to where the student has taken over, and then the student's.
    frames: Vec<Frame>,
    lesson_steps: usize,
    replayer: Replayer,
}

impl Student {
    pub fn at_the_end_of(run: Run) -> Student {
        Student {
            lesson_steps: run.frames.len(),
            frames: run.frames,
            replayer: Replayer::default(),
        }
    }

    pub fn go_back(&mut self, step: usize) {
        assert!(step < self.lesson_steps);
        self.lesson_steps = step + 1;
        self.frames.truncate(self.lesson_steps);
    }

    pub fn make(&mut self, line: &str) {
        let steps = Vec::from_iter(self.frames.iter().map(|frame| frame.command.clone()));
        let frames = self.replayer.continue_after(&steps, line).expect(line).frames;
        assert!(frames.iter().all(|frame| frame.violations.is_empty()), "{line}");
        self.frames.extend(frames);
    }

    fn millis(&self) -> u64 {
        self.frames.last().unwrap().millis
    }

    /// Presses Play, which repeats `next`, for this long in the cluster's time.
    pub fn play(&mut self, millis: u64) {
        let end = self.millis() + millis;
        while self.millis() < end {
            self.make("next");
        }
    }

    pub fn play_until(&mut self, words: &str) {
        let end = self.millis() + PLAY_MILLIS;
        while !self.has_read(words) {
            assert!(self.millis() < end, "no step says `{words}`");
            self.make("next");
        }
    }

    /// Returns true if one of the student's own steps has said these words.
    pub fn has_read(&self, words: &str) -> bool {
        let mut sentences = self.frames[self.lesson_steps..].iter().flat_map(|it| &it.sentences);
        sentences.any(|sentence| sentence.text.contains(words))
    }

    pub fn node(&self, id: u64) -> &NodeView {
        self.frames.iter().flat_map(|frame| &frame.nodes).rfind(|node| node.id.0 == id).unwrap()
    }

    pub fn writes_in_log(&self, id: u64) -> Vec<&str> {
        let contents = self.node(id).log.iter().map(|(_, content)| content.as_str());
        contents.filter(|content| content.contains('=')).collect()
    }

    pub fn last_client(&self) -> &ClientView {
        self.frames.iter().flat_map(|frame| &frame.clients).next_back().unwrap()
    }
}
