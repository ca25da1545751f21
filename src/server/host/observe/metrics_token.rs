//! Optional token for `/metrics`. Health checks stay open, because orchestrators cannot log in.

use std::fmt;
use std::ops::RangeInclusive;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, WWW_AUTHENTICATE};
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::Full;
use sha2::{Digest, Sha256};

use kvraft_config::clients::Clients;
use kvraft_net::tls::{TlsError, read_text};

/// Lengths of a token. Wrong guesses are not limited, so a short one would not protect anything.
const LENGTHS: RangeInclusive<usize> = 16..=4096;

const REFUSAL: &str = "the metrics need the header `Authorization: Bearer TOKEN`, with the token \
                       from `metrics_token_file` in cluster.toml\n";

/// Token that a request for `/metrics` must send. The default requires none.
#[derive(Clone, Default)]
pub struct MetricsToken(Option<String>);

impl MetricsToken {
    /// Reads the file that the settings name, if any.
    pub fn read(clients: &Clients) -> Result<MetricsToken, TlsError> {
        let Some(path) = &clients.metrics_token_file else { return Ok(MetricsToken(None)) };
        let text = read_text(path, "token")?;
        let token = text.trim();
        if !LENGTHS.contains(&token.len()) || !token.bytes().all(|it| it.is_ascii_graphic()) {
            let (min, max) = (LENGTHS.start(), LENGTHS.end());
            let why = format!(
                "a token must have {min} to {max} ASCII characters and no spaces: create one with \
                 `openssl rand -hex 32`"
            );
            return Err(TlsError::new(path, why));
        }
        Ok(MetricsToken(Some(token.to_owned())))
    }

    pub fn text(&self) -> Option<&str> {
        self.0.as_deref()
    }

    /// Returns the response to a request for the metrics that lacks the token.
    pub fn refusal<B>(&self, request: &Request<B>) -> Option<Response<Full<Bytes>>> {
        let token = self.text().filter(|_| request.uri().path() == "/metrics")?;
        let header = request.headers().get(AUTHORIZATION).and_then(|it| it.to_str().ok());
        let sent = header.and_then(|header| header.split_once(' '));
        let sent = sent.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
        // The duration of the comparison says nothing useful about digests.
        if sent.is_some_and(|(_, sent)| Sha256::digest(sent.trim()) == Sha256::digest(token)) {
            return None;
        }
        let mut response = Response::new(Full::from(REFUSAL));
        *response.status_mut() = StatusCode::UNAUTHORIZED;
        let headers = response.headers_mut();
        headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
        Some(response)
    }
}

/// Omits the token.
impl fmt::Debug for MetricsToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MetricsToken").field("is_required", &self.0.is_some()).finish()
    }
}
