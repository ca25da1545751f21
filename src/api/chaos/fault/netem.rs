//! The syntax of Linux's netem, which many users of link faults already know.
//!
//! ```text
//! delay 100ms 20ms distribution normal loss 1% rate 1mbit
//! ```
//!
//! A form has the effect that tc-netem(8) describes, or it is refused with the nearest option. No
//! word is ignored, because a fault that differs from the request would mislead its user.
//! Numbers need their unit: `loss 1` is 1% to netem, and a share of 100% elsewhere in kvctl.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use crate::link::{Distribution, Policy, check_possible};
use kvraft_text::diagnostic::Diagnostic;
use kvraft_text::spanned::SpannedText;
use kvraft_text::units::{parse_duration, parse_fraction, parse_rate};

/// Time for which `reorder` holds a message back, unless a delay or `--hold` gives another.
const DEFAULT_HOLD: Duration = Duration::from_millis(10);

/// Option of netem that begins with a keyword and a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Clause {
    Delay,
    Distribution,
    Loss,
    Duplicate,
    Reorder,
    Rate,
}

/// Adds a command's value and the words after it to `options`, the policy of its `--` options.
pub(super) fn parse<'t>(
    command: Clause,
    value: SpannedText<'t>,
    more: Option<SpannedText<'t>>,
    options: Policy,
) -> Result<Policy, Diagnostic> {
    let words = [value].into_iter().chain(more.into_iter().flat_map(SpannedText::split));
    let words: VecDeque<_> = words.collect();
    if let Some(sign) = words.iter().find(|word| word.text == "%") {
        return Err(sign.error("`%` must follow its number without a space, as in `5%`"));
    }
    let mut parser = Parser { words, policy: options, seen: BTreeSet::new() };
    parser.clause(command, value)?;
    while let Some(keyword) = parser.words.pop_front() {
        parser.clause(clause_of(keyword)?, keyword)?;
    }
    match more {
        Some(more) => parser.finish(more),
        None => Ok(parser.policy),
    }
}

fn clause_of(keyword: SpannedText<'_>) -> Result<Clause, Diagnostic> {
    let why = match keyword.text {
        "delay" | "latency" => return Ok(Clause::Delay),
        "distribution" => return Ok(Clause::Distribution),
        "loss" | "drop" => return Ok(Clause::Loss),
        "duplicate" | "dup" => return Ok(Clause::Duplicate),
        "reorder" => return Ok(Clause::Reorder),
        "rate" => return Ok(Clause::Rate),
        "corrupt" => CORRUPT,
        "ecn" => "messages cannot be marked, only dropped: omit `ecn`",
        "gap" => "the messages to reorder are chosen at random: for `gap 5`, use `reorder 20%`",
        "limit" => "the queue of a link has a fixed size: use `rate` to fill it, or `loss`",
        "slot" => "links have no time slots: use `stall --flap 100ms/20ms` for bursts",
        "seed" => "real nodes do not repeat a run: use `kvctl sim --seed`",
        word => {
            let expected = "delay, distribution, loss, duplicate, reorder or rate";
            let why = format!("`{word}` is not {expected}; `--links` selects links");
            return Err(keyword.error(why));
        }
    };
    Err(keyword.error(why))
}

/// Refusal of netem's `corrupt`.
pub(super) const CORRUPT: &str =
    "TCP's checksum turns a corrupted packet into a lost one: use `loss` with the same share";

struct Parser<'t> {
    words: VecDeque<SpannedText<'t>>,
    policy: Policy,
    seen: BTreeSet<Clause>,
}

impl<'t> Parser<'t> {
    fn clause(&mut self, clause: Clause, keyword: SpannedText<'t>) -> Result<(), Diagnostic> {
        if !self.seen.insert(clause) {
            return Err(keyword.error(format!("`{}` is given twice", keyword.text)));
        }
        let value = self.value_after(keyword)?;
        match clause {
            Clause::Delay => self.delay(value),
            Clause::Distribution if self.policy.distribution != Distribution::default() => {
                Err(keyword.error("the distribution is given twice: omit `--distribution`"))
            }
            Clause::Distribution => {
                self.policy.distribution = value.parse(str::parse)?;
                Ok(())
            }
            Clause::Loss => self.loss(value),
            Clause::Duplicate => {
                self.policy.duplicate = percentage(value)?;
                self.refuse_correlation("omit it, or use `--flap 1s/1s` for bursts")
            }
            Clause::Reorder => {
                self.policy.reorder = percentage(value)?;
                self.refuse_correlation("omit it, or use `--flap 1s/1s` for bursts")
            }
            Clause::Rate => self.rate(value),
        }
    }

    fn value_after(&mut self, keyword: SpannedText<'t>) -> Result<SpannedText<'t>, Diagnostic> {
        let missing = || keyword.error(format!("`{}` needs a value", keyword.text));
        self.words.pop_front().ok_or_else(missing)
    }

    /// Returns the next word if it is a number, and thus no keyword.
    fn number(&mut self) -> Option<SpannedText<'t>> {
        let is_digit = |c: char| c.is_ascii_digit() || c == '.';
        // A link, such as `1-2`, begins with a digit too.
        let is_number = |text: &str| text.starts_with(is_digit) && !text.contains(['-', ':']);
        self.words.pop_front_if(|word| is_number(word.text))
    }

    fn delay(&mut self, value: SpannedText<'t>) -> Result<(), Diagnostic> {
        self.policy.delay = value.parse(parse_duration)?;
        let Some(jitter) = self.number() else { return Ok(()) };
        if !self.policy.jitter.is_zero() {
            return Err(jitter.error("the jitter is given twice: omit this one or `--jitter`"));
        }
        self.policy.jitter = jitter.parse(parse_duration)?;
        self.refuse_correlation("omit it, or use `--distribution long-tail` for slow spells")
    }

    fn loss(&mut self, value: SpannedText<'t>) -> Result<(), Diagnostic> {
        self.policy.loss = match value.text {
            "random" => percentage(self.value_after(value)?)?,
            "gemodel" | "state" => return Err(self.refuse_loss_model(value)),
            _ => percentage(value)?,
        };
        let nearest = format!("use `loss {}% --burst 3` for bursts", percent(self.policy.loss));
        self.refuse_correlation(&nearest)
    }

    /// Names the bursts that are nearest to a Markov model. Both of netem's models begin with the
    /// probabilities to enter and to leave the state in which packets are lost.
    fn refuse_loss_model(&mut self, model: SpannedText<'t>) -> Diagnostic {
        let mut probability = || percentage(self.number()?).ok().filter(|it| *it > 0.0);
        let nearest = match (probability(), probability()) {
            (Some(enter), Some(leave)) => {
                let burst = (100.0 / leave).ceil() / 100.0;
                format!("loss {}% --burst {burst}", percent(enter / (enter + leave)))
            }
            (Some(share), None) => format!("loss {}%", percent(share)),
            (None, _) => "loss 5% --burst 3".to_owned(),
        };
        model.error(format!("losses have a share and a length, but no model: use `{nearest}`"))
    }

    fn rate(&mut self, value: SpannedText<'t>) -> Result<(), Diagnostic> {
        self.policy.rate = Some(value.parse(parse_rate)? as u64);
        if let Ok(number) = value.text.parse::<f64>()
            && number > 0.0
        {
            let why = "may mean bytes or bits a second";
            return Err(
                value.error(format!("`{number}` {why}: write `{number}B` or `{number}bit`"))
            );
        }
        match self.number() {
            Some(overhead) => {
                Err(overhead.error("a rate counts only the bytes of messages: use a lower `rate`"))
            }
            None => Ok(()),
        }
    }

    /// Accepts only a correlation of zero, or none.
    fn refuse_correlation(&mut self, nearest: &str) -> Result<(), Diagnostic> {
        match self.words.pop_front_if(|word| word.text.ends_with('%') || word.text == "0") {
            Some(word) if word.parse(parse_fraction) != Ok(0.0) => {
                let why = "each message is drawn on its own, so there is no correlation";
                Err(word.error(format!("{why}: {nearest}")))
            }
            _ => Ok(()),
        }
    }

    /// Checks the clauses together. `all` is the place of an error.
    fn finish(self, all: SpannedText<'t>) -> Result<Policy, Diagnostic> {
        let Parser { mut policy, seen, .. } = self;
        if seen.contains(&Clause::Distribution) && policy.jitter.is_zero() {
            return Err(all.error("a distribution needs a jitter, as in `delay 100ms 20ms`"));
        }
        if seen.contains(&Clause::Reorder) && !policy.delay.is_zero() {
            if !policy.jitter.is_zero() {
                let nearest = "inject `reorder 25% --hold 10ms` as a second fault";
                return Err(all.error(format!("messages are held for a fixed time: {nearest}")));
            }
            if ![Duration::ZERO, DEFAULT_HOLD].contains(&policy.reorder_hold) {
                return Err(all.error("the delay is the time of the hold: omit `--hold`"));
            }
            // netem sends this share at once, and delays the others.
            policy.reorder = 1.0 - policy.reorder;
            policy.reorder_hold = std::mem::take(&mut policy.delay);
        } else if seen.contains(&Clause::Reorder) && policy.reorder_hold.is_zero() {
            policy.reorder_hold = DEFAULT_HOLD;
        }
        check_possible(&policy).map_err(|why| all.error(why.to_string()))?;
        Ok(policy)
    }
}

fn percentage(value: SpannedText<'_>) -> Result<f64, Diagnostic> {
    if !value.text.ends_with('%') {
        return Err(value.error(format!("`{}` is not a percentage, such as `5%`", value.text)));
    }
    value.parse(parse_fraction)
}

/// Returns a share in per cent, rounded down to three decimals.
fn percent(share: f64) -> f64 {
    (share * 100_000.0 + 1e-6).floor() / 1_000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn policy(line: &str) -> Result<Policy, String> {
        let text = |text| SpannedText { text, at: 0 };
        let mut words = line.splitn(3, ' ').map(text);
        let command = clause_of(words.next().unwrap()).unwrap();
        parse(command, words.next().unwrap(), words.next(), Policy::default()).map_err(|it| it.what)
    }

    #[test]
    fn a_bare_number_is_refused_because_netem_reads_it_differently() {
        for line in ["loss 0.1", "dup 1", "reorder 0.25", "delay 10ms rate 8000"] {
            assert!(policy(line).is_err(), "{line}");
        }
    }

    #[test]
    fn the_clauses_of_a_line_form_one_policy() {
        let expected = Policy {
            delay: Duration::from_millis(100),
            jitter: Duration::from_millis(20),
            distribution: Distribution::Normal,
            loss: 0.01,
            duplicate: 0.5,
            rate: Some(125_000),
            ..Policy::default()
        };
        for line in [
            "delay 100ms 20ms distribution normal loss 1% duplicate 50% rate 1mbit",
            "rate 1000kbit duplicate 50% 0% loss random 1% delay 0.1s 20msec distribution normal",
            "loss random 1% rate 125kB dup 50% distribution normal latency 100000us 20ms 0",
        ] {
            assert_eq!(policy(line).as_ref(), Ok(&expected), "{line}");
        }
    }

    #[test]
    fn reorder_with_a_delay_sends_its_share_first() {
        let reorder_hold = Duration::from_millis(30);
        let expected = Policy { reorder: 0.75, reorder_hold, ..Policy::default() };
        assert_eq!(policy("delay 30ms reorder 25%"), Ok(expected));
        assert_eq!(policy("loss 0% reorder 25%").unwrap().reorder_hold, DEFAULT_HOLD);
    }

    #[test]
    fn a_form_without_an_equal_names_the_nearest_option() {
        for (line, nearest) in [
            ("delay 100ms 20ms 25%", "--distribution long-tail"),
            ("delay 100ms 20ms distribution pareto", "long-tail"),
            ("delay 10ms 20ms", "--distribution long-tail"),
            ("delay 100ms distribution normal", "delay 100ms 20ms"),
            ("delay 100ms 20ms reorder 5%", "--hold"),
            ("delay 10ms reorder 25% gap 5", "reorder 20%"),
            ("delay 10ms loss 1", "5%"),
            ("delay 10ms corrupt 1%", "`loss`"),
            ("delay 10ms limit 100", "`rate`"),
            ("delay 10ms slot 1ms", "stall --flap"),
            ("delay 10ms delay 20ms", "twice"),
            ("delay 10ms loss", "needs a value"),
            ("loss 0.3% 25%", "loss 0.3% --burst 3"),
            ("loss gemodel 5% 20%", "loss 20% --burst 5"),
            ("loss 1 %", "without a space"),
            ("delay 10ms dup 5 %", "without a space"),
            ("loss state 5%", "`loss 5%`"),
            ("delay 10ms 1-2", "--links"),
            ("loss 5% 2", "--links"),
            ("loss 5% ecn", "omit"),
            ("duplicate 1% 25%", "--flap"),
            ("rate 5kbit 20 100 5", "lower `rate`"),
        ] {
            let error = policy(line).unwrap_err();
            assert!(error.contains(nearest), "{line}: {error}");
        }
    }
}
