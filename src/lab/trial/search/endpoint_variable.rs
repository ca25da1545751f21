//! Variable from which a program reads the cluster's address, in the form that it expects.

use std::fmt;
use std::str::FromStr;

const PLACEHOLDERS: [&str; 4] = ["{endpoint}", "{endpoints}", "{host}", "{port}"];

#[derive(Clone, Debug)]
pub struct EndpointVariable {
    pub(crate) name: String,
    format: String,
}

#[derive(Debug, thiserror::Error)]
#[error("write NAME, or NAME=FORMAT with any of {}", PLACEHOLDERS.join(", "))]
pub struct InvalidVariable;

impl EndpointVariable {
    /// Returns its value for that of `ETCDCTL_ENDPOINTS`.
    pub(crate) fn value(&self, endpoints: &str) -> String {
        let first = endpoints.split(',').next().unwrap_or_default();
        let (host, port) =
            first.trim_start_matches("https://").rsplit_once(':').unwrap_or_default();
        let values = PLACEHOLDERS.into_iter().zip([first, endpoints, host, port]);
        values.fold(self.format.clone(), |text, (placeholder, it)| text.replace(placeholder, it))
    }
}

impl FromStr for EndpointVariable {
    type Err = InvalidVariable;

    fn from_str(text: &str) -> Result<EndpointVariable, InvalidVariable> {
        let (name, format) = text.split_once('=').unwrap_or((text, PLACEHOLDERS[0]));
        let is_name = !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || c == '_');
        if !is_name || !PLACEHOLDERS.iter().any(|it| format.contains(it)) {
            return Err(InvalidVariable);
        }
        Ok(EndpointVariable { name: name.to_owned(), format: format.to_owned() })
    }
}

impl fmt::Display for EndpointVariable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.name, self.format)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variable_has_the_first_endpoint_or_its_own_format() {
        let value = |text: &str| Some(text.parse::<EndpointVariable>().ok()?.value("a:1,b:2"));
        assert_eq!(value("ETCD").unwrap(), "a:1");
        assert_eq!(value("ETCD={port} {host} {endpoints}").unwrap(), "1 a a:1,b:2");
        assert_eq!(["", "$ETCD", "ETCD=localhost:2379"].map(value), [None, None, None]);
    }
}
