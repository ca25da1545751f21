//! Format of the programs' logs.

use serde::{Deserialize, Serialize};

use kvraft_text::impl_words;

/// Format of the lines of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LogFormat {
    /// Human-readable text.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

impl_words!(LogFormat: Text = "text", Json = "json");
