//! Headless browser, driven over its DevTools protocol.

use std::fs;
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};
use tungstenite::{Message, WebSocket};

use crate::support::test_directory::TestDirectory;
use crate::support::wait::{TIMEOUT, wait_for};

pub struct Browser {
    _process: Process,
    socket: WebSocket<TcpStream>,
    last: u64,
    /// Profile directory, removed with the browser.
    _profile: TestDirectory,
}

/// Process that is killed when dropped, also by a panic before there is a page.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Browser {
    /// Opens `url` in a window of this size.
    pub fn open(url: &str, (width, height): (u32, u32)) -> Browser {
        let profile = TestDirectory::new();
        let program = std::env::var_os("CHROMIUM").unwrap_or_else(|| "chromium".into());
        let process = Command::new(program)
            .args(["--headless=new", "--disable-gpu", "--no-first-run"])
            // Chromium refuses to start its sandbox as root.
            .args(nix::unistd::geteuid().is_root().then_some("--no-sandbox"))
            .args(["--disable-background-networking", "--disable-component-update"])
            .args(["--disable-dev-shm-usage", "--remote-debugging-port=0", "--hide-scrollbars"])
            .arg(format!("--user-data-dir={}", profile.path().display()))
            .arg(format!("--window-size={width},{height}"))
            .arg("about:blank")
            // A killed Chromium leaves its temporary files behind.
            .env("TMPDIR", profile.path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("chromium is Debian's package chromium; or name one: CHROMIUM");
        let process = Process(process);
        let port = port(profile.path().join("DevToolsActivePort"));
        let page = page(port);
        let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let address = page["webSocketDebuggerUrl"].as_str().unwrap().to_owned();
        let (socket, _) = tungstenite::client(address, stream).unwrap();
        let mut browser = Browser { _process: process, socket, last: 0, _profile: profile };
        browser.command("Page.enable", json!({}));
        browser.command("Page.navigate", json!({ "url": url }));
        browser
    }

    /// Sends a command of the protocol, and waits for its result.
    pub fn command(&mut self, method: &str, parameters: Value) -> Value {
        self.last += 1;
        let command = json!({ "id": self.last, "method": method, "params": parameters });
        self.socket.send(Message::text(command.to_string())).unwrap();
        loop {
            let Message::Text(text) = self.socket.read().unwrap() else { continue };
            let answer: Value = serde_json::from_str(&text).unwrap();
            if answer["id"] == self.last {
                assert!(answer["error"].is_null(), "{method}: {answer}");
                return answer["result"].clone();
            }
        }
    }

    /// Evaluates an expression in the page.
    pub fn evaluate(&mut self, expression: &str) -> Value {
        let parameters = json!({ "expression": expression, "returnByValue": true });
        let result = self.command("Runtime.evaluate", parameters);
        assert!(result["exceptionDetails"].is_null(), "{expression}: {result}");
        result["result"]["value"].clone()
    }

    /// Waits until an expression is true. It counts as false while an element that it names is
    /// missing.
    pub fn until(&mut self, expression: &str) {
        let look = format!(
            "(() => {{ try {{ return Boolean({expression}); }} \
             catch (error) {{ if (error instanceof TypeError) return false; throw error; }} }})()"
        );
        wait_for(|| {
            if self.evaluate(&look) == true {
                return Ok(());
            }
            let page = self.evaluate("document.body?.innerText");
            Err(format!("{expression}; the page says:\n{}", page.as_str().unwrap_or("")))
        })
    }

    /// Returns the text of the element that a selector matches.
    pub fn text(&mut self, selector: &str) -> String {
        let text = self.evaluate(&format!("document.querySelector({selector:?}).textContent"));
        text.as_str().unwrap().to_owned()
    }

    /// Replaces the text of a field, key by key. `\r` is Enter.
    pub fn type_into(&mut self, selector: &str, text: &str) {
        self.click(selector);
        self.evaluate("document.activeElement.select()");
        for letter in text.chars().map(String::from) {
            let key = if letter == "\r" { "Enter" } else { &letter };
            let down = json!({ "type": "keyDown", "key": key, "text": letter });
            self.command("Input.dispatchKeyEvent", down);
            self.command("Input.dispatchKeyEvent", json!({ "type": "keyUp", "key": key }));
        }
    }

    /// Opens the target of a link. After a click, the next command could still reach the old page.
    pub fn follow(&mut self, selector: &str) {
        let url = self.evaluate(&format!("document.querySelector({selector:?}).href"));
        self.command("Page.navigate", json!({ "url": url }));
    }

    /// Clicks with the mouse on the centre of the element that a selector matches.
    pub fn click(&mut self, selector: &str) {
        self.until(&format!("document.querySelector({selector:?})"));
        let position = self.evaluate(&format!(
            "(() => {{ const it = document.querySelector({selector:?}); \
             it.scrollIntoView({{ block: 'center' }}); \
             const box = it.getBoundingClientRect(); \
             return [box.x + box.width / 2, box.y + box.height / 2]; }})()"
        ));
        for kind in ["mousePressed", "mouseReleased"] {
            let at = json!({ "type": kind, "x": position[0], "y": position[1], "button": "left",
                             "clickCount": 1 });
            self.command("Input.dispatchMouseEvent", at);
        }
    }
}

/// Waits for the browser to listen, and returns its port.
fn port(file: PathBuf) -> u16 {
    let read = || fs::read_to_string(&file).ok()?.lines().next()?.parse().ok();
    wait_for(|| read().ok_or("the browser does not start"))
}

/// Returns the description of the open page.
fn page(port: u16) -> Value {
    use std::io::{Read, Write};
    let ask = || {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
        let request = format!("GET /json/list HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\n\r\n");
        stream.write_all(request.as_bytes()).ok()?;
        stream.set_read_timeout(Some(Duration::from_secs(5))).ok()?;
        // The browser keeps the connection open, so read until the body is complete.
        let (mut answer, mut piece) = (String::new(), [0; 4096]);
        let pages: Value = loop {
            let count = stream.read(&mut piece).ok().filter(|count| *count > 0)?;
            answer.push_str(std::str::from_utf8(&piece[..count]).ok()?);
            let body = answer.split_once("\r\n\r\n").map(|(_, body)| body);
            if let Some(Ok(pages)) = body.map(serde_json::from_str) {
                break pages;
            }
        };
        pages.as_array()?.iter().find(|page| page["type"] == "page").cloned()
    };
    wait_for(|| ask().ok_or("the browser shows no page"))
}
