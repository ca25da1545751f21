//! Choice between timeouts that follow the links and disks, and fixed ones.

use serde::{Deserialize, Serialize};

use kvraft_text::impl_words;

/// Behaviour of a node's election and step-down timeouts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TimeoutMode {
    /// They grow while links or disks are slow.
    #[default]
    Adaptive,
    /// They are always as configured.
    Fixed,
}

impl_words!(TimeoutMode: Adaptive = "adaptive", Fixed = "fixed");
