//! Parts of a scenario that refer to the program under `kvctl chaos test`: its calls and its
//! services.

use std::fmt;

use super::command_line::CommandLine;
use super::diagnostic::Diagnostic;
use super::spanned::SpannedText;
use super::trigger::parse_count;
use crate::client::{CallSelector, Method, Verb, check_client_name};

/// A watch's creation and its messages, which a condition can count but no fault can select.
const WATCH_METHODS: [Method; 2] = [Method::Watch, Method::WatchEvents];

/// Condition that a client has made this many more successful calls.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallCondition {
    pub count: u64,
    /// `None` counts the calls of every method.
    pub method: Option<Method>,
    pub client: String,
}

impl CallCondition {
    /// Parses `3 calls by app` or `3 Txn calls by app`. Returns `None` for another kind of phrase.
    pub(crate) fn parse(text: SpannedText<'_>) -> Option<Result<CallCondition, Diagnostic>> {
        let words = text.split();
        let (count, method, calls, by, client) = match words[..] {
            [count, calls, by, client] => (count, None, calls, by, client),
            [count, method, calls, by, client] => (count, Some(method), calls, by, client),
            _ => return None,
        };
        let parse = || {
            Ok(CallCondition {
                count: count.parse(parse_count)?,
                method: method.map(|word| word.parse(parse_method)).transpose()?,
                client: client.parse(check_client_name)?,
            })
        };
        (matches!(calls.text, "call" | "calls") && by.text == "by").then(parse)
    }

    /// Returns true if a condition can name `method`.
    pub fn can_count(method: &Method) -> bool {
        method.is_selectable() || WATCH_METHODS.contains(method) || Verb::of(method).is_some()
    }
}

fn parse_method(text: &str) -> Result<Method, String> {
    if let Some(method) = WATCH_METHODS.into_iter().find(|it| it.name().eq_ignore_ascii_case(text))
    {
        return Ok(method);
    }
    if let Ok(verb) = text.parse::<Verb>() {
        return Ok(verb.method());
    }
    match text.parse()? {
        CallSelector::Method(method) => Ok(method),
        _ => Err("name one method, or none".to_owned()),
    }
}

impl fmt::Display for CallCondition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let CallCondition { count, method, client } = self;
        let method = method.as_ref().map_or(String::new(), |name| format!(" {name}"));
        let calls = if *count == 1 { "call" } else { "calls" };
        write!(f, "{count}{method} {calls} by {client}")
    }
}

/// Fault of the processes of one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceFault {
    pub kind: ServiceFaultKind,
    pub service: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServiceFaultKind {
    /// SIGSTOP, and SIGCONT when the fault ends.
    Pause,
    /// SIGKILL. The service starts again when the fault ends.
    Kill,
    /// SIGTERM. The service starts again when the fault ends.
    Terminate,
}

kvraft_text::impl_words!(ServiceFaultKind: Pause = "pause", Kill = "kill", Terminate = "terminate");

impl ServiceFault {
    /// Parses the words after `service`.
    pub(crate) fn parse(mut line: CommandLine<'_>) -> Result<ServiceFault, Diagnostic> {
        let kind =
            line.subcommand("service", &["pause", "kill", "terminate"])?.parse(str::parse)?;
        let service = line.expect("the name of a service")?.parse(check_client_name)?;
        line.finish().map(|()| ServiceFault { kind, service })
    }
}

impl fmt::Display for ServiceFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "service {} {}", self.kind, self.service)
    }
}

#[cfg(test)]
mod tests {
    use crate::scenario::write::steps_to_toml;
    use crate::scenario::{Source, read};

    const HEAD: &str = "name = 'a'\nteaches = 'b'\nlasts = '9s'\n[[step]]\n";

    #[test]
    fn calls_and_services_are_written_as_they_are_read() {
        let step = "when = '2 txn calls by a'\nwait = '1s'\ndo = 'service pause a'\nfor = '3s'";
        let scenario = read(Source { name: "", text: &format!("{HEAD}{step}") }).unwrap();
        assert!(scenario.steps[0].needs_program());
        let written = steps_to_toml(&scenario);
        assert!(written.contains("when = \"2 Txn calls by a\"\nwait = \"1s\""), "{written}");
        let again = read(Source { name: "", text: &written }).unwrap();
        assert_eq!(again.steps[0].calls, scenario.steps[0].calls);
        assert_eq!(again.steps[0].action, scenario.steps[0].action);
    }

    #[test]
    fn mistakes_are_named() {
        for (step, what) in [
            ("when = '0 calls by a'", "not a valid count"),
            ("when = '1 Frob call by a'", "not a method"),
            ("when = '1 call by leader'", "selects nodes"),
            ("do = 'service stop a'", "not a valid action"),
            ("do = 'service kill a'", "has no end"),
        ] {
            let errors = read(Source { name: "", text: &format!("{HEAD}{step}") }).unwrap_err();
            assert!(errors[0].what.contains(what), "{step}: {errors:?}");
        }
    }
}
