//! The text of a new `cluster.toml`, in which a comment explains each setting.

use serde_json::Value;

use super::{SETTINGS, Setting, all_values, as_toml, own_sections};
use crate::ClusterConfig;
use crate::cluster::version;

const COMMENT_WIDTH: usize = 90;

const OWN_SECTIONS_COMMENT: &str = "
# A section [clients.limits.users.NAME] replaces the limits for one user. A section [node.1]
# overrides durability, timeouts or log sizes for one of the initial nodes.
";

impl ClusterConfig {
    /// Returns the file's text, with comments that explain it.
    pub fn to_commented_toml(&self) -> String {
        text(self)
    }
}

fn text(config: &ClusterConfig) -> String {
    let values = all_values(config);
    let mut text = format!(
        "# Settings of a kvraft cluster. `kvctl config` shows them, and `kvctl config set` changes \
         them.\n{}",
        version::comment()
    );
    let mut section = "";
    for setting in SETTINGS {
        if setting.section() != section {
            section = setting.section();
            text += &format!("\n[{section}]\n");
        }
        text += &commented_line(setting, &setting.value_in(&values));
    }
    text += OWN_SECTIONS_COMMENT;
    for (section, table) in own_sections(&values) {
        text += &format!("\n[{section}]\n");
        for (name, value) in table.as_object().into_iter().flatten() {
            text += &format!("{name} = {}\n", as_toml(value));
        }
    }
    text
}

fn commented_line(setting: &Setting, value: &Value) -> String {
    let options =
        textwrap::Options::new(COMMENT_WIDTH).initial_indent("# ").subsequent_indent("# ");
    let comment = textwrap::fill(setting.meaning, options);
    let name = setting.name();
    match setting.example.filter(|_| value.is_null()) {
        Some(example) => format!("{comment}\n# {name} = {example}\n"),
        None => format!("{comment}\n{name} = {}\n", as_toml(value)),
    }
}
