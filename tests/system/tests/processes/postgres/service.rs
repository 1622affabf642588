//! The program of the guide `host-service.md`, on two hosts.

#[path = "../../../../../docs/examples/programs/service.rs"]
#[allow(clippy::print_stdout, reason = "prints its progress for the reader")]
mod program;

use super::redis::Redis;
use crate::TIMEOUT;
use serde_json::Value;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;
use steersman_tests::kubectl::Running;
use steersman_tests::postgres::Postgres;
use steersman_tests::process::{Signal, signal};
use steersman_tests::wait::eventually;

const GUIDE: &str = include_str!("../../../../../docs/guides/host-service.md");
/// The test starts its own program again with this variable, and is then the program of the guide.
const IS_HOST: &str = "TEST_IS_HOST_SERVICE";
const TEST: &str = "postgres::service::the_service_of_the_guide_outlives_a_host_and_ends_with_an_open_watch";

struct Host {
    process: Running,
    _dir: tempfile::TempDir,
}

impl Host {
    /// Starts the program with the settings of the guide, and the addresses of this test.
    fn start(name: &str, postgres: &Postgres, redis: &Redis) -> Self {
        let block = GUIDE.split("```").find(|block| block.starts_with("toml\n# service.toml")).expect("the settings");
        let mut config: toml::Table = block.trim_start_matches("toml").parse().expect("TOML");
        config["listen"] = "127.0.0.1:0".into();
        config["admin-token"] = "secret".into();
        config["database"] = postgres.url("service").into();
        config["node-grace-seconds"] = 8.into();
        config["cluster"]["server-name"] = name.into();
        config["cluster"]["store"] = postgres.url("service").into();
        config["cluster"]["redis"] = redis.url().into();
        config["cluster"]["encryption-keys"] = postgres.keys().to_str().expect("UTF-8").into();
        let dir = tempfile::tempdir().expect("a folder");
        std::fs::write(dir.path().join("service.toml"), lines_of(&config, "")).expect("written");
        let mut command = Command::new(std::env::current_exe().expect("this program"));
        command.args(["--exact", TEST, "--nocapture"]).env(IS_HOST, "1").current_dir(dir.path());
        let process = Running::start(command);
        process.wait_for_output(TIMEOUT, "listening on ");
        Host { process, _dir: dir }
    }

    fn address(&self) -> String {
        eventually(TIMEOUT, "the line is complete", || {
            let output = self.process.stdout();
            let line = output.split_once("listening on ").and_then(|(_, rest)| rest.split_once('\n'));
            line.map(|(address, _)| address.to_owned()).ok_or_else(|| output.clone())
        })
    }

    fn request(&self, method: &str, path: &str, token: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.address()).expect("it listens");
        stream.set_read_timeout(Some(TIMEOUT)).expect("not zero");
        let headers = format!("host: shop\r\nconnection: close\r\nauthorization: Bearer {token}");
        write!(stream, "{method} {path} HTTP/1.1\r\n{headers}\r\n\r\n").expect("sent");
        stream
    }

    fn get(&self, path: &str, token: &str) -> Result<String, String> {
        self.call("GET", path, token)
    }

    /// Returns the body of a successful response, or else the whole response.
    fn call(&self, method: &str, path: &str, token: &str) -> Result<String, String> {
        let mut response = String::new();
        self.request(method, path, token).read_to_string(&mut response).map_err(|error| error.to_string())?;
        match response.split_once("\r\n\r\n") {
            Some((head, body)) if head.starts_with("HTTP/1.1 200") => Ok(body.to_owned()),
            _ => Err(response),
        }
    }

    fn pod_uid(&self) -> Result<String, String> {
        let body = self.get("/cluster/api/v1/namespaces/default/pods/billing-0", "secret")?;
        let pod: Value = serde_json::from_str(&body).expect("JSON");
        Ok(pod["metadata"]["uid"].as_str().expect("a UID").to_owned())
    }

    fn has_started(&self, uid: &str) -> bool {
        self.process.stdout().contains(&format!("billing {uid} starts"))
    }
}

/// Writes a table of strings and numbers with dotted keys.
fn lines_of(table: &toml::Table, prefix: &str) -> String {
    let mut lines = String::new();
    for (key, value) in table {
        lines += &match value {
            toml::Value::Table(inner) => lines_of(inner, &format!("{key}.")),
            plain => format!("{prefix}{key} = {}\n", serde_json::json!(plain)),
        };
    }
    lines
}

#[test]
fn the_guide_shows_the_program() {
    let source = include_str!("../../../../../docs/examples/programs/service.rs").replace("pub(crate) ", "");
    assert!(GUIDE.contains(&format!("```rust,no_run\n{source}```")), "copy service.rs into host-service.md");
}

#[test]
fn the_service_of_the_guide_outlives_a_host_and_ends_with_an_open_watch() {
    if std::env::var_os(IS_HOST).is_some() {
        return program::main().expect("it ends well");
    }
    let postgres = Postgres::start();
    let redis = Redis::start();
    super::keys(&postgres).ready().expect("a key is written");
    let mut hosts = vec![Host::start("host-a", &postgres, &redis), Host::start("host-b", &postgres, &redis)];
    for host in &hosts {
        let refusal = host.get("/cluster/api/v1/pods", "wrong").expect_err("the token is checked");
        assert!(refusal.starts_with("HTTP/1.1 401"), "{refusal}");
    }
    let (first, index) = eventually(TIMEOUT, "a host runs the pod", || {
        let uid = hosts[0].pod_uid()?;
        let index = hosts.iter().position(|host| host.has_started(&uid)).ok_or("it has not started")?;
        Ok((uid, index))
    });

    let killed = hosts.remove(index);
    let survivor = hosts.remove(0);
    assert!(signal(killed.process.pid(), Signal::KILL));
    let second = eventually(3 * TIMEOUT, "the other host runs the pod", || {
        let uid = survivor.pod_uid()?;
        if survivor.has_started(&uid) { Ok(uid) } else { Err(survivor.process.stdout()) }
    });
    assert!(!survivor.has_started(&first) && !killed.has_started(&second), "a pod has run on both hosts");
    eventually(TIMEOUT, "the route of the service responds", || survivor.get("/billing", ""));
    postgres.run("service", GUIDE.split("```").find_map(|block| block.strip_prefix("sql\n")).expect("the table"));
    assert_eq!(survivor.call("POST", "/orders/tea", "").as_deref(), Ok("1"));
    survivor.process.wait_for_output(TIMEOUT, "receipt for order 1 sent");

    let mut watch = BufReader::new(survivor.request("GET", "/cluster/api/v1/pods?watch=1", "secret"));
    let mut lines = (&mut watch).lines();
    assert!(lines.any(|line| line.expect("the watch is open").contains("billing-0")));
    assert!(signal(survivor.process.pid(), Signal::TERM));
    let output = survivor.process.finish(TIMEOUT);
    assert_eq!(output.status, Some(0), "{output}");
    assert!(output.stdout.contains(&format!("billing {second} has finished")), "{output}");
    let mut rest = String::new();
    watch.read_to_string(&mut rest).expect("the connection is closed");
    assert!(rest.ends_with("0\r\n\r\n"), "the response has its last chunk: {rest:?}");
}
