//! A property, and its violation.

/// Description of a property, for reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rule {
    pub name: &'static str,
    /// Section of the paper or other source that states the property.
    pub section: &'static str,
    /// Statement of the property.
    pub says: &'static str,
}

impl Rule {
    pub(crate) fn violated(&'static self, how: impl Into<String>) -> PropertyResult {
        Err(PropertyViolation { rule: self, how: how.into() })
    }
}

/// Violation of a property.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PropertyViolation {
    pub rule: &'static Rule,
    /// Description of the violation, with the nodes involved.
    pub how: String,
}

/// Result of a check.
pub type PropertyResult = Result<(), PropertyViolation>;
