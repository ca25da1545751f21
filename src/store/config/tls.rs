//! `[tls]`: encryption of TCP connections.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use toml::Spanned;

use super::file::{ConfigError, parse_toml, read_text, replace_file};
use kvraft_text::impl_words;

/// Use of TLS. Nodes in neighbouring modes can talk to each other, so a running cluster can move
/// through the modes node by node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TlsMode {
    #[default]
    Off,
    /// Accepts connections with and without TLS, and connects without.
    Allow,
    /// Accepts connections with and without TLS, and connects with TLS.
    Prefer,
    /// Refuses connections without TLS.
    Require,
}

impl TlsMode {
    const ALL: [TlsMode; 4] = [TlsMode::Off, TlsMode::Allow, TlsMode::Prefer, TlsMode::Require];

    /// True if outgoing connections use TLS.
    pub fn connects_with_tls(self) -> bool {
        self >= TlsMode::Prefer
    }

    /// Scheme of the URLs that clients should use.
    pub fn scheme(self) -> &'static str {
        if self.connects_with_tls() { "https" } else { "http" }
    }

    /// Returns the next mode on the way to `target`, or `target` if this is it.
    pub fn towards(self, target: TlsMode) -> TlsMode {
        let own = self as usize;
        TlsMode::ALL[(target as usize).clamp(own.saturating_sub(1), own + 1)]
    }

    /// Sets this mode in the `cluster.toml` at `path`, and keeps the rest of its text.
    pub fn write_to(self, path: &Path) -> Result<(), ConfigError> {
        let text = with_mode(path, read_text(path)?, self)?;
        replace_file(path, text.as_bytes())
            .map_err(|source| ConfigError::Unwritable { path: path.to_owned(), source })
    }
}

fn with_mode(path: &Path, mut text: String, mode: TlsMode) -> Result<String, ConfigError> {
    #[derive(Deserialize)]
    struct File {
        tls: Option<Section>,
    }
    #[derive(Deserialize)]
    struct Section {
        mode: Spanned<TlsMode>,
    }
    match parse_toml::<File>(path, &text)?.tls {
        Some(section) => text.replace_range(section.mode.span(), &format!("\"{mode}\"")),
        None => text.push_str(&format!("\n[tls]\nmode = \"{mode}\"\n")),
    }
    Ok(text)
}

impl_words!(TlsMode: Off = "off", Allow = "allow", Prefer = "prefer", Require = "require");

/// The section `[tls]` of `cluster.toml`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsSettings {
    pub mode: TlsMode,
    /// If true, clients of the store must present a certificate. Peers always must.
    #[serde(default = "yes")]
    pub client_certificates: bool,
}

fn yes() -> bool {
    true
}

impl Default for TlsSettings {
    fn default() -> TlsSettings {
        TlsSettings { mode: TlsMode::Off, client_certificates: true }
    }
}

/// The section `[tls]` of `node.toml`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeTls {
    pub mode: TlsMode,
    /// See [`TlsSettings::client_certificates`].
    #[serde(default = "yes")]
    pub client_certificates: bool,
    /// Directory with `ca.crt`, `tls.crt`, `tls.key` and optionally `ca.crl`.
    pub directory: PathBuf,
}

#[cfg(test)]
mod tests {
    use super::TlsMode::{Allow, Off, Prefer, Require};
    use super::*;

    #[test]
    fn a_switch_passes_through_every_mode_in_between() {
        assert_eq!(TlsMode::ALL.map(|it| it.towards(Require)), [Allow, Prefer, Require, Require]);
        assert_eq!(TlsMode::ALL.map(|it| it.towards(Off)), [Off, Off, Allow, Prefer]);
    }

    #[test]
    fn setting_the_mode_keeps_the_rest_of_the_file() {
        let set = |text: &str| with_mode(Path::new("c"), text.to_owned(), Allow).unwrap();
        assert_eq!(
            set("# mode = 'off'\r\n[tls]\r\nmode='off' # mine\r\n"),
            "# mode = 'off'\r\n[tls]\r\nmode=\"allow\" # mine\r\n"
        );
        assert_eq!(set("tls = { mode = 'off' }"), "tls = { mode = \"allow\" }");
        let appended = set("[node.1]\nkeep_entries = 1");
        assert!(appended.starts_with("[node.1]\nkeep_entries = 1\n[tls]\n"), "{appended}");
        assert_eq!(set(&appended), appended);
    }
}
