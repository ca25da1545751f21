//! Parser for the lines of Prometheus's text format, as etcd writes them.
//!
//! etcd writes no timestamps, and the labels that kvraft reads have no commas, braces or escapes.

/// Line such as `grpc_server_handled_total{grpc_code="OK"} 7`.
#[derive(Clone, Copy, Debug)]
pub struct Sample<'a> {
    pub name: &'a str,
    labels: &'a str,
    pub value: f64,
}

impl<'a> Sample<'a> {
    /// Returns `None` for a comment, and for a line without a value.
    pub fn parse(line: &'a str) -> Option<Sample<'a>> {
        if line.starts_with('#') {
            return None;
        }
        let (series, value) = line.rsplit_once(' ')?;
        let (name, labels) = series.split_once('{').unwrap_or((series, ""));
        Some(Sample { name, labels, value: value.parse().ok()? })
    }

    pub fn label(&self, name: &str) -> Option<&'a str> {
        let value = |pair: &'a str| pair.strip_prefix(name)?.strip_prefix("=\"")?.strip_suffix('"');
        self.labels.split([',', '}']).find_map(value)
    }
}
