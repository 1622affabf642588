//! kclone: each section of its documentation, user errors, and the guide.

mod guide;
mod states;

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use steersman_tests::process::{self, Signal};
use steersman_tests::steer::binary;
use steersman_tests::wait::{eventually, until};

/// Timeout for operations that take about a second on an idle machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A directory with the `kclone` program, as in its documentation.
struct WorkDir(tempfile::TempDir);

/// Exit code and output of a command.
#[derive(Debug)]
struct CommandOutput {
    code: Option<i32>,
    stdout: String,
    stderr: String,
}

impl WorkDir {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a temporary folder");
        std::os::unix::fs::symlink(binary(), dir.path().join("kclone")).expect("a link");
        WorkDir(dir)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.path(name), text).expect("a file");
    }

    fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.current_dir(self.0.path()).env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
        command.env("HOME", self.0.path()).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// Runs `./kclone` with these arguments.
    fn run(&self, line: &str) -> CommandOutput {
        let words: Vec<&str> = line.split_whitespace().collect();
        let output = self.command(&self.path("kclone")).args(words).output().expect("kclone starts");
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("text");
        CommandOutput { code: output.status.code(), stdout: text(output.stdout), stderr: text(output.stderr) }
    }

    /// Runs a command that must succeed and returns its output.
    #[track_caller]
    fn ok(&self, line: &str) -> String {
        let ended = self.run(line);
        assert_eq!(ended.code, Some(0), "{line}: {ended:?}");
        ended.stdout
    }

    /// Runs a command that must fail with this exit code and these words.
    #[track_caller]
    fn fails(&self, line: &str, code: i32, words: &[&str]) {
        let ended = self.run(line);
        assert_eq!(ended.code, Some(code), "{line}: {ended:?}");
        assert!(words.iter().all(|word| ended.stderr.contains(word)), "{line} must say {words:?}: {ended:?}");
        assert!(!ended.stderr.contains("panicked") && ended.stdout.is_empty(), "{line}: {ended:?}");
    }
}

/// A control loop that is stopped on drop.
struct Loop(Child);

impl Drop for Loop {
    fn drop(&mut self) {
        let _gone = process::signal(self.0.id(), Signal::INT);
        let _ended = self.0.wait();
    }
}

/// Splits the rows of a table into words.
fn rows(table: &str) -> Vec<Vec<&str>> {
    table.lines().skip(2).map(|line| line.split_whitespace().collect()).collect()
}

#[test]
fn quick_start() {
    let dir = WorkDir::new();
    for line in ["", "--help"] {
        let help = dir.ok(line);
        assert!(help.contains("node-add") && help.contains("control-loop"), "{help}");
    }
    let banner = dir.ok("--up");
    assert_eq!((banner.lines().count(), dir.ok("up")), (22, banner));
    assert!(!dir.path("golang_cluster.db").exists(), "nothing was to be kept");
}

#[test]
fn go_command_reference() {
    let dir = WorkDir::new();
    assert_eq!(dir.ok("--db my.db node-add node-a --cpu 4 --mem 4096"), "Added node node-a\n");
    assert_eq!(dir.ok("nodes"), "No nodes present\n", "the default database is another");
    assert_eq!(dir.ok("pod-create nginx-1 --image nginx:latest --cpu 1 --mem 128"), "Created pod pod-1 -> Pending\n");
    assert_eq!(dir.ok("n node-a -c 4 -m 4096 -l zone=b,disk=ssd"), "Added node node-a\n");
    assert_eq!(
        dir.ok("deploy-create web --image nginx:latest --replicas 3"),
        "Created deployment web with 3 replicas\n"
    );
    assert_eq!(dir.ok("services"), "No services present\n");
    assert_eq!(dir.ok("state-save state.json"), "Saved state to state.json\n");
    assert_eq!(dir.ok("p big -i x -c 5 -m 1"), "Created pod pod-5 -> Pending\n");
    let status = "  cpu_used    cpu_total    mem_used    mem_total
----------  -----------  ----------  -----------
         4            4         512         4096
";
    assert_eq!(dir.ok("status"), status);
    let pods = "\
uid    name     image         phase    node      cpu    mem  labels
-----  -------  ------------  -------  ------  -----  -----  --------
pod-1  nginx-1  nginx:latest  Running  node-a      1    128
pod-2  web-1    nginx:latest  Running  node-a      1    128  app=web
pod-3  web-2    nginx:latest  Running  node-a      1    128  app=web
pod-4  web-3    nginx:latest  Running  node-a      1    128  app=web
pod-5  big      x             Pending              5      1
";
    assert_eq!(dir.ok("pods"), pods);
    assert_eq!(dir.ok("rm-node node-a"), "Removed node node-a\n");
    assert!(rows(&dir.ok("pods")).iter().all(|row| row[3] == "Pending"));
    assert_eq!(dir.ok("node node-b --cpu 8"), "Added node node-b\n");
    assert_eq!(rows(&dir.ok("nodes")), [["node-b", "4", "8", "512", "4096"]]);
    assert_eq!(rows(&dir.ok("pods"))[4][3], "Pending", "only the last one has to wait");
}

#[test]
fn services_round_robin_across_calls() {
    let dir = WorkDir::new();
    dir.ok("node-add a");
    dir.ok("deploy-create web --image nginx --replicas 2");
    assert_eq!(dir.ok("service-create web --selector app=web --port 80"), "Created service web with VIP 10.96.0.1\n");
    assert_eq!(dir.ok("service-create db"), "Created service db with VIP 10.96.0.2\n");
    let table = "\
name    vip          port  targets      selector
------  ---------  ------  -----------  ----------
web     10.96.0.1      80  pod-1,pod-2  app=web
db      10.96.0.2      80               app=db
";
    assert_eq!(dir.ok("services"), table);
    for uid in ["pod-1", "pod-2", "pod-1"] {
        assert_eq!(dir.ok("service-route web"), format!("Service web routed to pod {uid}\n"));
    }
    assert_eq!(dir.ok("pod-delete pod-1"), "Deleted pod pod-1\n");
    assert_eq!(dir.ok("service-route web"), "Service web routed to pod pod-2\n");
    assert_eq!(dir.ok("deploy-scale web --replicas 3"), "Scaled web to 3 replicas\n");
    let pods = dir.ok("pods");
    let names: Vec<_> = rows(&pods).into_iter().map(|row| (row[0], row[1])).collect();
    assert_eq!(names, [("pod-2", "web-2"), ("pod-3", "web-2"), ("pod-4", "web-3")]);
    dir.fails("service-route db", 1, &["service db has no ready pods"]);
}

#[test]
fn the_control_loop_runs_and_restarts_processes() {
    let dir = WorkDir::new();
    dir.ok("--db my.db node-add a");
    dir.ok("--db my.db deploy-create web --image nginx --replicas 2");
    dir.ok("--db my.db pod-delete pod-1");
    let log = std::fs::File::create(dir.path("log")).expect("a file");
    let mut command = dir.command(&dir.path("kclone"));
    command.args(["control-loop", "my.db", "--interval", "1"]).stdout(log.try_clone().expect("a file")).stderr(log);
    let mut control = Loop(command.spawn().expect("kclone starts"));
    let printed = || std::fs::read_to_string(dir.path("log")).expect("text");
    until(TIMEOUT, "the deployment is whole", || rows(&dir.ok("--db my.db pods")).len() == 2, printed);
    assert_eq!(printed(), "Starting control loop with DB my.db (ctrl-c to stop)\n");

    // The duration identifies the process.
    let seconds = format!("9{}.5", std::process::id());
    dir.ok("--db my.db service-create job --port 81 --target-port 8081");
    let created = dir.ok(&format!("--db my.db pod-create job --image busybox -- sleep {seconds}"));
    assert_eq!(created, "Created pod pod-4 -> Running\n");
    let find = || process::find_by_args(|words| words == ["sleep", seconds.as_str()]);
    let running = || find().first().copied().ok_or_else(printed);
    let first = eventually(TIMEOUT, "the process runs", running);
    let environment = std::fs::read(format!("/proc/{first}/environ")).expect("it runs");
    let environment = String::from_utf8_lossy(&environment);
    assert!(environment.contains("JOB_SERVICE_PORT=81\0"), "{environment}");
    assert!(process::signal(first, Signal::KILL));
    let again = || running().and_then(|pid| if pid == first { Err(printed()) } else { Ok(pid) });
    eventually(TIMEOUT, "it is started again", again);
    let restarted = || {
        let pods = dir.ok("--db my.db pods --wide");
        rows(&pods).iter().any(|row| row[0] == "pod-4" && row[7..9] == ["process", "1"])
    };
    until(TIMEOUT, "its restart is counted", restarted, printed);

    assert!(process::signal(control.0.id(), Signal::INT));
    let ended = eventually(TIMEOUT, "the loop ends", || control.0.try_wait().expect("a child").ok_or_else(printed));
    assert_eq!((ended.code(), find()), (Some(0), vec![]), "{}", printed());
    assert!(!dir.path("my.db.pods").exists());
}

#[test]
fn usage_errors_exit_with_2() {
    let dir = WorkDir::new();
    for (line, words) in [
        ("node-add", &["<NAME>"][..]),
        ("node-add a --cpu four", &["four", "--cpu"]),
        ("node-add a --cpu -1", &["-1"]),
        ("node-add a --cpu 1.5", &["1.5"]),
        ("node-add a --labels zone", &["zone", "KEY=VALUE"]),
        ("pod-create a --image x --labels a=1,b", &["invalid label \"b\""]),
        ("pod-create a", &["--image"]),
        ("deploy-scale web", &["--replicas"]),
        ("deploy-scale web --replicas 2", &["deployment web not found"]),
        ("deploy-create web --image x --replicas 100000", &["100000"]),
        ("deploy-create web --image x --selector app=a --labels app=b", &["does not match the pod labels"]),
        ("service-create web --port 0", &["0"]),
        ("control-loop my.db --interval 0", &["0"]),
        ("destroy", &["destroy"]),
    ] {
        dir.fails(line, 2, words);
    }
}

#[test]
fn unknown_and_duplicate_names_exit_with_1() {
    let dir = WorkDir::new();
    for line in ["node-add a", "pod-create web --image x", "deploy-create web --image x", "service-create web"] {
        dir.ok(line);
    }
    let before = std::fs::read(dir.path("golang_cluster.db")).expect("a database");
    for (line, words) in [
        ("node-add a", "node a already exists"),
        ("remove-node b", "node b not found"),
        ("pod-delete pod-9", "pod pod-9 not found"),
        ("pod-delete web", "its UID is pod-1"),
        ("deploy-create web --image x", "deployment web already exists"),
        ("service-create web", "service web already exists"),
        ("service-route db", "service db not found"),
    ] {
        dir.fails(line, 1, &[words]);
    }
    assert!(std::fs::read(dir.path("golang_cluster.db")).expect("a database") == before);
    // Pod names need not be unique.
    assert_eq!(dir.ok("pod-create web --image x"), "Created pod pod-3 -> Running\n");
}

#[test]
fn concurrent_commands_both_take_effect() {
    let dir = WorkDir::new();
    dir.ok("node-add a --cpu 100 --mem 100000");
    let words = |number: i32| ["pod-create".to_owned(), format!("p{number}"), "--image".to_owned(), "x".to_owned()];
    let start = |number| dir.command(&dir.path("kclone")).args(words(number)).spawn().expect("kclone starts");
    let children: Vec<Child> = (0..8).map(start).collect();
    for child in children {
        let output = child.wait_with_output().expect("it ends");
        assert!(output.status.success(), "{output:?}");
    }
    let pods = dir.ok("pods");
    let uids: Vec<&str> = rows(&pods).into_iter().map(|row| row[0]).collect();
    assert_eq!(uids, ["pod-1", "pod-2", "pod-3", "pod-4", "pod-5", "pod-6", "pod-7", "pod-8"], "{pods}");
}

#[test]
fn the_python_module_and_the_demo_run_the_commands() {
    let dir = WorkDir::new();
    let package = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/examples/python").into_os_string();
    let modules = std::env::join_paths([package].into_iter().chain(std::env::var_os("STEERSMAN_PYTHONPATH")));
    let mut python = dir.command(Path::new("python3"));
    python.env("STEER", binary()).env("PYTHONPATH", modules.expect("paths")).args(["-B", "-m", "kclone"]);
    let added = python.args(["--db", "my.db", "node-add", "node-a", "--cpu", "4"]).output().expect("python3 starts");
    assert_eq!(String::from_utf8_lossy(&added.stdout), "Added node node-a\n", "{added:?}");
    assert!(dir.run("--db my.db nodes").stdout.contains("node-a"));

    let demo = dir.command(binary()).args(["demo", "kclone"]).output().expect("steer starts");
    let text = String::from_utf8_lossy(&demo.stdout);
    let shown = ["Created pod pod-2 -> Pending", "routed to pod pod-4", "Running  node-c", "Loaded state"];
    assert!(demo.status.success() && shown.iter().all(|line| text.contains(line)), "{text}{demo:?}");
}
