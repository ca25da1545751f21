//! Checks each watch stream, message by message, against the changes of the model.
//!
//! A watch delivers each change that passes its filters once, in order, and a whole revision in one
//! response. Only a previous value that was compacted may be missing. A progress notification
//! follows all events that it covers, and never names an older revision than the watch has reached.

use super::findings::{Checked, Finding, Findings, Form, Rule};
use super::refusals::Compactions;
use super::state::{Change, Effects};
use super::story::key_name;
use super::version::{Version, describe};
use crate::history::log::{Answer, Exchange};
use crate::history::message::{Request, Response, Watch, WatchEvent, WatchMessage};

/// Nanoseconds after which an event that a notification has overtaken counts as lost.
const MAX_EVENT_DELAY: u64 = 2_000_000_000;

/// Returns `None` if `go_on` has stopped the check. `shown` is the highest revision that the node
/// had named before the request.
pub(super) fn check<'a>(
    exchange: &'a Exchange,
    shown: i64,
    effects: &Effects<'a>,
    compactions: &Compactions<'a>,
    findings: &mut Findings<'a>,
    go_on: &mut dyn FnMut() -> bool,
) -> Option<()> {
    let Request::Watch(watch) = &exchange.request else { return Some(()) };
    go_on().then_some(())?;
    let mut stream = Stream {
        watch,
        effects,
        compactions,
        start: watch.start,
        shown,
        created: None,
        last: None,
        received: Vec::new(),
        progress: Vec::new(),
    };
    for answer in exchange.answers() {
        if let Response::Watch(message) = answer.response() {
            stream.receive(answer, message, findings);
        }
    }
    stream.check_complete(findings);
    Some(())
}

#[derive(Clone, Copy)]
struct Delivery<'a> {
    rev: i64,
    key: &'a str,
    by: Answer<'a>,
}

struct Stream<'s, 'a> {
    watch: &'a Watch,
    effects: &'s Effects<'a>,
    compactions: &'s Compactions<'a>,
    start: i64,
    shown: i64,
    created: Option<(Answer<'a>, &'a WatchMessage)>,
    last: Option<(Answer<'a>, &'a WatchMessage)>,
    /// Events in the order of their revisions.
    received: Vec<Delivery<'a>>,
    /// Progress notifications with ascending revisions.
    progress: Vec<Answer<'a>>,
}

impl<'s, 'a> Stream<'s, 'a> {
    fn receive(
        &mut self,
        answer: Answer<'a>,
        message: &'a WatchMessage,
        findings: &mut Findings<'a>,
    ) {
        if let Some(flaw) = self.flaw(answer, message).filter(|_| answer.to.has_headers) {
            findings.add(Finding::new(
                Rule::WatchMessage,
                [answer],
                format!("The message {flaw}."),
            ));
        }
        if message.created && self.created.is_none() {
            self.created = Some((answer, message));
            if self.start == 0 {
                self.start = answer.rev().saturating_add(1);
            }
        }
        // A notification for the whole stream covers only the watches that the client knows of.
        let precedes_watch = self.created.is_none() && message.watch_id == -1;
        if message.is_progress() && !precedes_watch {
            findings.add_if_wrong(self.check_progress(answer));
            if self.promise(answer.rev()).is_none() {
                self.progress.push(answer);
            }
        }
        for event in &message.events {
            let delivery = Delivery { rev: event.item.modified, key: &event.item.key, by: answer };
            // etcd reads the revision for `created` only after the watch has begun. So a watch
            // from now on may have begun at any revision since its request.
            if self.watch.start == 0 && self.received.is_empty() && delivery.rev > self.shown {
                self.start = self.start.min(delivery.rev);
            }
            findings.add_if_wrong(self.check_position(delivery));
            findings.add_if_wrong(self.check_content(answer, event));
            let place = self.received.partition_point(|it| it.rev <= delivery.rev);
            self.received.insert(place, delivery);
        }
        self.last = Some((answer, message));
    }

    /// Describes what is wrong with the fields around a message's events.
    fn flaw(&self, answer: Answer<'a>, message: &WatchMessage) -> Option<&'static str> {
        let WatchMessage {
            events,
            watch_id,
            created,
            canceled,
            fragment,
            compacted,
            reason,
            requested,
        } = message;
        let own_id = self.created.map(|(_, it)| it.watch_id);
        let concerns_all = message.is_progress() && *watch_id == -1;
        let has_cause = *compacted != 0 || !reason.is_empty();
        let next = self.received.last().map_or(self.start, |it| it.rev);
        let fragment_before = self.last.filter(|(_, last)| last.fragment);
        Some(if self.last.is_some_and(|(_, last)| last.canceled) && !concerns_all {
            "follows the end of the watch"
        } else if *created && own_id.is_some() {
            "creates the watch again"
        } else if *created && !canceled && ![0, *watch_id].contains(&self.watch.id) {
            "gives the watch another ID than the requested one"
        } else if !created && !concerns_all && own_id != Some(*watch_id) {
            "names a watch that was not created"
        } else if *canceled && !has_cause && !requested {
            "cancels the watch without a reason"
        } else if !canceled && has_cause {
            "has a reason to cancel the watch, but does not"
        } else if *compacted != 0 && *compacted <= next {
            "names a compaction that does not affect the watch"
        } else if *fragment && (!self.watch.fragments || events.is_empty()) {
            "is a fragment, which the watch did not ask for"
        } else if fragment_before
            .is_some_and(|(it, _)| events.is_empty() || it.rev() != answer.rev())
        {
            "does not continue the fragment before it"
        } else if events.iter().any(|it| it.item.modified > answer.rev()) {
            "has an event that is newer than its header"
        } else if !self.watch.previous && events.iter().any(|it| it.previous.is_some()) {
            "has a previous value, which the watch did not ask for"
        } else if events.iter().any(|it| self.is_filtered(Version::of(&it.item))) {
            "has an event that the watch's filter excludes"
        } else {
            return None;
        })
    }

    fn is_filtered(&self, change: Version<'_>) -> bool {
        if change.is_deletion() { self.watch.omits_deletes } else { self.watch.omits_puts }
    }

    /// Returns the form of a message from before the start, if the start was in the future.
    fn before_start(&self, rev: i64) -> Option<Form> {
        self.created.is_none_or(|(created, _)| created.rev() <= rev).then_some(Form::BeforeStart)
    }

    fn check_progress(&self, answer: Answer<'a>) -> Checked<'a> {
        let rev = answer.rev();
        if rev.saturating_add(1) < self.start {
            let why = "The notification names a revision before the start of the watch. A client \
                       that resumes there receives changes that it did not ask for.";
            return Err(
                Finding::new(Rule::Progress, [answer], why).with_form(self.before_start(rev))
            );
        }
        let back = |earlier| {
            let why = "The notification goes back. A client that resumes there repeats changes.";
            Finding::new(Rule::Progress, [earlier, answer], why)
        };
        match (self.progress.last(), self.received.last()) {
            _ if !answer.to.has_headers => Ok(()),
            (Some(earlier), _) if earlier.rev() > rev => Err(back(*earlier)),
            (_, Some(event)) if event.rev > rev => {
                Err(back(event.by).with_form(Form::EarlyProgress))
            }
            _ => Ok(()),
        }
    }

    /// Returns the first notification that covers a revision.
    fn promise(&self, rev: i64) -> Option<Answer<'a>> {
        self.progress.get(self.progress.partition_point(|it| it.rev() < rev)).copied()
    }

    fn received_from(&self, rev: i64) -> &[Delivery<'a>] {
        &self.received[self.received.partition_point(|it| it.rev < rev)..]
    }

    fn delivery_of(&self, rev: i64, key: &str) -> Option<Answer<'a>> {
        let mut same = self.received_from(rev).iter().take_while(|it| it.rev == rev);
        same.find(|it| it.key == key).map(|it| it.by)
    }

    fn changes_from(&self, rev: i64) -> &'s [Change<'a>] {
        let changes = &self.effects.changes;
        &changes[changes.partition_point(|it| it.new.modified < rev)..]
    }

    fn check_position(&self, Delivery { rev, key, by }: Delivery<'a>) -> Checked<'a> {
        // etcd's bugs that send old events need a snapshot, and therefore a fault.
        let after_fault = |form: Option<Form>| {
            form.filter(|_| !self.compactions.log.is_calm(by.began(), by.ended()))
        };
        let is_watched = self.watch.keys().contains(key);
        if rev < self.start || !is_watched {
            let why = format!("The watch did not ask for revision {rev} of {}.", key_name(key));
            let form = after_fault(is_watched.then_some(Form::BeforeStart));
            return Err(Finding::new(Rule::FalseEvent, [by], why).with_form(form));
        }
        if let Some(newest) = self.received.last().filter(|it| it.rev >= rev) {
            if let Some(first) = self.delivery_of(rev, key) {
                let why =
                    format!("One stream delivered revision {rev} of {} twice.", key_name(key));
                let form = after_fault((first.line() < by.line()).then_some(Form::RepeatedEvent));
                return Err(Finding::new(Rule::EventOrder, [first, by], why).with_form(form));
            }
            if newest.rev > rev {
                let why =
                    format!("One stream delivered revision {rev} after revision {}.", newest.rev);
                return Err(Finding::new(Rule::EventOrder, [newest.by, by], why));
            }
            if newest.by.line() != by.line() && !self.last.is_some_and(|(_, it)| it.fragment) {
                let why = format!("The changes of revision {rev} are split over two responses.");
                return Err(Finding::new(Rule::SplitRevision, [newest.by, by], why));
            }
            self.check_order_of_steps(*newest, key)?;
        }
        match self.promise(rev) {
            Some(promise) => Err(early_progress([promise, by], rev)),
            None => Ok(()),
        }
    }

    /// Checks that the events of a transaction follow its steps. Those of a lease have no order.
    fn check_order_of_steps(&self, earlier: Delivery<'a>, key: &str) -> Checked<'a> {
        let same =
            self.changes_from(earlier.rev).iter().take_while(|it| it.new.modified == earlier.rev);
        let mut later_steps = same.skip_while(|it| it.new.key != key);
        match later_steps.find(|it| it.new.key == earlier.key) {
            Some(change) if change.proof.is_change() && earlier.by.to.has_headers => {
                let why = "The events are not in the order of the transaction's steps.";
                Err(Finding::new(Rule::EventOrder, [change.proof, earlier.by], why))
            }
            _ => Ok(()),
        }
    }

    fn check_content(&self, answer: Answer<'a>, event: &'a WatchEvent) -> Checked<'a> {
        let found = Version::of(&event.item);
        let changes = self.changes_from(found.modified).iter();
        let mut same = changes.take_while(|it| it.new.modified == found.modified);
        let Some(change) = same.clone().find(|it| it.new.key == found.key) else {
            let evidence = same.next().map(|it| it.proof).into_iter().chain([answer]);
            let why = format!("The watch received {found}, but no request made that change.");
            return Err(Finding::new(Rule::FalseEvent, evidence, why));
        };
        let previous = event.previous.as_deref().map(Version::of);
        let (rule, why) = if found != change.new {
            (Rule::FalseEvent, format!("The watch received {found} instead of {}.", change.new))
        } else if event.kind != change.new.event_kind() {
            (Rule::FalseEvent, format!("The event for {found} has the wrong type."))
        } else if previous.is_some() && previous != change.previous {
            let [wrong, right] = [previous, change.previous].map(|it| describe(found.key, it));
            let why =
                format!("As the previous value, the watch received {wrong} instead of {right}.");
            (Rule::PreviousValue, why)
        } else {
            return Ok(());
        };
        Err(Finding::new(rule, [change.proof, answer], why))
    }

    /// Looks for changes that the stream has passed, but never delivered.
    fn check_complete(&self, findings: &mut Findings<'a>) {
        let is_cut_short = self.last.is_some_and(|(_, last)| last.fragment);
        let newest = self.received.last().map(|it| it.rev.saturating_sub(is_cut_short.into()));
        let end = newest.max(self.progress.last().map(|it| it.rev()));
        let Some(end) = end.filter(|_| self.start != 0) else { return };
        let keys = self.watch.keys();
        for Change { new, proof, .. } in self.changes_from(self.start) {
            if new.modified > end {
                break;
            }
            let is_wanted = keys.contains(new.key) && !self.is_filtered(*new);
            if is_wanted && self.delivery_of(new.modified, new.key).is_none() {
                let is_first_deletion = new.modified == self.start && new.is_deletion();
                let why = format!("The watch skipped {new}.");
                findings.add(self.missing(new.modified, is_first_deletion, *proof, why));
            }
        }
        // A change that nobody saw may be of the kind that a filter excludes.
        if self.watch.omits_puts || self.watch.omits_deletes {
            return;
        }
        let unseen = &self.effects.unseen;
        let later = &unseen[unseen.partition_point(|it| it.until < self.start)..];
        for change in later.iter().take_while(|it| it.until <= end) {
            let first = change.after.saturating_add(1);
            if first >= self.start && keys.contains(change.key) {
                let why = format!(
                    "The key {} changed between revisions {} and {}, but the watch skipped that.",
                    key_name(change.key),
                    change.after,
                    change.until
                );
                findings.add(self.missing(change.until, first == self.start, change.proof, why));
            }
        }
    }

    fn missing(
        &self,
        rev: i64,
        is_first_deletion: bool,
        proof: Answer<'a>,
        why: String,
    ) -> Finding<'a> {
        let next = self.received_from(rev).first().map(|it| it.by);
        let passed = next.or(self.promise(rev)).expect("the stream has passed the revision");
        let may_lack = |rev| self.compactions.may_lack(rev, passed.line());
        let waited = self.last.map_or(0, |(last, _)| last.ended().saturating_sub(passed.ended()));
        let form = if is_first_deletion && may_lack(self.start.saturating_sub(1)) {
            Some(Form::MissingFirstDeletion)
        } else if next.is_none() && waited < MAX_EVENT_DELAY {
            return early_progress([proof, passed], rev);
        } else {
            (self.watch.slow && may_lack(rev)).then_some(Form::StarvedWatch)
        };
        let compaction = self.compactions.proof(rev.saturating_sub(1), passed.line());
        let evidence = compaction.into_iter().chain([proof, passed]);
        Finding::new(Rule::MissingEvent, evidence, why).with_form(form)
    }
}

fn early_progress(evidence: [Answer<'_>; 2], rev: i64) -> Finding<'_> {
    let why = format!(
        "The notification covers revision {rev}, which the watch had not received. A client that \
         resumes after the notification misses that change."
    );
    Finding::new(Rule::Progress, evidence, why).with_form(Form::EarlyProgress)
}
