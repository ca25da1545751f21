//! Access control of the console.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, HOST, HeaderName, ORIGIN};
use ring::hmac;

use kvraft_config::{create_file, replace_file};
use kvraft_host::observe::origin_policy::host_name;

/// Number of random bytes in a token.
const TOKEN_BYTES: usize = 16;

/// Age at which a token is replaced.
const TOKEN_LIFETIME: Duration = Duration::from_hours(7 * 24);

/// Header in which browsers state the relation between the requesting page's site and ours.
const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Secret that clients of the console must present.
#[derive(Clone, PartialEq, Eq)]
pub struct Token(String);

/// Error for a token that can be neither read nor created.
#[derive(Debug, thiserror::Error)]
#[error("cannot {what} the console's token {}: {source}", path.display())]
pub struct TokenError {
    what: &'static str,
    path: PathBuf,
    source: io::Error,
}

impl Token {
    pub(super) fn random() -> Token {
        Token(hex::encode(rand::random::<[u8; TOKEN_BYTES]>()))
    }

    /// Reads the token from the file at `path`, or creates it. The file lets an open page keep
    /// working after a restart of the supervisor.
    pub fn read_or_make(path: &Path) -> Result<Token, TokenError> {
        match create_file(path, Token::random().0.as_bytes()) {
            Err(source) if source.kind() != io::ErrorKind::AlreadyExists => {
                Err(TokenError { what: "create", path: path.to_owned(), source })
            }
            _ => Token::read(path),
        }
    }

    /// Reads the token from the file at `path`.
    pub fn read(path: &Path) -> Result<Token, TokenError> {
        let failed = |source| TokenError { what: "read", path: path.to_owned(), source };
        let text = fs::read_to_string(path).map_err(failed)?;
        match hex::decode(text.trim()) {
            Ok(bytes) if bytes.len() == TOKEN_BYTES => Ok(Token(text.trim().to_owned())),
            _ => Err(failed(io::Error::new(io::ErrorKind::InvalidData, "it is damaged"))),
        }
    }

    /// Replaces the token, also in the file at `path`, if that file has expired.
    pub(super) fn renew(&mut self, path: &Path) -> Result<(), TokenError> {
        let failed = |source| TokenError { what: "renew", path: path.to_owned(), source };
        let created = fs::metadata(path).and_then(|file| file.modified()).map_err(failed)?;
        if created.elapsed().is_ok_and(|age| age >= TOKEN_LIFETIME) {
            let new = Token::random();
            replace_file(path, new.0.as_bytes()).map_err(failed)?;
            *self = new;
        }
        Ok(())
    }

    /// Proves knowledge of the token without revealing it. The proof covers the server's `port`,
    /// so that a program on the supervisor's former port cannot relay it.
    pub(super) fn proof(&self, port: u16, challenge: &str) -> String {
        let key = hmac::Key::new(hmac::HMAC_SHA256, self.0.as_bytes());
        hex::encode(hmac::sign(&key, format!("{port} {challenge}").as_bytes()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub(super) fn is_presented_in(&self, headers: &HeaderMap) -> bool {
        let presented = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        let presented =
            presented.and_then(|value| value.strip_prefix("Bearer ")).unwrap_or_default();
        // Compare in constant time, so that the duration does not reveal the position of the first
        // wrong character.
        presented.len() == self.0.len()
            && presented.bytes().zip(self.0.bytes()).fold(0, |wrong, (a, b)| wrong | (a ^ b)) == 0
    }
}

fn text(headers: &HeaderMap, name: &HeaderName) -> Option<String> {
    headers.get(name).map(|value| value.to_str().unwrap_or("?").to_owned())
}

/// Checks that the request names this machine as its host, by a name that no other site can
/// control.
pub(super) fn check_host(headers: &HeaderMap) -> Result<(), &'static str> {
    match text(headers, &HOST) {
        Some(host) if is_loopback_host(&host) => Ok(()),
        _ => Err("the console accepts requests only for 127.0.0.1 and localhost"),
    }
}

/// Checks that the request comes from the console's own page or from no page at all.
pub(super) fn check_origin(headers: &HeaderMap, scheme: &str) -> Result<(), &'static str> {
    let own = text(headers, &HOST).map(|host| format!("{scheme}://{host}"));
    if text(headers, &ORIGIN).is_some_and(|origin| Some(origin) != own) {
        return Err("a page from another origin may not use the console");
    }
    match text(headers, &FETCH_SITE).as_deref() {
        None | Some("same-origin" | "none") => Ok(()),
        Some(_) => Err("a page from another site may not use the console"),
    }
}

/// True if `host` is `localhost` or a loopback address.
fn is_loopback_host(host: &str) -> bool {
    let name = host_name(host);
    name == "localhost" || name.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use hyper::header::HeaderValue;

    use super::*;

    fn headers(pairs: &[(HeaderName, &'static str)]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            headers.insert(name.clone(), HeaderValue::from_static(value));
        }
        headers
    }

    #[test]
    fn only_local_same_origin_requests_are_accepted() {
        let host = |host| check_host(&headers(&[(HOST, host)])).is_ok();
        for own in ["127.0.0.1:4000", "localhost:4000", "localhost", "[::1]:4000", "127.0.0.1"] {
            assert!(host(own), "{own}");
        }
        for other in ["evil.example:4000", "127.0.0.1.evil.example", "10.0.0.1:4000", "", "0.0.0.0"]
        {
            assert!(!host(other), "{other}");
        }
        assert!(check_host(&headers(&[])).is_err(), "no host at all");
        let with = |name, value| {
            check_origin(&headers(&[(HOST, "127.0.0.1:4000"), (name, value)]), "http").is_ok()
        };
        assert!(with(ORIGIN, "http://127.0.0.1:4000"));
        for origin in ["http://evil.example", "http://127.0.0.1:4001", "https://127.0.0.1:4000"] {
            assert!(!with(ORIGIN, origin), "{origin}");
        }
        assert!(!with(ORIGIN, "null"));
        assert!(with(FETCH_SITE, "same-origin"));
        assert!(!with(FETCH_SITE, "cross-site"));
        assert!(!with(FETCH_SITE, "same-site"));
    }

    #[test]
    fn a_token_is_created_once_and_must_match_exactly() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("console.token");
        assert!(Token::read(&path).is_err());
        let token = Token::read_or_make(&path).unwrap();
        assert!(Token::read_or_make(&path).unwrap() == token);
        let shows = |text: String| {
            let value = HeaderValue::from_str(&text).unwrap();
            token.is_presented_in(&[(AUTHORIZATION, value)].into_iter().collect())
        };
        let right = token.as_str();
        assert!(shows(format!("Bearer {right}")));
        assert!(!shows(format!("Bearer {}", &right[1..])));
        assert!(!shows(format!("Bearer {right}0")));
        assert!(!shows(format!("Basic {right}")));
        assert!(!shows("Bearer ".to_owned()));
        assert!(!token.is_presented_in(&HeaderMap::new()));
        fs::write(&path, "short").unwrap();
        assert!(Token::read_or_make(&path).is_err(), "a damaged file is not silently replaced");
    }
}
