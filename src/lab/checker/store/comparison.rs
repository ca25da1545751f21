//! Comparison of one response with the model's keys.

use super::findings::{Checked, Finding, Rule};
use super::state::{KeyRef, State};
use super::version::{Version, describe};
use crate::history::log::{Answer, Topic};

pub(super) struct Comparison<'r, 'a> {
    pub state: &'r mut State<'a>,
    pub answer: Answer<'a>,
}

impl<'a> Comparison<'_, 'a> {
    pub fn wrong(&self, rule: Rule, why: impl Into<String>) -> Finding<'a> {
        Finding::new(rule, [self.answer], why)
    }

    /// Returns the contradiction between a claim of the response and the model's key.
    pub fn contradiction(&self, rule: Rule, key: KeyRef<'a>, claim: &str) -> Finding<'a> {
        let actual = describe(key.name, self.state.get(key));
        let why = format!("{claim}, but at revision {} there was {actual}.", self.state.rev);
        let finding = Finding::new(rule, self.state.evidence(key, self.answer), why);
        if rule == Rule::Lock { finding } else { finding.about(Topic::key(key.name)) }
    }

    pub fn expect_absent(&mut self, key: KeyRef<'a>, rule: Rule, claim: &str) -> Checked<'a> {
        match self.state.accept_absence(key, self.answer)? {
            true => Ok(()),
            false => Err(self.contradiction(rule, key, claim)),
        }
    }

    /// Compares a key in the response with the model. `what` names its place in the response.
    pub fn observe(
        &mut self,
        key: KeyRef<'a>,
        found: Option<Version<'a>>,
        what: &str,
    ) -> Checked<'a> {
        let actual = self.state.get(key);
        if found == actual || (found.is_none() && self.state.accept_absence(key, self.answer)?) {
            self.state.confirm(key);
            return Ok(());
        }
        let has_right_value = found.map(|it| it.value) == actual.map(|it| it.value);
        let rule = if has_right_value { Rule::Metadata } else { Rule::Value };
        Err(self.contradiction(rule, key, &format!("{what} {}", describe(key.name, found))))
    }
}
