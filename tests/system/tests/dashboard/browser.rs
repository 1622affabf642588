//! A headless Chromium, controlled over the DevTools protocol, to test the dashboard like a user.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::{SinkExt as _, StreamExt as _};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use steersman_tests::steer::watchdog;
use steersman_tests::unpacked::set_library_path;
use steersman_tests::wait::eventually;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::Role;

/// Timeout for operations that are immediate on an idle machine. Three browsers share each core.
const TIMEOUT: Duration = Duration::from_secs(90);
/// Attempts to hit an element that moves.
const MAX_CLICKS: usize = 10;

/// Returns a file that `cargo xtask test --all` has downloaded.
fn fetched(variable: &str) -> PathBuf {
    let path = std::env::var_os(variable).map(PathBuf::from);
    path.unwrap_or_else(|| panic!("{variable} is not set: run the tests with `cargo xtask test --all`"))
}

/// A browser with its own profile. Dropping it ends it.
pub(crate) struct Browser {
    child: Child,
    watchdog: Child,
    /// Port and path of the DevTools endpoint.
    devtools: (u16, String),
    _profile: tempfile::TempDir,
}

impl Browser {
    pub(crate) fn start() -> Self {
        let root = fetched("STEERSMAN_CHROMIUM");
        let profile = tempfile::tempdir().expect("a folder");
        let mut command = Command::new(root.join("usr/lib/chromium/chromium"));
        set_library_path(&mut command, &root);
        command.args([
            "--headless",
            "--disable-gpu",
            "--disable-quic",
            "--disable-dev-shm-usage",
            "--remote-debugging-port=0",
        ]);
        command.args([
            "--no-first-run",
            "--disable-background-networking",
            "--disable-component-update",
            "--disable-sync",
        ]);
        command.args(["--force-color-profile=srgb", "--hide-scrollbars", "--lang=en"]);
        if rustix::process::geteuid().is_root() {
            command.arg("--no-sandbox");
        }
        let dir = format!("--user-data-dir={}", profile.path().display());
        command.arg(dir).arg("about:blank").env("HOME", profile.path()).env("TZ", "UTC");
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let child = command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
        let watchdog = watchdog(child.id());
        let port = profile.path().join("DevToolsActivePort");
        let devtools = eventually(TIMEOUT, "the browser listens", || {
            let text = std::fs::read_to_string(&port).map_err(|error| error.to_string())?;
            let mut lines = text.lines();
            let port = lines.next().and_then(|port| port.parse().ok());
            port.zip(lines.next().map(str::to_owned)).ok_or(text)
        });
        Browser { child, watchdog, devtools, _profile: profile }
    }

    /// Opens a page in its own browser context, with separate cookies.
    pub(crate) async fn page(&self, width: u32, height: u32) -> Page {
        let (port, path) = &self.devtools;
        let mut stream = TcpStream::connect(("127.0.0.1", *port)).await.expect("the browser listens");
        let request = format!(
            "GET {path} HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
             Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
        );
        stream.write_all(request.as_bytes()).await.expect("sent");
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await.expect("more header bytes"));
        }
        assert!(head.starts_with(b"HTTP/1.1 101"), "{}", String::from_utf8_lossy(&head));
        let socket = WebSocketStream::from_raw_socket(stream, Role::Client, None).await;
        let mut page = Page { socket, session: Value::Null, sent: 0, errors: Vec::new(), has_lost_script: false };
        let context = page.call("Target.createBrowserContext", json!({})).await["browserContextId"].take();
        let target = page.call("Target.createTarget", json!({"url": "about:blank", "browserContextId": context})).await;
        let target = json!({"targetId": target["targetId"], "flatten": true});
        page.session = page.call("Target.attachToTarget", target).await["sessionId"].take();
        for domain in ["Page", "Runtime", "Log", "Network"] {
            page.call(&format!("{domain}.enable"), json!({})).await;
        }
        // A dashboard with TLS has a certificate from its own cluster.
        page.call("Security.setIgnoreCertificateErrors", json!({"ignore": true})).await;
        page.resize(width, height).await;
        page
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // An error means that it has already ended.
        let _killed = (self.watchdog.kill(), self.child.kill());
        let _waited = (self.watchdog.wait(), self.child.wait());
    }
}

const NETWORK_CHANGED: &str = "net::ERR_NETWORK_CHANGED";

/// A page of the browser.
pub(crate) struct Page {
    socket: WebSocketStream<TcpStream>,
    session: Value,
    sent: u64,
    /// Script errors and warnings of the browser.
    pub(crate) errors: Vec<String>,
    /// Whether Chromium has cancelled a script's download because the host's network changed.
    has_lost_script: bool,
}

impl Page {
    /// Sends a command and returns its result.
    pub(crate) async fn call(&mut self, method: &str, params: Value) -> Value {
        self.sent += 1;
        let mut command = json!({"id": self.sent, "method": method, "params": params});
        if self.session.is_string() {
            command["sessionId"] = self.session.clone();
        }
        self.socket.send(Message::text(command.to_string())).await.expect("the browser is there");
        loop {
            let message = tokio::time::timeout(TIMEOUT, self.socket.next()).await;
            let message = message.unwrap_or_else(|_| panic!("{method} has no answer"));
            let Message::Text(text) = message.expect("the browser is there").expect("a message") else { continue };
            let mut answer: Value = serde_json::from_str(&text).expect("JSON");
            match answer["method"].as_str() {
                Some("Runtime.exceptionThrown") => {
                    let details = &answer["params"]["exceptionDetails"];
                    self.errors.push(format!("{} {}", details["text"], details["exception"]["description"]));
                }
                // Rejected requests are no error of the page.
                Some("Log.entryAdded") if answer["params"]["entry"]["source"] != "network" => {
                    let entry = &answer["params"]["entry"];
                    self.errors.push(format!("{} {} {}", entry["level"], entry["text"], entry["url"]));
                }
                Some("Network.loadingFailed") if answer["params"]["errorText"] == NETWORK_CHANGED => {
                    self.has_lost_script |= answer["params"]["type"] == "Script";
                }
                _ => {}
            }
            if answer["id"] == self.sent {
                // A page that is being replaced cannot evaluate expressions yet.
                if method == "Runtime.evaluate" && !answer["error"].is_null() {
                    return Value::Null;
                }
                assert!(answer["error"].is_null(), "{method}: {}", answer["error"]);
                return answer["result"].take();
            }
        }
    }

    /// Evaluates a JavaScript expression and awaits its promise.
    pub(crate) async fn eval(&mut self, expression: &str) -> Value {
        let params =
            json!({"expression": expression, "awaitPromise": true, "returnByValue": true, "userGesture": true});
        let mut answer = self.call("Runtime.evaluate", params).await;
        assert!(answer["exceptionDetails"].is_null(), "{expression}: {}", answer["exceptionDetails"]);
        answer["result"]["value"].take()
    }

    /// Waits until an expression is true.
    #[track_caller]
    pub(crate) fn until<'a>(&'a mut self, expression: &'a str) -> impl Future<Output = Value> + 'a {
        let caller = std::panic::Location::caller();
        async move {
            let began = Instant::now();
            loop {
                // A page that is being replaced has no value yet.
                let value =
                    self.eval(&format!("(() => {{ try {{ return {expression} }} catch {{ return null }} }})()")).await;
                if !matches!(value, Value::Null | Value::Bool(false)) && value != json!(0) && value != json!("") {
                    return value;
                }
                if began.elapsed() > TIMEOUT {
                    let text = self.eval("document.body.innerText").await;
                    panic!("{caller}: not in time: {expression}\ncomplaints: {:?}\nthe page: {text}", self.errors);
                }
                tokio::time::sleep(Duration::from_millis(15)).await;
            }
        }
    }

    /// Waits until a text is visible on the page.
    #[track_caller]
    pub(crate) fn wait_text<'a>(&'a mut self, text: &str) -> impl Future<Output = ()> + 'a {
        let expression = format!("document.body?.innerText.includes({})", json!(text));
        let caller = std::panic::Location::caller();
        async move {
            let began = Instant::now();
            while self.eval(&expression).await != json!(true) {
                if began.elapsed() > TIMEOUT {
                    let text = self.eval("document.body.innerText").await;
                    panic!("{caller}: not in time: {expression}\ncomplaints: {:?}\nthe page: {text}", self.errors);
                }
                tokio::time::sleep(Duration::from_millis(15)).await;
            }
        }
    }

    /// Returns whether a text occurs anywhere in the document, visible or not.
    pub(crate) async fn contains(&mut self, text: &str) -> bool {
        let found = self.eval(&format!("document.documentElement.outerHTML.includes({})", json!(text))).await;
        found.as_bool().expect("the page is loaded")
    }

    /// Loads a URL. Chromium cancels all requests when another test's cluster adds a network device, so this retries.
    pub(crate) async fn open(&mut self, url: &str) {
        while self.call("Page.navigate", json!({"url": url})).await["errorText"] == NETWORK_CHANGED {}
        self.until("document.readyState === 'complete'").await;
        while std::mem::take(&mut self.has_lost_script) {
            self.eval("void (window.isStale = true, location.reload())").await;
            self.until("!window.isStale && document.readyState === 'complete'").await;
        }
    }

    /// Opens another page of the dashboard.
    pub(crate) async fn navigate(&mut self, hash: &str) {
        self.eval(&format!("void (location.hash = {})", json!(hash))).await;
    }

    /// Clicks the button or link with this text once it is enabled.
    pub(crate) async fn click(&mut self, text: &str) {
        let found = format!(
            "[...document.querySelectorAll(document.querySelector('dialog[open]') ? 'dialog[open] button' : 'main button, main a, footer button')]\
             .find(one => one.textContent.trim() === {} && !one.disabled && one.checkVisibility())",
            json!(text)
        );
        // A live page can move under the pointer. A click on anything else is then cancelled and repeated.
        let center = format!(
            "(() => {{ const one = {found}; if (!one) return null; one.scrollIntoView({{block: 'center'}}); \
             window.missed = true; window.guard = new AbortController(); addEventListener('click', event => {{ \
               missed = event.target.closest('button, a')?.textContent.trim() !== {}; guard.abort(); \
               if (missed) {{ event.preventDefault(); event.stopPropagation(); }} }}, {{capture: true, signal: guard.signal}}); \
             const box = one.getBoundingClientRect(); return [box.x + box.width / 2, box.y + box.height / 2]; }})()",
            json!(text)
        );
        for _ in 0..MAX_CLICKS {
            let center = self.until(&center).await;
            for kind in ["mousePressed", "mouseReleased"] {
                let params = json!({"type": kind, "x": center[0], "y": center[1], "button": "left", "clickCount": 1});
                self.call("Input.dispatchMouseEvent", params).await;
            }
            if self.eval("(window.guard?.abort(), window.missed)").await != json!(true) {
                return;
            }
        }
        panic!("something covers {text:?}");
    }

    /// Clicks an action's button, confirms it with the dialog's button, and waits until it has succeeded.
    pub(crate) async fn perform(&mut self, action: &str, confirmation: &str) {
        self.click(action).await;
        self.click(confirmation).await;
        self.until("!document.querySelector('dialog[open]')").await;
    }

    /// Presses a key, given as a letter or by name.
    pub(crate) async fn press(&mut self, key: &str) {
        let code = match key {
            "Enter" => 13,
            "Escape" => 27,
            "Tab" => 9,
            "ArrowLeft" => 37,
            "ArrowRight" => 39,
            _ => 0,
        };
        let text = if key == "Enter" {
            "\r"
        } else if key.len() == 1 {
            key
        } else {
            ""
        };
        for kind in [if text.is_empty() { "rawKeyDown" } else { "keyDown" }, "keyUp"] {
            let mut params = json!({"type": kind, "key": key, "windowsVirtualKeyCode": code});
            if kind == "keyDown" {
                params["text"] = json!(text);
            }
            self.call("Input.dispatchKeyEvent", params).await;
        }
    }

    /// Presses a letter with Ctrl.
    pub(crate) async fn press_with_control(&mut self, key: &str) {
        for kind in ["rawKeyDown", "keyUp"] {
            self.call("Input.dispatchKeyEvent", json!({"type": kind, "key": key, "modifiers": 2})).await;
        }
    }

    /// Replaces the text of an input, as if the user had typed it.
    pub(crate) async fn fill(&mut self, selector: &str, text: &str) {
        let input = format!("document.querySelector({})", json!(selector));
        self.until(&format!("({input}.focus(), {input}.select(), document.activeElement === {input})")).await;
        self.type_text(text).await;
    }

    /// Chooses the first option that contains a text, once the list has one.
    pub(crate) async fn choose(&mut self, list: &str, text: &str) {
        let select = format!("document.querySelector('select[aria-label={list}]')");
        let option = format!("[...{select}.options].find(option => option.text.includes({}))", json!(text));
        self.until(&format!("({select}.value = {option}.value, {select}.dispatchEvent(new Event('change')))")).await;
    }

    /// Signs in with the token in a kubeconfig.
    pub(crate) async fn sign_in(&mut self, origin: &str, kubeconfig: &str, is_read_only: bool) {
        let kubeconfig: Value = serde_saphyr::from_str(kubeconfig).expect("YAML");
        self.open(origin).await;
        self.fill("[name=token]", kubeconfig["users"][0]["user"]["token"].as_str().expect("a token")).await;
        self.eval(&format!("document.querySelector('[name=view]').checked = {is_read_only}")).await;
        self.press("Enter").await;
        self.wait_text("Live").await;
    }

    /// Types into the focused element.
    pub(crate) async fn type_text(&mut self, text: &str) {
        self.call("Input.insertText", json!({"text": text})).await;
    }

    pub(crate) async fn resize(&mut self, width: u32, height: u32) {
        let size = json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false});
        self.call("Emulation.setDeviceMetricsOverride", size).await;
    }

    pub(crate) async fn set_theme(&mut self, theme: &str) {
        let features = json!({"features": [{"name": "prefers-color-scheme", "value": theme}, {"name": "prefers-reduced-motion", "value": "reduce"}]});
        self.call("Emulation.setEmulatedMedia", features).await;
    }

    /// Saves a screenshot as a test artefact.
    pub(crate) async fn screenshot(&mut self, name: &str) {
        let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("dashboard");
        std::fs::create_dir_all(&dir).expect("a folder");
        let data = self.call("Page.captureScreenshot", json!({"format": "png"})).await;
        let bytes = STANDARD.decode(data["data"].as_str().expect("a picture")).expect("base64");
        std::fs::write(dir.join(format!("{name}.png")), bytes).expect("written");
    }

    /// Returns the accessibility violations that axe finds with these rules, one line per element.
    pub(crate) async fn axe_violations(&mut self, rules: &str) -> Vec<String> {
        if self.eval("typeof axe").await == "undefined" {
            let axe = std::fs::read_to_string(fetched("STEERSMAN_AXE")).expect("axe is there");
            self.eval(&format!("void (() => {{ {axe}\n }})()")).await;
        }
        let summarize = "({violations}) => violations.flatMap(({id, nodes}) => \
            nodes.map(({target, failureSummary}) => `${id} ${target}: ${failureSummary}`))";
        let run = format!("axe.run({{runOnly: {rules}}}).then({summarize})");
        let found = self.eval(&run).await;
        found.as_array().expect("a list").iter().map(|one| one.as_str().unwrap_or_default().to_owned()).collect()
    }
}
