//! Words of `kvctl` that a script accepts too, such as `crash leader` and `run 500ms`.

use kvraft_text::units::parse_duration;
use kvraft_types::NodeId;

/// Commands of kvctl, and the words of a script that they stand for.
const SYNONYMS: [(&str, &str); 3] =
    [("kill", "crash"), ("start", "restart"), ("isolate", "partition")];

/// Nodes that the names of roles select at this moment.
#[derive(Clone, Copy)]
pub struct Roles {
    pub leader: Option<NodeId>,
    pub follower: Option<NodeId>,
}

impl Roles {
    /// Returns `word` with numbers in place of roles. It may be a list, as in `leader,2|3`.
    fn resolve(self, word: &str) -> Result<String, String> {
        let parts = word.split_inclusive([',', '|']).map(|part| {
            let name = part.trim_end_matches([',', '|']);
            let node = match name {
                "leader" => self.leader,
                "follower" => self.follower,
                _ => return Ok(part.to_owned()),
            };
            let node = node.ok_or(format!("there is no {name} now; name a node by its number"))?;
            Ok(format!("{node}{}", &part[name.len()..]))
        });
        parts.collect()
    }
}

/// Returns the same command in the words of a script.
pub fn expand(words: &[String], roles: Roles) -> Result<Vec<String>, String> {
    let mut words = match &Vec::from_iter(words.iter().map(String::as_str))[..] {
        ["put", key, value] => vec!["propose".into(), "leader".into(), format!("{key}={value}")],
        ["get"] | ["get", _] => vec!["read".into(), "leader".into()],
        _ => words.to_vec(),
    };
    let Some((name, arguments)) = words.split_first_mut() else { return Ok(words) };
    if let Some((_, own)) = SYNONYMS.into_iter().find(|(synonym, _)| synonym == name) {
        own.clone_into(name);
    }
    // A write is text, even if it looks like a role.
    let nodes = match name.as_str() {
        "propose" | "retry" => 1,
        "lie" => 2,
        _ => arguments.len(),
    };
    for word in arguments.iter_mut().take(nodes) {
        *word = roles.resolve(word)?;
    }
    if let ("elapse" | "run", [time]) = (name.as_str(), arguments)
        && time.ends_with(|last: char| last.is_ascii_alphabetic())
    {
        *time = parse_duration(time)?.as_millis().to_string();
    }
    Ok(words)
}
