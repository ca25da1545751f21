//! Watches and calls over WebSockets, as a browser makes them.

use std::net::TcpStream;
use std::time::Duration;

use serde_json::{Value, json};
use tungstenite::{Message, WebSocket};

use crate::support::http::{HttpClient, base64};
use crate::support::{Kind, TestCluster};

fn open(web: &HttpClient, path: &str) -> Result<WebSocket<TcpStream>, String> {
    let stream = TcpStream::connect(&web.address).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    let opened = tungstenite::client(format!("ws://{}{path}", web.address), stream);
    opened.map(|(socket, _)| socket).map_err(|error| error.to_string())
}

fn next(socket: &mut WebSocket<TcpStream>) -> Value {
    loop {
        let message = socket.read().unwrap();
        if let Message::Text(text) = message {
            return serde_json::from_str(&text).unwrap();
        }
        assert!(!message.is_close(), "{message:?}");
    }
}

fn send_json(socket: &mut WebSocket<TcpStream>, message: &Value) {
    socket.send(Message::text(message.to_string())).unwrap();
}

#[test]
#[ignore = "needs etcd"]
fn the_sidecar_of_a_real_etcd_forwards_a_websocket() {
    let cluster = TestCluster::start(Kind::Etcd, 1);
    let mut socket = open(&HttpClient::at(&cluster.endpoint(1)), "/v3/watch").unwrap();
    send_json(&mut socket, &json!({ "create_request": { "key": base64("a") } }));
    assert_eq!(next(&mut socket)["result"]["created"], true);
    cluster.ok("put a 1");
    assert_eq!(next(&mut socket)["result"]["events"][0]["kv"]["value"], base64("1"));
}

#[test]
fn a_browser_watches_over_a_websocket() {
    let (_cluster, ports) = super::start_with_clients(1);
    let web = &ports[0];
    let mut socket = open(web, "/v3/watch").unwrap();
    for (id, key) in [(0, "a"), (1, "b")] {
        send_json(
            &mut socket,
            &json!({ "create_request": { "key": base64(key), "watch_id": id } }),
        );
        assert_eq!(next(&mut socket)["result"]["created"], true);
    }
    // The second value is longer than one chunk of a response, but must arrive as one message.
    for value in ["1".to_owned(), "x".repeat(1 << 20)] {
        let put = json!({ "key": base64("b"), "value": base64(&value) });
        assert_eq!(web.post("/v3/kv/put", &put.to_string()).status, 200);
        let response = next(&mut socket);
        assert_eq!(response["result"]["watch_id"], "1");
        assert_eq!(response["result"]["events"][0]["kv"]["value"], base64(&value));
    }
    send_json(&mut socket, &json!({ "cancel_request": { "watch_id": 1 } }));
    assert_eq!(next(&mut socket)["result"]["canceled"], true);
    socket.close(None).unwrap();
    // A unary call under the older path. The socket closes after the response.
    let mut socket = open(web, "/v3beta/kv/range").unwrap();
    send_json(&mut socket, &json!({ "key": base64("b"), "count_only": true }));
    assert_eq!(next(&mut socket)["count"], "1");
    assert!(socket.read().unwrap().is_close());
    let refused = open(web, "/v3/nope").unwrap_err();
    assert!(refused.contains("404"), "{refused}");
}
