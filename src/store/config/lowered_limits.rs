//! The setting `lowered_limits`, with which tests reach the limits of a node.

use serde::{Deserialize, Serialize};

use kvraft_types::limits::Limits;

/// Written as the limits that are below their defaults: `calls=256,watches=256`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct LoweredLimits(pub Limits);

impl TryFrom<String> for LoweredLimits {
    type Error = String;

    fn try_from(text: String) -> Result<LoweredLimits, String> {
        text.parse().map(LoweredLimits)
    }
}

impl From<LoweredLimits> for String {
    fn from(limits: LoweredLimits) -> String {
        limits.0.to_string()
    }
}
