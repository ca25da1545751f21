//! Descriptions of faults for people.

use std::fmt;

use super::command::list;
use super::*;

impl fmt::Display for FaultId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl fmt::Display for LinkSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LinkSelector { from, to, both } = self;
        write!(f, "{from}{}{to}", if *both { '-' } else { ':' })
    }
}

impl Healed {
    /// Describes what a cluster with `model` did meanwhile: `12 entries committed, 1 new term (2 to
    /// 3), leader 1 to 2, no node start`. A Byzantine cluster has views, and no lasting leader.
    pub fn describe(&self, model: FaultModel) -> String {
        let Healed { at_begin: before, at_end: after, .. } = self;
        let has_leader = model.capabilities().stable_leader;
        let many = |count: u64, one: &str, more: &str| match count {
            0 => format!("no {one}"),
            1 => format!("1 {one}"),
            _ => format!("{count} {more}"),
        };
        let committed = after.commit_index.0.saturating_sub(before.commit_index.0);
        let mut text = format!("{} committed, ", many(committed, "entry", "entries"));
        let terms = after.term.0.saturating_sub(before.term.0);
        text += &match has_leader {
            true => many(terms, "new term", "new terms"),
            false => many(terms, "new view", "new views"),
        };
        if terms > 0 {
            text += &format!(" ({} to {})", before.term, after.term);
        }
        let who = |leader: Option<NodeId>| leader.map_or("none".to_owned(), |id| id.to_string());
        if has_leader && before.leader != after.leader {
            text += &format!(", leader {} to {}", who(before.leader), who(after.leader));
        }
        let starts = after.starts.saturating_sub(before.starts);
        format!("{text}, {}", many(starts, "node start", "node starts"))
    }
}

/// Formats what a Raft cluster did meanwhile: see [`Healed::describe`].
impl fmt::Display for Healed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.describe(FaultModel::Crash))
    }
}

/// Formats a fault as in `partition 1,2 | 3,4,5`, with the nodes that the roles stood for.
impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let spec = self.resolved_spec();
        write!(f, "{spec}")?;
        // The request cannot tell whether several groups leave a rest.
        if let FaultSpec::Partition { groups } = &spec
            && (2..self.groups().len()).contains(&groups.len())
        {
            f.write_str(" | the rest")?;
        }
        match self.flap {
            Some(Flap { on_millis, off_millis }) => {
                write!(f, ", {on_millis} ms on and {off_millis} ms off")
            }
            None => Ok(()),
        }
    }
}

impl fmt::Display for FaultSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FaultSpec::Partition { groups } => {
                let groups: Vec<_> = groups.iter().map(|group| list(group)).collect();
                let rest = if groups.len() == 1 { " | the rest" } else { "" };
                write!(f, "partition {}{rest}", groups.join(" | "))
            }
            FaultSpec::Isolate { nodes } => write!(f, "isolate {}", list(nodes)),
            FaultSpec::OneWay { from, to } => write!(f, "one-way {} to {}", list(from), list(to)),
            FaultSpec::Rings => write!(f, "rings"),
            FaultSpec::Hidden => write!(f, "something"),
            FaultSpec::Node { nodes, fault } => {
                let (nodes, details) = (list(nodes), fault.details());
                write!(f, "{fault} {nodes}{}{details}", if details.is_empty() { "" } else { ": " })
            }
            FaultSpec::Bridge { node } => write!(f, "bridge {node}"),
            FaultSpec::Link { links, policy } => {
                write!(f, "{policy}")?;
                match links {
                    Links::All => write!(f, " on all links"),
                    Links::These(links) => write!(f, " on {}", list(links)),
                }
            }
        }
    }
}
