//! The files, responses and access checks that the console shares with `kvctl learn`.

use std::borrow::Cow;

use hyper::body::Incoming;
use hyper::{Method, Request, Response, StatusCode};
use kvraft_host::observe::{RequestScheme, RouteBody};

use crate::console::auth::{self, Token};
pub use crate::console::page::{HTML, SCRIPT, STYLE};
pub use crate::console::response::{JSON, error_response, json, not_allowed, reply};
use crate::console::{chapter, page};

/// Type and contents of a file.
pub type File = (&'static str, Cow<'static, str>);

/// Returns a file of the console's page, or a chapter.
pub fn file(path: &str) -> Option<File> {
    match path.strip_prefix("/chapters/") {
        Some(name) => Some((HTML, chapter::page_of_console(name)?.into())),
        None => page::file(path).map(|(kind, text)| (kind, text.into())),
    }
}

/// Returns a token that lasts only as long as this process.
pub fn temporary_token() -> Token {
    Token::random()
}

/// Refuses other hosts, serves `file` if there is one, and refuses other origins. Returns `None`
/// for a request that passes.
pub fn serve_or_refuse(
    request: &Request<Incoming>,
    file: Option<File>,
) -> Option<Response<RouteBody>> {
    if let Err(refusal) = auth::check_host(request.headers()) {
        return Some(error_response(StatusCode::FORBIDDEN, refusal));
    }
    if let Some((kind, text)) = file {
        return Some(match *request.method() {
            Method::GET | Method::HEAD => reply(StatusCode::OK, kind, text.into_owned()),
            _ => not_allowed("GET, HEAD"),
        });
    }
    let scheme = request.extensions().get().map_or("http", |RequestScheme(it)| it);
    let refusal = auth::check_origin(request.headers(), scheme).err()?;
    Some(error_response(StatusCode::FORBIDDEN, refusal))
}

pub fn has_token(request: &Request<Incoming>, token: &Token) -> bool {
    token.is_presented_in(request.headers())
}
