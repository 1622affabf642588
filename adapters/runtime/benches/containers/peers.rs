//! containerd and a registry, each with its files in a temporary directory, and the images in them.

use serde_json::json;
use std::fs::{self, File};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Runs a command, and returns its output.
pub(crate) fn run(command: &mut Command) -> String {
    let output = command.stdin(Stdio::null()).output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn shell(dir: &Path, script: &str) -> String {
    run(Command::new("sh").args(["-ec", script]).current_dir(dir))
}

pub(crate) struct Peers {
    dir: PathBuf,
    registry: String,
    servers: [Child; 2],
}

impl Peers {
    pub(crate) fn start(dir: &Path) -> Self {
        let registry = TcpListener::bind("127.0.0.1:0").and_then(|free| free.local_addr()).expect("a port").to_string();
        let root = dir.display();
        let containerd = format!(
            "version = 2\nroot = '{root}/containerd'\nstate = '{root}/state'\n\
            disabled_plugins = ['io.containerd.grpc.v1.cri', 'io.containerd.internal.v1.opt']\n[grpc]\naddress = '{root}/socket'"
        );
        let storage = json!({"filesystem": {"rootdirectory": dir.join("registry")}});
        let settings = json!({"version": "0.1", "storage": storage, "http": {"addr": registry}}).to_string();
        let servers = [("containerd", "--config", containerd), ("docker-registry", "serve", settings)].map(
            |(name, flag, text)| {
                let file = dir.join(format!("{name}.conf"));
                fs::write(&file, text).expect("a configuration");
                let started =
                    Command::new(name).arg(flag).arg(file).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
                started.unwrap_or_else(|error| panic!("{name}: {error}: install Debian's package"))
            },
        );
        let peers = Peers { dir: dir.to_owned(), registry, servers };
        let start = Instant::now();
        while !dir.join("socket").exists() || TcpStream::connect(&peers.registry).is_err() {
            assert!(start.elapsed() < Duration::from_secs(30), "containerd or the registry does not start");
            std::thread::sleep(Duration::from_millis(50));
        }
        peers
    }

    pub(crate) fn ctr(&self, args: &[&str]) -> Command {
        let mut command = Command::new("ctr");
        command.arg("--address").arg(self.dir.join("socket")).args(["--namespace", "steersman-bench"]).args(args);
        command
    }

    /// Pushes an image whose layers are the output of shell commands, and returns its name.
    pub(crate) fn publish(&self, name: &str, layers: &[String]) -> String {
        let dir = self.dir.join(name);
        let name = format!("{}/{name}:1", self.registry);
        fs::create_dir(&dir).expect("a directory");
        let pack = |(index, script)| {
            let sum = shell(&dir, &format!("{script} > {index}; sha256sum {index}; gzip -1 {index}"));
            (format!("{index}.gz"), format!("sha256:{}", &sum[..64]))
        };
        let (files, diff_ids): (Vec<_>, Vec<_>) = layers.iter().enumerate().map(pack).unzip();
        let architecture = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
        let config =
            json!({"os": "linux", "architecture": architecture, "rootfs": {"type": "layers", "diff_ids": diff_ids}});
        for (file, json) in
            [("config", config), ("manifest.json", json!([{"Config": "config", "RepoTags": [name], "Layers": files}]))]
        {
            serde_json::to_writer(File::create(dir.join(file)).expect("a file"), &json).expect("JSON");
        }
        shell(&dir, "tar cf image.tar config manifest.json *.gz");
        run(self.ctr(&["images", "import", "--no-unpack"]).arg(dir.join("image.tar")));
        run(&mut self.ctr(&["images", "push", "--plain-http", &name]));
        run(&mut self.ctr(&["images", "remove", "--sync", &name]));
        fs::remove_dir_all(dir).expect("removed");
        name
    }

    /// Ends and removes all containers.
    pub(crate) fn clear(&self) {
        for name in run(&mut self.ctr(&["containers", "list", "--quiet"])).lines() {
            run(&mut self.ctr(&["tasks", "delete", "--force", name]));
            run(&mut self.ctr(&["containers", "delete", name]));
        }
    }
}

impl Drop for Peers {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.clear();
        }
        for server in &mut self.servers {
            let _ended = server.kill().and_then(|()| server.wait());
        }
    }
}
