//! The server of the page, with the console's checks of host, origin and token.

use std::cell::RefCell;
use std::net::Ipv4Addr;
use std::rc::Rc;

use futures::FutureExt;
use futures::future::LocalBoxFuture;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::{Method, Request, Response, StatusCode};
use kvraft_host::observe::{ExtraRoutes, HttpError, HttpServer, ProbeSource, Registry, RouteBody};
use kvraft_learn::course::{Calls, UNTITLED, run_script, too_large};
use kvraft_learn::stepper::limits;
use kvraft_supervisor::console::site::{self, error_response, json};
use kvraft_supervisor::console::{Token, http_limits};

use crate::lessons_site::source::{Source, on_stepper_thread};
use crate::lessons_site::{export, page};

const PREFIX: &str = "/learn/";

/// Name under which the page asks for the file on the command line. It can ask for no other file.
const FILE: &str = "file";

/// Leaves room for the steps of a script of the largest size, written as JSON.
const MAX_BODY: usize = 4 * limits::SCRIPT_BYTES;

#[derive(Clone)]
struct Routes {
    token: Token,
    first: Option<Source>,
    calls: Rc<RefCell<Calls>>,
}

/// Listens on loopback. Returns the server, and the address that opens `first` or the list.
pub fn serve(port: u16, first: Option<Source>) -> Result<(HttpServer, String), String> {
    let query = match &first {
        Some(Source::BuiltIn(name)) => format!("?lesson={name}"),
        Some(Source::File(_)) => format!("?lesson={FILE}"),
        None => String::new(),
    };
    let token = site::temporary_token();
    let routes = Rc::new(Routes { token: token.clone(), first, calls: Rc::default() });
    let registry = Rc::new(Registry::new("kvctl").map_err(|error| error.to_string())?);
    let address = (Ipv4Addr::LOCALHOST, port).into();
    match HttpServer::start(address, http_limits(), registry, routes.clone(), Some(routes)) {
        Ok(server) => {
            let url =
                format!("http://{}{PREFIX}{query}#token={}", server.address(), token.as_str());
            Ok((server, url))
        }
        Err(HttpError::Listen { source, .. }) => {
            Err(format!("cannot listen on {address}: {source}"))
        }
        Err(other) => Err(other.to_string()),
    }
}

impl Routes {
    async fn handle(self, request: Request<Incoming>) -> Response<RouteBody> {
        let path = request.uri().path().strip_prefix(PREFIX).unwrap_or_default().to_owned();
        if let Some(response) = site::serve_or_refuse(&request, page::file(&path)) {
            return response;
        }
        if !site::has_token(&request, &self.token) {
            let how = "the token is missing or old: open the address that `kvctl learn` printed";
            return error_response(StatusCode::UNAUTHORIZED, how);
        }
        if request.method() != Method::POST {
            return site::not_allowed("POST");
        }
        let body = Limited::new(request.into_body(), MAX_BODY).collect().await;
        body.map_err(|_| too_large())
            .and_then(|body| self.call(&path, &body.to_bytes()))
            .unwrap_or_else(|why| error_response(StatusCode::BAD_REQUEST, &why))
    }

    fn call(&self, path: &str, body: &[u8]) -> Result<Response<RouteBody>, String> {
        let ok = StatusCode::OK;
        Ok(match (path, &self.first) {
            ("lesson", Some(file)) if body == FILE.as_bytes() => json(ok, &file.run()?),
            ("export", _) => {
                let run =
                    on_stepper_thread(|| run_script(UNTITLED, &String::from_utf8_lossy(body)))?;
                site::reply(ok, site::HTML, export(&run)?)
            }
            _ => {
                let calls = &mut *self.calls.borrow_mut();
                match on_stepper_thread(|| calls.call(path, body).transpose())? {
                    Some(answer) => site::reply(ok, site::JSON, answer),
                    None => error_response(StatusCode::NOT_FOUND, "the lessons have no such path"),
                }
            }
        })
    }
}

impl ExtraRoutes for Routes {
    fn has(&self, path: &str) -> bool {
        path.starts_with(PREFIX)
    }

    fn answer(&self, request: Request<Incoming>) -> LocalBoxFuture<'static, Response<RouteBody>> {
        self.clone().handle(request).boxed_local()
    }
}

impl ProbeSource for Routes {
    fn refresh(&self) {}

    fn ready(&self) -> Result<(), String> {
        Ok(())
    }
}
