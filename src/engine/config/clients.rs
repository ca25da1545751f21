//! `[clients]`: limits and settings for the clients of each node.

use serde::{Deserialize, Serialize};

/// The section `[clients]` of `cluster.toml` and `node.toml`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Clients {
    /// Maximum number of open connections to the etcd API. `None` derives it from the limit on file
    /// descriptors, up to 32768.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_connections: Option<u32>,
    /// Approximate interval between progress notifications on an idle etcd watch that asked for
    /// them.
    pub watch_progress_millis: u64,
}

/// Minimum of `watch_progress_millis`, the same as etcd's.
const MIN_PROGRESS_MILLIS: u64 = 100;

impl Default for Clients {
    fn default() -> Clients {
        Clients { max_connections: None, watch_progress_millis: 600_000 }
    }
}

impl Clients {
    /// True if the section may be left out of a file.
    pub fn is_default(&self) -> bool {
        *self == Clients::default()
    }

    pub(super) fn validate(&self) -> Result<(), String> {
        if self.max_connections == Some(0) {
            return Err("`max_connections` is 0: no client could ever connect".into());
        }
        if self.watch_progress_millis < MIN_PROGRESS_MILLIS {
            return Err(format!(
                "`watch_progress_millis` is {}: it must be at least {MIN_PROGRESS_MILLIS}",
                self.watch_progress_millis
            ));
        }
        Ok(())
    }

    /// Returns the section as TOML, with comments that explain it.
    pub(super) fn to_commented_toml(self) -> String {
        let connections = match self.max_connections {
            Some(most) => format!("max_connections = {most}"),
            None => "# max_connections = 10000".to_owned(),
        };
        format!(
            "[clients]\n\
             # Maximum number of etcd API connections per node. By default, the limit on open\n\
             # files determines it, up to 32768.\n\
             {connections}\n\
             # Interval between progress notifications on idle etcd watches that request them.\n\
             # Kubernetes needs 5000.\n\
             watch_progress_millis = {}\n",
            self.watch_progress_millis
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_section_round_trips_and_invalid_values_are_refused() {
        for clients in
            [Clients::default(), Clients { max_connections: Some(7), watch_progress_millis: 5000 }]
        {
            let text = clients.to_commented_toml();
            let read: Clients = toml::from_str(text.trim_start_matches("[clients]\n")).unwrap();
            assert_eq!((read, read.validate()), (clients, Ok(())));
        }
        let none = Clients { max_connections: Some(0), ..Clients::default() };
        let restless = Clients { watch_progress_millis: 99, ..Clients::default() };
        assert!(none.validate().unwrap_err().contains("max_connections"));
        assert!(restless.validate().unwrap_err().contains("at least 100"));
    }
}
