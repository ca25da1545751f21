//! Protection of the HTTP ports from web pages.
//!
//! A loopback address does not keep pages out, because the browser runs on this machine too.
//!
//! - A script of another site can send requests to `127.0.0.1`. The browser names that site in
//!   `Origin`. Omitting the CORS headers would only hide the response: the put would still happen,
//!   and WebSockets ignore CORS. So the request itself is refused.
//! - A site can make its own name resolve to `127.0.0.1` (DNS rebinding). Its requests then have
//!   the same origin, but `Host` contains that name.
//!
//! Browsers never use HTTP/2 without TLS, and with TLS the server makes them use HTTP/1.1. So gRPC
//! calls need no check. Their clients put arbitrary text into `:authority`.

use std::net::IpAddr;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HOST, ORIGIN};
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use http_body_util::Full;

use kvraft_config::HostPort;
use kvraft_config::clients::Clients;
use kvraft_net::tls::Credentials;

const UNKNOWN_HOST: &str = "the Host header names an unknown host: use localhost or an IP address, \
                            or add the name to `allowed_hosts` in cluster.toml\n";
const UNKNOWN_ORIGIN: &str = "a page from another origin may not use this server: to allow it, add \
                              its origin to `allowed_origins` in cluster.toml\n";

/// Origins and host names that a server accepts besides its own. The default has none.
#[derive(Clone, Debug, Default)]
pub struct OriginPolicy {
    origins: Vec<String>,
    hosts: Vec<String>,
    credentials: Option<Credentials>,
}

impl OriginPolicy {
    pub fn new(clients: &Clients) -> OriginPolicy {
        let origins = clients.allowed_origins.iter().map(|it| canonical_origin(it)).collect();
        OriginPolicy { origins, hosts: clients.allowed_hosts.clone(), credentials: None }
    }

    /// Also accepts the names in the server's current certificate.
    pub fn with_certificate(self, credentials: Option<Credentials>) -> OriginPolicy {
        OriginPolicy { credentials, ..self }
    }

    fn is_in_certificate(&self, name: &str) -> bool {
        let certificate = self.credentials.as_ref().and_then(Credentials::certificate);
        certificate
            .zip(HostPort::parse(name, 1).ok())
            .is_some_and(|(it, host)| it.is_for_host(&host))
    }

    /// Returns the response to a request that must not be served. `scheme` is `http` or `https`.
    pub fn refusal(&self, headers: &HeaderMap, scheme: &str) -> Option<Response<Full<Bytes>>> {
        let mut response = Response::new(Full::from(self.check(headers, scheme).err()?));
        *response.status_mut() = StatusCode::FORBIDDEN;
        let text = HeaderValue::from_static("text/plain; charset=utf-8");
        response.headers_mut().insert(CONTENT_TYPE, text);
        Some(response)
    }

    fn check(&self, headers: &HeaderMap, scheme: &str) -> Result<(), &'static str> {
        let header = |name: &str| headers.get(name).map(|it| it.to_str().unwrap_or_default());
        // Browsers always send `Host`. Health checks that use HTTP/1.0 may not.
        let host = header(HOST.as_str());
        if host.is_some_and(|host| !self.allows_host(host)) {
            return Err(UNKNOWN_HOST);
        }
        let is_allowed = match header(ORIGIN.as_str()).map(canonical_origin) {
            Some(origin) => {
                let own = host.map(|host| canonical_origin(&format!("{scheme}://{host}")));
                self.origins.contains(&origin) || own == Some(origin)
            }
            // Browsers omit `Origin` for embedded resources. A link that a user follows is fine.
            None => {
                !matches!(header("sec-fetch-site"), Some("cross-site" | "same-site"))
                    || header("sec-fetch-dest") == Some("document")
            }
        };
        is_allowed.then_some(()).ok_or(UNKNOWN_ORIGIN)
    }

    /// Any IP address is allowed: it cannot be rebound, and a forwarded port has its own.
    fn allows_host(&self, host: &str) -> bool {
        let name = host_name(host);
        name.parse::<IpAddr>().is_ok()
            || name.eq_ignore_ascii_case("localhost")
            || self.hosts.iter().any(|allowed| allowed.eq_ignore_ascii_case(name))
            || self.is_in_certificate(name)
    }
}

/// Returns the value of a `Host` header without the port and the brackets of an IPv6 address.
pub fn host_name(host: &str) -> &str {
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    name.trim_start_matches('[').trim_end_matches(']')
}

/// Returns an origin as browsers send it: in lower case, without a final slash or default port.
fn canonical_origin(origin: &str) -> String {
    let origin = origin.trim_end_matches('/').to_ascii_lowercase();
    let default_port = if origin.starts_with("https:") { ":443" } else { ":80" };
    origin.strip_suffix(default_port).unwrap_or(&origin).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(headers: &[(&str, &str)]) -> Result<(), &'static str> {
        let clients = Clients {
            allowed_origins: vec!["https://App.example:443/".into()],
            allowed_hosts: vec!["kv.example".into()],
            ..Clients::default()
        };
        let value = |text: &str| text.as_bytes().try_into().unwrap();
        let parsed = headers.iter().map(|(name, text)| (name.parse().unwrap(), value(text)));
        OriginPolicy::new(&clients).check(&parsed.collect(), "http")
    }

    #[test]
    fn only_hosts_that_no_other_site_controls_are_accepted() {
        assert_eq!(check(&[]), Ok(()));
        for host in ["localhost", "LOCALHOST:1", "192.0.2.1:1", "[::1]", "[::1]:1", "KV.example:1"]
        {
            assert_eq!(check(&[("host", host)]), Ok(()), "{host}");
        }
        for host in ["x.example", "127.0.0.1.x.example:1", "x.kv.example", "app.example", "", "é"]
        {
            assert_eq!(check(&[("host", host)]), Err(UNKNOWN_HOST), "{host}");
        }
    }

    #[test]
    fn an_origin_must_match_in_scheme_host_and_port() {
        let from = |origin| check(&[("host", "localhost:1"), ("origin", origin)]);
        assert_eq!([from("http://localhost:1"), from("https://app.example")], [Ok(()); 2]);
        for origin in [
            "http://localhost:2",
            "https://localhost:1",
            "http://app.example",
            "https://app.example:80",
            "https://app.example.x.example",
            "null",
            "",
        ] {
            assert_eq!(from(origin), Err(UNKNOWN_ORIGIN), "{origin}");
        }
    }

    #[test]
    fn another_site_may_link_to_a_page_but_not_embed_it() {
        let load = |site, kind| check(&[("sec-fetch-site", site), ("sec-fetch-dest", kind)]);
        assert_eq!([load("cross-site", "document"), load("same-origin", "script")], [Ok(()); 2]);
        assert_eq!(load("cross-site", "script"), Err(UNKNOWN_ORIGIN));
        assert_eq!(load("same-site", "iframe"), Err(UNKNOWN_ORIGIN));
    }
}
