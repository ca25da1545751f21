//! `members.toml`: the initial members of a cluster.
//!
//! `kvnode init` reads the file once and writes it as the first entry of the log. From then on,
//! only the log determines the members.

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::cluster::version;
use super::file::{ConfigError, read_toml};
use super::{Address, MAX_NODES};
use kvraft_core_api::Configuration;
use kvraft_types::NodeId;

/// The contents of `members.toml`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Members {
    pub member: Vec<Member>,
}

/// One voter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Member {
    pub id: NodeId,
    /// Address at which the other members reach this one.
    pub address: Address,
}

impl Members {
    /// Reads and checks the file at `path`.
    pub fn read(path: &Path) -> Result<Members, ConfigError> {
        let members: Members =
            read_toml(path).map_err(|error| version::with_version_hint(path, error))?;
        members.validate().map_err(|message| ConfigError::wrong(path, message))?;
        Ok(members)
    }

    fn validate(&self) -> Result<(), String> {
        let configuration = self.configuration();
        if self.member.is_empty() || self.member.len() > MAX_NODES as usize {
            return Err(format!(
                "the file lists {} members: it must list from 1 to {MAX_NODES}",
                self.member.len()
            ));
        }
        if configuration.voters.len() != self.member.len() {
            return Err("two members have the same `id`".into());
        }
        if configuration.voters.contains(&NodeId(0)) {
            return Err("`id = 0` is not valid: members are numbered from 1".into());
        }
        Ok(())
    }

    /// Returns the configuration for the first log entry.
    pub fn configuration(&self) -> Configuration {
        Configuration {
            voters: self.member.iter().map(|member| member.id).collect(),
            addresses: self
                .member
                .iter()
                .map(|member| (member.id, member.address.to_string()))
                .collect(),
            ..Configuration::default()
        }
    }

    /// Returns the file's text, with comments that explain it.
    pub fn to_commented_toml(&self) -> String {
        let mut text = version::comment();
        text.push_str(
            "# The initial members of the cluster. Read once, when a node is initialised;\n\
             # from then on the log determines the members, and changing this file has\n\
             # no effect.\n",
        );
        for member in &self.member {
            let address = toml::Value::String(member.address.to_string());
            text.push_str(&format!("\n[[member]]\nid = {}\naddress = {address}\n", member.id));
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file::parse_toml;

    fn members(text: &str) -> Members {
        parse_toml(Path::new("members.toml"), text).unwrap()
    }

    #[test]
    fn the_file_round_trips_and_yields_a_configuration() {
        // The accent is a separate combining character, as some programs write file names.
        let text = "[[member]]\nid = 1\naddress = \"unix:/e\u{301} b/\\\"1\\\"\"\n\
                    [[member]]\nid = 2\naddress = \"tcp:127.0.0.1:5\"\n";
        let read = members(text);
        assert_eq!(members(&read.to_commented_toml()), read);
        assert_eq!(read.validate(), Ok(()));
        let configuration = read.configuration();
        assert_eq!(configuration.voters, [NodeId(1), NodeId(2)].into());
        assert_eq!(configuration.addresses[&NodeId(2)], "tcp:127.0.0.1:5");
    }

    #[test]
    fn zero_and_duplicate_ids_are_refused() {
        let twice = "[[member]]\nid = 1\naddress = \"unix:/a\"\n".repeat(2);
        assert!(members(&twice).validate().unwrap_err().contains("same"));
        let nobody = "[[member]]\nid = 0\naddress = \"unix:/a\"\n";
        assert!(members(nobody).validate().unwrap_err().contains("numbered from 1"));
        assert!(members("member = []").validate().is_err());
    }
}
