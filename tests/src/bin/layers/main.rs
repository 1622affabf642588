//! Compares the files that a container of `steer` sees with those that containerd mounts, for generated
//! layers: types, content, modes, owners, times, links and extended attributes.
//!
//! `cargo xtask suite layers` runs it as `layers TOOLS BUSYBOX FIRST COUNT`, in namespaces of its own. `TOOLS` is
//! the directory of `containerd` and `ctr`.

// Its report goes to standard output.
#![allow(clippy::print_stdout)]

mod archive;
mod generate;
mod tree;

use archive::{Archive, Entry};
use generate::TOP;
use serde_json::json;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Duration;
use steersman_tests::kubectl::Running;
use steersman_tests::process::find_by_args;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::eventually;
use tree::Tree;

const TIMEOUT: Duration = Duration::from_secs(60);

fn run(command: &mut Command) -> io::Result<String> {
    let output = command.output()?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(io::Error::other(text(&output.stderr))) }
}

/// A containerd whose socket and files are in one directory.
struct Containerd {
    _daemon: Running,
    tools: PathBuf,
    dir: PathBuf,
}

impl Containerd {
    fn start(tools: &Path, dir: &Path) -> io::Result<Self> {
        let config = format!(
            "version = 2\nroot = '{0}/root'\nstate = '{0}/state'\n\
            disabled_plugins = ['io.containerd.grpc.v1.cri', 'io.containerd.internal.v1.opt']\n\
            [grpc]\naddress = '{0}/socket'\n",
            dir.display()
        );
        fs::write(dir.join("config.toml"), config)?;
        let mut daemon = Command::new(tools.join("containerd"));
        daemon.arg("--config").arg(dir.join("config.toml"));
        let started = Containerd { _daemon: Running::start(daemon), tools: tools.into(), dir: dir.into() };
        eventually(TIMEOUT, "containerd responds", || started.ctr(&["version"]).map_err(|error| error.to_string()));
        Ok(started)
    }

    fn ctr(&self, args: &[&str]) -> io::Result<String> {
        let mut ctr = Command::new(self.tools.join("ctr"));
        run(ctr.arg("--address").arg(self.dir.join("socket")).args(args).current_dir(&self.dir))
    }

    /// Returns the tree of an imported image.
    fn tree(&self, name: &str) -> io::Result<Tree> {
        let point = tempfile::tempdir_in(&self.dir)?;
        let path = point.path().to_string_lossy();
        self.ctr(&["images", "mount", name, &path])?;
        let tree = Tree::read(point.path(), TOP);
        self.ctr(&["images", "unmount", "--rm", &path]).and(tree)
    }
}

/// Loads an image, and returns the tree that its container sees.
fn tree_of_steer(up: &SteerUp, archive: &Path, name: &str) -> io::Result<Tree> {
    let steer = |args: &[&str]| {
        let mut steer = Command::new(binary());
        steer.args(args).env_clear().env("HOME", up.data().path()).env("STEERSMAN_DATA_DIR", up.data().path());
        run(&mut steer)
    };
    steer(&["image", "load", &archive.to_string_lossy()])?;
    // The fraction identifies the process.
    let pod = name.rsplit(':').next().unwrap_or_default();
    let command = ["/busybox".to_owned(), "sleep".to_owned(), format!("600.{pod}0{}", up.pid())];
    let container = json!({"name": "main", "image": name, "imagePullPolicy": "Never", "command": command});
    let spec = json!({"hostNetwork": true, "terminationGracePeriodSeconds": 0, "containers": [container]});
    let manifest = archive.with_file_name("pod.json");
    fs::write(
        &manifest,
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": pod}, "spec": spec}).to_string(),
    )?;
    steer(&["apply", "-f", &manifest.to_string_lossy()])?;
    let pid = eventually(TIMEOUT, &format!("the container of {name}"), || {
        find_by_args(|args| args == command)
            .pop()
            .ok_or_else(|| format!("{:?}", steer(&["get", "pod", pod, "-o", "json"])))
    });
    let tree = Tree::read(Path::new(&format!("/proc/{pid}/root")), TOP);
    steer(&["delete", "pod", pod]).and(tree)
}

/// Writes an image in the format of `docker save`.
fn write_image(file: &Path, name: &str, layers: Vec<Vec<u8>>) -> io::Result<()> {
    let mut archive = Archive::default();
    let mut diff_ids = Vec::new();
    let mut paths = Vec::new();
    for (index, layer) in layers.into_iter().enumerate() {
        fs::write(file, &layer)?;
        diff_ids.push(format!("sha256:{}", &run(Command::new("sha256sum").arg(file))?[..64]));
        paths.push(format!("{index}/layer.tar"));
        archive.add(Entry::file(&paths[index], layer));
    }
    let architecture = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    let config =
        json!({"os": "linux", "architecture": architecture, "rootfs": {"type": "layers", "diff_ids": diff_ids}});
    archive.add(Entry::file("config.json", config.to_string()));
    let manifest = json!([{"Config": "config.json", "RepoTags": [name], "Layers": paths}]);
    archive.add(Entry::file("manifest.json", manifest.to_string()));
    fs::write(file, archive.finish(Some(2)))
}

fn main() -> Result<ExitCode, Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [tools, busybox, first, count] = &args[..] else { return Err("run `cargo xtask suite layers`".into()) };
    let mut programs = Archive::default();
    programs.add(Entry::file("busybox", fs::read(busybox)?));
    let programs = programs.finish(Some(2));
    let dir = tempfile::tempdir()?;
    let containerd = Containerd::start(Path::new(tools), dir.path())?;
    let up = SteerUp::start_with(Options::with(&["--dashboard", "off"]));
    let file = dir.path().join("image.tar");
    let [mut equal, mut paths, mut refused, mut different] = [0; 4];
    for seed in (first.parse::<u64>()?..).take(count.parse()?) {
        let name = format!("example.test/layers:{seed}");
        write_image(&file, &name, [generate::layers(seed), vec![programs.clone()]].concat())?;
        if containerd.ctr(&["images", "import", "image.tar"]).is_err() {
            refused += 1;
            continue;
        }
        let expected = containerd.tree(&name)?;
        let differences = match tree_of_steer(&up, &file, &name) {
            Ok(found) => found.differences(&expected),
            Err(error) => vec![format!("steer fails: {error}")],
        };
        differences.iter().for_each(|difference| println!("seed {seed}: {difference}"));
        *(if differences.is_empty() { &mut equal } else { &mut different }) += 1;
        paths += expected.paths();
    }
    println!("{equal} images are equal and {different} differ, with {paths} paths; containerd refuses {refused}");
    Ok(if different == 0 && equal > 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
