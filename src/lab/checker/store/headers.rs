//! Checks that headers name one cluster and the right member, and that no member goes back.

use std::collections::BTreeMap;

use super::findings::{Checked, Finding, Findings, Rule};
use super::order::Highest;
use crate::history::log::{Answer, Log};
use crate::history::message::{Header, Id, Response};

#[derive(Default)]
struct Member<'a> {
    terms: Highest<Answer<'a>>,
    revisions: Highest<Answer<'a>>,
}

pub(super) fn check<'a>(log: &Log, answers: &[Answer<'a>], findings: &mut Findings<'a>) {
    let mut last = None;
    let mut last_of_node = BTreeMap::new();
    let mut members: BTreeMap<Id, Member<'_>> = BTreeMap::new();
    for &answer in answers.iter().filter(|it| it.to.has_headers && !it.is_error()) {
        findings.add_if_wrong(check_cluster(log, last.replace(answer), answer));
        let earlier = last_of_node.insert(answer.to.node, answer);
        findings.add_if_wrong(check_member(log, earlier, answer));
        let member = members.entry(answer.reply.header.member).or_default();
        findings.add_if_wrong(member.advance(log, answer));
    }
}

fn check_cluster<'a>(log: &Log, earlier: Option<Answer<'a>>, answer: Answer<'a>) -> Checked<'a> {
    earlier.map_or(Ok(()), |it| check_same(log, [it, answer], "clusters", |header| header.cluster))
}

fn check_member<'a>(log: &Log, earlier: Option<Answer<'a>>, answer: Answer<'a>) -> Checked<'a> {
    let member = answer.reply.header.member;
    match earlier {
        _ if log.members.contains(&member) => Ok(()),
        Some(earlier) => check_same(log, [earlier, answer], "members", |header| header.member),
        None if log.members.is_empty() => Ok(()),
        None => {
            let why = format!("The response names the member {}, which does not exist.", member.0);
            Err(Finding::new(Rule::Header, [answer], why))
        }
    }
}

/// An operator may replace a member or recover the cluster, so only calm periods count.
fn check_same<'a>(
    log: &Log,
    answers: [Answer<'a>; 2],
    what: &str,
    id: fn(&Header) -> Id,
) -> Checked<'a> {
    let [Id(one), Id(other)] = answers.map(|it| id(&it.reply.header));
    let began = answers[0].began().min(answers[1].began());
    if one == other || !log.is_calm(began, answers[1].ended()) {
        return Ok(());
    }
    let why = format!("The responses name different {what}: {one} and {other}.");
    Err(Finding::new(Rule::Header, answers, why))
}

impl<'a> Member<'a> {
    /// A member that restarts may go back for a moment, so only calm periods count.
    fn advance(&mut self, log: &Log, answer: Answer<'a>) -> Checked<'a> {
        let term = answer.reply.header.term.cast_signed();
        self.terms.see(answer.line(), term, answer);
        if answer.is_linearizable() {
            self.revisions.see(answer.line(), answer.rev(), answer);
        }
        if !log.is_calm(answer.began(), answer.ended()) {
            return Ok(());
        }
        let check = |what, number, highest: &Highest<Answer<'a>>| match highest
            .before(answer.to.called.line)
        {
            Some((reached, proof))
                if number < reached && log.is_calm(proof.ended(), answer.ended()) =>
            {
                let why = format!("One member went back from {what} {reached} to {number}.");
                Err(Finding::new(Rule::Header, [proof, answer], why))
            }
            _ => Ok(()),
        };
        check("term", term, &self.terms)?;
        match answer.response() {
            // A stream that catches up may name past revisions, and its end names none.
            Response::Watch(message) if !message.created || message.canceled => Ok(()),
            _ if answer.is_linearizable() => Ok(()),
            _ => check("revision", answer.rev(), &self.revisions),
        }
    }
}
