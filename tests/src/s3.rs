//! A real S3 server on loopback: SeaweedFS.

use crate::steer::{free_port, watchdog};
use crate::wait::eventually;
use serde_json::json;
use std::fs::{self, File};
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Startup timeout on a machine that is busy with other tests.
const START_TIMEOUT: Duration = Duration::from_secs(90);
/// The parts of the server. Each has a port for HTTP and one for gRPC.
const PARTS: [&str; 4] = ["master", "volume", "filer", "s3"];
const ACCESS_KEY: &str = "tester";
const SECRET_KEY: &str = "not-a-secret";

/// A running server with its own directory. Dropping it stops it.
#[derive(Debug)]
pub struct S3Server {
    child: Child,
    watchdog: Child,
    port: u16,
    /// The sockets that the server creates outside of its directory.
    sockets: Vec<PathBuf>,
    dir: tempfile::TempDir,
}

impl S3Server {
    /// Starts a server if `cargo xtask suite s3` has provided the program. It holds back the first writes until it has run for
    /// about 20 seconds, which is too slow for the suites.
    ///
    /// # Panics
    /// When the program does not start, with its output.
    #[must_use]
    pub fn start_if_provided() -> Option<Self> {
        let programs = std::env::var_os("STEERSMAN_SEAWEEDFS")?;
        let dir = tempfile::tempdir().expect("a temporary folder");
        let credentials = json!([{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}]);
        let config = json!({"identities": [{"name": "tester", "credentials": credentials, "actions": ["Admin"]}]});
        fs::write(dir.path().join("s3.json"), config.to_string()).expect("written");
        let mut command = Command::new(PathBuf::from(programs).join("weed"));
        command.args(["server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"]);
        command.args([
            "-master.peers=none",
            "-master.volumeSizeLimitMB=64",
            "-volume.max=50",
            "-volume.minFreeSpace=0",
        ]);
        command.args(["-s3", "-s3.config=s3.json", "-s3.port.iceberg=0"]);
        command.args(["-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"]);
        let mut port = 0;
        let mut sockets = Vec::new();
        for part in PARTS {
            // The last part is the one that clients use.
            port = free_port();
            let grpc = free_port();
            command.arg(format!("-{part}.port={port}")).arg(format!("-{part}.port.grpc={grpc}"));
            sockets.push(PathBuf::from(format!("/tmp/seaweedfs-{part}-grpc-{grpc}.sock")));
        }
        let log = File::create(dir.path().join("said")).expect("made");
        command.env_clear().env("HOME", dir.path()).current_dir(dir.path()).process_group(0);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        let child = command.spawn().unwrap_or_else(|error| panic!("cannot start {command:?}: {error}"));
        let watchdog = watchdog(child.id());
        let mut started = S3Server { child, watchdog, port, sockets, dir };
        eventually(START_TIMEOUT, "SeaweedFS listens", || {
            if let Ok(Some(status)) = started.child.try_wait() {
                panic!("SeaweedFS ended with {status}:\n{}", started.log());
            }
            TcpStream::connect((Ipv4Addr::LOCALHOST, port)).map_err(|error| format!("{error}\n{}", started.log()))
        });
        Some(started)
    }

    /// Returns the URL of the server.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Returns the credentials as `NAME=VALUE` lines. Every client needs them, since one without any asks the metadata
    /// service of a cloud.
    #[must_use]
    pub fn variables(&self) -> String {
        format!("AWS_ACCESS_KEY_ID={ACCESS_KEY}\nAWS_SECRET_ACCESS_KEY={SECRET_KEY}\n")
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("said")).unwrap_or_default()
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        // Errors mean that they have already ended.
        for child in [&mut self.watchdog, &mut self.child] {
            let _killed = child.kill();
            let _waited = child.wait();
        }
        for socket in &self.sockets {
            let _never_created = fs::remove_file(socket);
        }
    }
}
