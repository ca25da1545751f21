//! Tests that talk to the server byte by byte over real sockets.

use std::cell::{Cell, RefCell};

use futures::FutureExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;

/// Monitored program that counts the scrapes.
struct Program {
    scrapes: Cell<i64>,
    registry: Rc<Registry>,
    ready: RefCell<Result<(), String>>,
}

impl ProbeSource for Program {
    fn refresh(&self) {
        self.scrapes.set(self.scrapes.get() + 1);
        crate::observe::report! { self.registry;
            Gauge "kvraft_looks" = self.scrapes.get(), "How often it was scraped.";
        }
    }
    fn ready(&self) -> Result<(), String> {
        self.ready.borrow().clone()
    }
}

fn start(limits: HttpLimits) -> (HttpServer, Rc<Program>) {
    start_with(limits, None)
}

fn start_with(
    limits: HttpLimits,
    routes: Option<Rc<dyn ExtraRoutes>>,
) -> (HttpServer, Rc<Program>) {
    let registry = Rc::new(Registry::new("kvtest").unwrap());
    let program =
        Program { scrapes: Cell::new(0), registry: registry.clone(), ready: RefCell::new(Ok(())) };
    let program = Rc::new(program);
    let observed = Rc::clone(&program) as Rc<dyn ProbeSource>;
    let loopback = "127.0.0.1:0".parse().unwrap();
    (HttpServer::start(loopback, limits, registry, observed, routes).unwrap(), program)
}

/// Sends `head` and returns everything that the server sends until it closes the connection.
async fn ask(address: SocketAddr, head: &str) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(head.as_bytes()).await.unwrap();
    until_closed(&mut stream).await
}

async fn until_closed(stream: &mut TcpStream) -> String {
    let mut answer = Vec::new();
    let read = stream.read_to_end(&mut answer);
    let ended = tokio::time::timeout(Duration::from_secs(20), read).await;
    // Closing a connection with unread data resets it. That counts as closed too.
    let _ = ended.expect("the server must close the connection");
    String::from_utf8(answer).unwrap()
}

async fn get(address: SocketAddr, path: &str) -> String {
    ask(address, &format!("GET {path} HTTP/1.1\r\nHost: [::1]\r\n\r\n")).await
}

/// Runs a test on a single-threaded event loop, as a node does.
fn locally(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    tokio::task::LocalSet::new().block_on(&runtime, test);
}

#[test]
fn each_scrape_refreshes_the_metrics() {
    locally(async {
        let (server, program) = start(HttpLimits::default());
        let first = get(server.address(), "/metrics").await;
        assert!(first.starts_with("HTTP/1.1 200 OK\r\n"), "{first}");
        assert!(first.contains("text/plain; version=0.0.4"), "{first}");
        assert!(first.contains("\nkvraft_looks 1\n"), "{first}");
        assert!(first.contains("\nprocess_resident_memory_bytes "), "{first}");
        let second = get(server.address(), "/metrics?ignored=1").await;
        assert!(second.contains("\nkvraft_looks 2\n"), "{second}");
        get(server.address(), "/health").await;
        assert_eq!(program.scrapes.get(), 2, "only a scrape refreshes the metrics");
        server.stop().await;
    });
}

#[test]
fn an_unready_program_reports_the_reason_and_stays_healthy() {
    locally(async {
        let (server, program) = start(HttpLimits::default());
        let ready = get(server.address(), "/ready").await;
        assert!(ready.starts_with("HTTP/1.1 200 ") && ready.ends_with("\r\n\r\nready\n"));
        *program.ready.borrow_mut() = Err("no leader for 3 s".to_owned());
        let not = get(server.address(), "/ready").await;
        assert!(not.starts_with("HTTP/1.1 503 "), "{not}");
        assert!(not.ends_with("not ready: no leader for 3 s\n"), "{not}");
        let live = get(server.address(), "/health").await;
        assert!(live.starts_with("HTTP/1.1 200 ") && live.ends_with("live\n"), "{live}");
        server.stop().await;
    });
}

#[test]
fn invalid_requests_get_the_right_status() {
    locally(async {
        let (server, _program) = start(HttpLimits::default());
        let address = server.address();
        let missing = get(address, "/metrics/x").await;
        assert!(missing.starts_with("HTTP/1.1 404 "), "{missing}");
        assert!(missing.contains("/ready"), "the response lists the paths: {missing}");
        let post =
            ask(address, "POST /metrics HTTP/1.1\r\nHost: [::1]\r\nContent-Length: 0\r\n\r\n")
                .await;
        assert!(post.starts_with("HTTP/1.1 405 "), "{post}");
        assert!(post.to_lowercase().contains("allow: get, head"), "{post}");
        let head = ask(address, "HEAD /health HTTP/1.1\r\nHost: [::1]\r\n\r\n").await;
        assert!(head.starts_with("HTTP/1.1 200 ") && head.ends_with("\r\n\r\n"), "{head}");
        let nonsense = ask(address, "\u{0}\u{1}what?\r\n\r\n").await;
        assert!(nonsense.starts_with("HTTP/1.1 400 "), "{nonsense}");
        let endless = format!("GET /{} HTTP/1.1\r\n\r\n", "x".repeat(100_000));
        let endless = ask(address, &endless).await;
        assert!(!endless.contains(" 200 "), "{endless}");
        assert!(get(address, "/health").await.contains(" 200 "), "it still serves");
        server.stop().await;
    });
}

#[test]
fn silent_clients_are_disconnected_and_do_not_block_others() {
    locally(async {
        let short = Duration::from_millis(100);
        let limits = HttpLimits { connections: 2, request: short, ..HttpLimits::default() };
        let (server, _program) = start(limits);
        let mut silent = Vec::new();
        for _ in 0..6 {
            silent.push(TcpStream::connect(server.address()).await.unwrap());
        }
        // The request waits behind three pairs of silent clients. Each pair is cut after its
        // timeout.
        assert!(get(server.address(), "/health").await.contains(" 200 "));
        for stream in &mut silent {
            assert!(!until_closed(stream).await.contains(" 200 "));
        }
        server.stop().await;
    });
}

#[test]
fn excess_connections_are_refused_at_once() {
    locally(async {
        let limits = HttpLimits { connections: 1, guests: 1, ..HttpLimits::default() };
        let (server, _program) = start(limits);
        let silent = [
            TcpStream::connect(server.address()).await.unwrap(),
            TcpStream::connect(server.address()).await.unwrap(),
        ];
        let refused = get(server.address(), "/health").await;
        assert!(refused.starts_with("HTTP/1.1 503 ") && refused.contains("too many"), "{refused}");
        drop(silent);
        while !get(server.address(), "/health").await.contains(" 200 ") {}
        server.stop().await;
    });
}

#[test]
fn a_client_that_sends_a_byte_at_a_time_is_disconnected() {
    locally(async {
        let limits = HttpLimits { request: Duration::from_millis(200), ..HttpLimits::default() };
        let (server, _program) = start(limits);
        let mut slow = TcpStream::connect(server.address()).await.unwrap();
        let mut cut = false;
        for byte in b"GET /health HTTP/1.1\r\nHost: [::1]".iter().cycle().take(400) {
            cut = slow.write_all(&[*byte]).await.is_err();
            if cut {
                break;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert!(cut, "a slow sender kept its connection for four seconds");
        server.stop().await;
    });
}

#[test]
fn a_stopped_server_frees_its_port() {
    locally(async {
        let limits = HttpLimits { grace: Duration::from_millis(50), ..HttpLimits::default() };
        let (server, program) = start(limits);
        let address = server.address();
        let _lingering = TcpStream::connect(address).await.unwrap();
        assert!(get(address, "/health").await.contains(" 200 "));
        server.stop().await;
        assert!(TcpStream::connect(address).await.is_err(), "the port is closed");
        let registry = Rc::new(Registry::new("kvtest").unwrap());
        let again = HttpServer::start(address, limits, registry, program, None).unwrap();
        assert!(get(again.address(), "/health").await.contains(" 200 "));
        again.stop().await;
    });
}

#[test]
fn the_server_stops_on_drop_and_listens_only_on_loopback() {
    locally(async {
        let (server, program) = start(HttpLimits::default());
        let address = server.address();
        drop(server);
        // The abort takes effect when the runtime next polls the task.
        tokio::task::yield_now().await;
        assert!(TcpStream::connect(address).await.is_err());
        let registry = Rc::new(Registry::new("kvtest").unwrap());
        let outside = "0.0.0.0:0".parse().unwrap();
        let refused = HttpServer::start(outside, HttpLimits::default(), registry, program, None);
        assert!(refused.err().unwrap().to_string().contains("loopback"));
    });
}

/// Extra route that responds with `bytes` bytes after a notification.
struct SlowRoute {
    bytes: usize,
    notify: Rc<tokio::sync::Notify>,
    arrived: Rc<Semaphore>,
}

impl SlowRoute {
    fn new(bytes: usize) -> SlowRoute {
        SlowRoute { bytes, notify: Rc::default(), arrived: Rc::new(Semaphore::new(0)) }
    }
}

impl ExtraRoutes for SlowRoute {
    fn has(&self, path: &str) -> bool {
        path == "/slow"
    }
    fn answer(&self, _: Request<Incoming>) -> LocalBoxFuture<'static, Response<RouteBody>> {
        let (notify, bytes) = (Rc::clone(&self.notify), self.bytes);
        self.arrived.add_permits(1);
        async move {
            notify.notified().await;
            Response::new(boxed_body(Full::from(vec![b'x'; bytes])))
        }
        .boxed_local()
    }
}

#[test]
fn extra_routes_have_their_own_limit_and_no_deadline() {
    locally(async {
        let short = Duration::from_millis(100);
        let limits =
            HttpLimits { connections: 1, guests: 2, conversation: short, ..HttpLimits::default() };
        let routes = SlowRoute::new(5);
        let (notify, arrived) = (Rc::clone(&routes.notify), Rc::clone(&routes.arrived));
        let (server, _program) = start_with(limits, Some(Rc::new(routes)));
        let address = server.address();
        let slow = || tokio::task::spawn_local(async move { get(address, "/slow").await });
        let (first, second) = (slow(), slow());
        let _both = arrived.acquire_many(2).await.unwrap();
        let refused = get(address, "/slow").await;
        assert!(refused.starts_with("HTTP/1.1 429 "), "{refused}");
        // The server's own request has room, and its time limit applies. Extra routes have
        // none.
        let mut silent = TcpStream::connect(address).await.unwrap();
        assert!(!until_closed(&mut silent).await.contains(" 200 "));
        assert!(get(address, "/health").await.contains(" 200 "));
        notify.notify_waiters();
        for answered in [first, second] {
            let answered = answered.await.unwrap();
            assert!(answered.starts_with("HTTP/1.1 200 ") && answered.ends_with("xxxxx"));
        }
        server.stop().await;
    });
}

#[test]
fn a_client_that_does_not_read_an_extra_route_is_disconnected() {
    locally(async {
        let limits =
            HttpLimits { conversation: Duration::from_millis(100), ..HttpLimits::default() };
        // More than the buffers of any socket hold.
        let routes = SlowRoute::new(64 << 20);
        routes.notify.notify_one();
        let (server, _program) = start_with(limits, Some(Rc::new(routes)));
        let mut stream = TcpStream::connect(server.address()).await.unwrap();
        stream.write_all(b"GET /slow HTTP/1.1\r\nHost: [::1]\r\n\r\n").await.unwrap();
        let cut = async {
            while stream.write_all(b" ").await.is_ok() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        let cut = tokio::time::timeout(Duration::from_secs(20), cut).await;
        assert!(cut.is_ok(), "the server still waits for the client");
        server.stop().await;
    });
}
