//! A real Prometheus server that scrapes a cluster and responds to queries.

use crate::steer::{free_port, watchdog};
use crate::wait::eventually;
use serde_json::Value;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Startup timeout on a machine that is busy with other tests.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a program of the Debian package `prometheus`.
///
/// # Panics
/// When it is missing, since a test without it must not pass.
#[must_use]
pub fn program(name: &str) -> PathBuf {
    let given =
        std::env::var_os("STEERSMAN_PROMETHEUS").unwrap_or_else(|| std::env::var_os("PATH").unwrap_or_default());
    let found = std::env::split_paths(&given).map(|dir| dir.join(name)).find(|file| file.is_file());
    found.unwrap_or_else(|| panic!("there is no {name}: run `cargo xtask test --all`, which fetches it"))
}

/// A running Prometheus with its own directory. Dropping it stops it.
#[derive(Debug)]
pub struct Prometheus {
    child: Child,
    watchdog: Child,
    port: u16,
    dir: tempfile::TempDir,
}

impl Prometheus {
    /// Starts a server with these `scrape_configs` and an interval of one second.
    ///
    /// # Panics
    /// When it does not start, with its output.
    #[must_use]
    pub fn start(scrape_configs: &Value) -> Self {
        let dir = tempfile::tempdir().expect("a temporary folder");
        let port = free_port();
        let config = serde_json::json!({"global": {"scrape_interval": "1s", "scrape_timeout": "1s"},
            "scrape_configs": scrape_configs});
        // JSON is YAML.
        std::fs::write(dir.path().join("config.yaml"), config.to_string()).expect("written");
        let log = std::fs::File::create(dir.path().join("said")).expect("made");
        let mut command = Command::new(program("prometheus"));
        command
            .arg("--config.file=config.yaml")
            .arg("--storage.tsdb.path=data")
            .arg(format!("--web.listen-address=127.0.0.1:{port}"))
            .current_dir(dir.path())
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log);
        let child = command.spawn().unwrap_or_else(|error| panic!("cannot start {command:?}: {error}"));
        let watchdog = watchdog(child.id());
        let mut started = Self { child, watchdog, port, dir };
        eventually(START_TIMEOUT, "Prometheus is ready", || {
            if let Ok(Some(status)) = started.child.try_wait() {
                panic!("Prometheus ended with {status}:\n{}", started.log());
            }
            started.get("/-/ready").map_err(|reason| format!("{reason}\n{}", started.log()))
        });
        started
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("said")).unwrap_or_default()
    }

    fn get(&self, path: &str) -> Result<String, String> {
        let fetch = || {
            let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port))?;
            stream.set_read_timeout(Some(START_TIMEOUT))?;
            write!(stream, "GET {path} HTTP/1.0\r\n\r\n")?;
            let mut response = String::new();
            stream.read_to_string(&mut response)?;
            std::io::Result::Ok(response)
        };
        let response = fetch().map_err(|error| error.to_string())?;
        let (head, body) = response.split_once("\r\n\r\n").ok_or("incomplete response")?;
        if head.split(' ').nth(1) == Some("200") { Ok(body.to_owned()) } else { Err(response) }
    }

    /// Evaluates an expression and returns the labels and the value of each series.
    ///
    /// # Errors
    /// When the expression is invalid.
    ///
    /// # Panics
    /// When the response is not from Prometheus.
    pub fn query(&self, expression: &str) -> Result<Vec<(Value, f64)>, String> {
        let mut path = String::from("/api/v1/query?query=");
        for byte in expression.bytes() {
            path.push_str(&format!("%{byte:02X}"));
        }
        let response: Value = serde_json::from_str(&self.get(&path)?).expect("responses are JSON");
        let series = response["data"]["result"].as_array().expect("an instant vector");
        let value = |one: &Value| one["value"][1].as_str().and_then(|text| text.parse().ok()).expect("a number");
        Ok(series.iter().map(|one| (one["metric"].clone(), value(one))).collect())
    }

    /// Waits until an expression returns one series whose value satisfies `wanted`.
    ///
    /// # Panics
    /// After `deadline`, with the last result.
    #[track_caller]
    pub fn wait_for(&self, deadline: Duration, expression: &str, wanted: impl Fn(f64) -> bool) {
        eventually(deadline, expression, || match self.query(expression)?.as_slice() {
            [(_, value)] if wanted(*value) => Ok(()),
            other => Err(format!("{other:?}")),
        });
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        // Errors mean that they have already ended.
        for child in [&mut self.watchdog, &mut self.child] {
            let _killed = child.kill();
            let _waited = child.wait();
        }
    }
}
