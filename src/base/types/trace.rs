//! W3C trace context, which identifies a request across programs.

use std::fmt;
use std::str::FromStr;

use super::{NodeId, Random, RequestId};

/// Trace context of a request, as in the header `traceparent` (W3C Recommendation "Trace Context",
/// §3.2): `00-` trace `-` span `-` flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TraceContext {
    /// Identifier of the trace. Not zero.
    pub trace: u128,
    /// Identifier of the span within the trace. Not zero.
    pub span: u64,
    /// True if the trace is recorded.
    pub sampled: bool,
}

impl TraceContext {
    /// Returns the span for the request `ticket` of `node`, as a child of this one. Its identifier
    /// is calculated from these three values, so that each program that knows them gets the same
    /// one, and a deterministic core needs no random number for it.
    pub fn part_of(self, node: NodeId, ticket: RequestId) -> TraceContext {
        self.child(node.0.rotate_left(48) ^ ticket.0)
    }

    /// Returns the child span with this `name`.
    pub fn child(self, name: u64) -> TraceContext {
        let mut random = Random::from_seed(self.span ^ name.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        TraceContext { span: random.bits().max(1), ..self }
    }
}

impl FromStr for TraceContext {
    type Err = String;

    fn from_str(text: &str) -> Result<TraceContext, String> {
        let invalid =
            || format!("`{text}` is not a traceparent like 00-(32 digits)-(16 digits)-01");
        let is_hex =
            |part: &str| part.bytes().all(|b| b.is_ascii_digit() || (b'a'..=b'f').contains(&b));
        let mut parts = text.split('-');
        let mut part = |digits: usize| {
            parts.next().filter(|part| part.len() == digits && is_hex(part)).ok_or_else(invalid)
        };
        let (version, trace, span, flags) = (part(2)?, part(32)?, part(16)?, part(2)?);
        // Later versions may add fields. Version 00 has none, and version ff is invalid.
        if version == "ff" || (version == "00" && parts.next().is_some()) {
            return Err(invalid());
        }
        let number = |digits: &str| u64::from_str_radix(digits, 16).map_err(|_| invalid());
        let trace = u128::from_str_radix(trace, 16).map_err(|_| invalid())?;
        let (span, flags) = (number(span)?, number(flags)?);
        if trace == 0 || span == 0 {
            return Err(invalid());
        }
        Ok(TraceContext { trace, span, sampled: flags & 1 == 1 })
    }
}

impl fmt::Display for TraceContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "00-{:032x}-{:016x}-{:02x}", self.trace, self.span, u8::from(self.sampled))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    #[test]
    fn traceparent_follows_the_w3c_format() {
        let context: TraceContext = TEXT.parse().unwrap();
        assert_eq!(context.span, 0x00f0_67aa_0ba9_02b7);
        assert!(context.sampled);
        assert_eq!(context.to_string(), TEXT);
        let later = TEXT.replacen("00", "cc", 1) + "-more";
        assert_eq!(later.parse::<TraceContext>().unwrap(), context);
        let zero = "0".repeat(32);
        for invalid in [
            "",
            "00",
            &TEXT[..54],
            &format!("{TEXT}-more"),
            &TEXT.replacen("00", "ff", 1),
            &TEXT.to_uppercase(),
            &TEXT.replace("4bf92f3577b34da6a3ce929d0e0e4736", &zero),
            &TEXT.replace("00f067aa0ba902b7", "0000000000000000"),
            &TEXT.replace("4b", "+b"),
        ] {
            assert!(invalid.parse::<TraceContext>().is_err(), "{invalid}");
        }
    }

    #[test]
    fn request_spans_are_deterministic_and_differ_by_node_and_request() {
        let context: TraceContext = TEXT.parse().unwrap();
        let part = context.part_of(NodeId(1), RequestId(2));
        assert_eq!(part, context.part_of(NodeId(1), RequestId(2)));
        assert_eq!((part.trace, part.sampled), (context.trace, true));
        let others =
            [context.part_of(NodeId(2), RequestId(1)), context.part_of(NodeId(1), RequestId(3))];
        assert!(!others.contains(&part) && part != context);
    }
}
