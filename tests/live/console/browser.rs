//! Headless browser, driven over its DevTools protocol.

use std::fs;
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;

use serde_json::{Value, json};
use tungstenite::{Message, WebSocket};

use crate::console::http::url;
use crate::support::http::HttpClient;
use crate::support::programs::tool;
use crate::support::test_directory::TestDirectory;
use crate::support::wait::{TIMEOUT, wait_for};
use crate::support::{Background, TestCluster};

pub struct Browser {
    _process: Background,
    socket: WebSocket<TcpStream>,
    last: u64,
    /// Profile directory, removed with the browser.
    _profile: TestDirectory,
}

impl Browser {
    /// Opens the console of a cluster on a desktop's screen.
    pub fn attach(cluster: &TestCluster) -> Browser {
        Browser::open(&url(cluster), (1400, 900))
    }

    /// Opens `url` in a window of this size.
    pub fn open(url: &str, (width, height): (u32, u32)) -> Browser {
        let profile = TestDirectory::new();
        let mut command = Command::new(tool("chromium"));
        command
            .args(["--headless=new", "--disable-gpu", "--no-first-run"])
            // Chromium refuses to start its sandbox as root.
            .args(nix::unistd::geteuid().is_root().then_some("--no-sandbox"))
            .args(["--disable-background-networking", "--disable-component-update"])
            .args(["--disable-dev-shm-usage", "--remote-debugging-port=0", "--hide-scrollbars"])
            .arg(format!("--user-data-dir={}", profile.path().display()))
            .arg(format!("--window-size={width},{height}"))
            .arg("about:blank")
            // A killed Chromium leaves its temporary files behind.
            .env("TMPDIR", profile.path());
        let process = Background::start(command);
        let port = port(profile.path().join("DevToolsActivePort"));
        let page = page(port);
        let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let address = page["webSocketDebuggerUrl"].as_str().unwrap().to_owned();
        let (socket, _) = tungstenite::client(address, stream).unwrap();
        let mut browser = Browser { _process: process, socket, last: 0, _profile: profile };
        browser.command("Page.enable", json!({}));
        // A cluster with TLS has its own authority.
        browser.command("Security.setIgnoreCertificateErrors", json!({ "ignore": true }));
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

    pub fn wait_for_leader(&mut self) {
        self.until("document.querySelectorAll('[data-role=leader]').length === 1");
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

    /// Loads another page by `command`, and waits until that page has replaced this one.
    pub fn leave(&mut self, command: &str, parameters: Value) {
        self.evaluate("window.isOld = true");
        self.command(command, parameters);
        self.until("!window.isOld && document.readyState === 'complete'");
    }

    pub fn reload(&mut self) {
        self.leave("Page.reload", json!({}));
    }

    /// Makes the requests for these patterns fail.
    pub fn block(&mut self, urls: &[&str]) {
        self.command("Network.enable", json!({}));
        self.command("Network.setBlockedURLs", json!({ "urls": urls }));
    }

    /// Returns true if the top left corner of an element is on the screen, and nothing covers it.
    pub fn shows(&mut self, selector: &str) -> bool {
        self.evaluate(&format!(
            "(() => {{ const element = document.querySelector({selector:?}); \
             const {{ x, y }} = element.getBoundingClientRect(); \
             return element.contains(document.elementFromPoint(x + 8, y + 8)); }})()"
        )) == true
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
    let client = HttpClient::at(&format!("127.0.0.1:{port}"));
    let ask = || {
        let pages = client.send("GET", "/json/list", "").ok()?.json();
        pages.as_array()?.iter().find(|page| page["type"] == "page").cloned()
    };
    wait_for(|| ask().ok_or("the browser shows no page"))
}
