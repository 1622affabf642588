//! A cluster in the background, the user's kubeconfig, and notifications to the service manager.

use super::TIMEOUT;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::Command;
use steersman_tests::agent::token;
use steersman_tests::kubectl::{Kubectl, binaries};
use steersman_tests::process::{self, Signal};
use steersman_tests::steer::{Options, SteerUp, binary, free_address};
use steersman_tests::wait::until;

/// A user with a home of its own. Whatever still runs there at the end is killed.
struct User(tempfile::TempDir);

impl User {
    fn new() -> Self {
        User(tempfile::tempdir().expect("a folder"))
    }

    fn home(&self) -> &Path {
        self.0.path()
    }

    /// Runs `steer` and returns its success and its output.
    fn steer(&self, words: &[&str]) -> (bool, String) {
        let mut command = Command::new(binary());
        command.args(words).env_clear().env("HOME", self.home()).env("PATH", std::env::var_os("PATH").expect("set"));
        let output = command.output().expect("steer starts");
        let text = [output.stdout, output.stderr].concat();
        (output.status.success(), String::from_utf8_lossy(&text).into_owned())
    }

    #[track_caller]
    fn ok(&self, words: &[&str]) -> String {
        let (success, output) = self.steer(words);
        assert!(success, "steer {words:?}: {output}");
        output
    }

    /// Starts on a free port, since the default one may be in use.
    const UP: [&str; 4] = ["up", "--detach", "--listen", "127.0.0.1:0"];
}

impl Drop for User {
    fn drop(&mut self) {
        process::kill_all_using(self.home());
    }
}

#[test]
fn a_cluster_runs_in_the_background_until_it_is_stopped() {
    let user = User::new();
    let output = user.ok(&User::UP);
    let lines: Vec<&str> = output.lines().map(|line| line.split(' ').next().unwrap_or_default()).collect();
    assert_eq!(lines, ["ready:", "dashboard:", "next:", "log:", "stop"], "{output}");
    assert!(
        output.contains("\nnext: steer apply -f FILE\n") && output.ends_with("\nstop it with: steer down\n"),
        "{output}"
    );
    let nodes = || user.ok(&["get", "nodes"]);
    until(TIMEOUT, "its node is ready", || nodes().contains(" Ready"), nodes);
    let sleeper = "apiVersion: v1\nkind: Pod\nmetadata: {name: a}\nspec: {runtimeClassName: process, \
         containers: [{name: a, command: [sleep, '98741.5']}]}";
    std::fs::write(user.home().join("a.yaml"), sleeper).expect("written");
    user.ok(&["apply", "-f", user.home().join("a.yaml").to_str().expect("UTF-8")]);
    let sleeps = || process::find_by_args(|words| words.last().is_some_and(|word| word == "98741.5"));
    until(TIMEOUT, "the pod runs", || !sleeps().is_empty(), || user.ok(&["get", "pods"]));

    let (success, again) = user.steer(&User::UP);
    assert!(!success && again.contains("in use by another process"), "{again}");
    let (success, again) = user.steer(&[&User::UP[..], &["-f", "my app.yaml"]].concat());
    assert!(!success && again.ends_with(": steer apply -f 'my app.yaml'\n"), "{again}");
    let log = user.home().join(".local/state/steersman/steer.log");
    assert!(std::fs::read_to_string(&log).expect("the log is that of the first").contains("ready: "));

    let down = user.ok(&["down"]);
    assert!(down.contains("has stopped") && sleeps().is_empty(), "{down}");
    assert!(user.ok(&["down"]).starts_with("nothing is running in "));
    user.ok(&[&User::UP[..], &["--leave-pods"]].concat());
    until(TIMEOUT, "the pod runs again", || !sleeps().is_empty(), || user.ok(&["get", "pods"]));
    let down = user.ok(&["down", "--grace", "1s"]);
    assert!(down.contains("pod default/a ended") && sleeps().is_empty(), "{down}");
}

#[test]
fn the_log_is_rotated_while_the_cluster_runs() {
    let user = User::new();
    user.ok(&User::UP);
    let log = user.home().join(".local/state/steersman/steer.log");
    let file = std::fs::File::options().append(true).open(&log).expect("it exists");
    file.set_len(10 << 20).expect("enough space");
    let length = || file.metadata().expect("it is open").len();
    until(TIMEOUT, "the log is emptied", || length() < 1 << 20, || length().to_string());
    assert!(std::fs::read_to_string(log.with_added_extension("1")).expect("the former content").contains("ready: "));
    user.ok(&["down"]);
    let text = std::fs::read_to_string(&log).expect("readable");
    assert!(text.contains("stopping") && !text.contains('\0'), "{text:.200}");
}

#[test]
fn down_deletes_a_data_directory_on_request_and_nothing_else() {
    let user = User::new();
    let photos = user.home().join("photos");
    std::fs::create_dir(&photos).expect("made");
    std::fs::write(photos.join("addresses"), "Ann, Main Street 1").expect("written");
    let (success, output) = user.steer(&["down", "--delete-data", "--data-dir", photos.to_str().expect("UTF-8")]);
    assert!(!success && output.contains("is not the data directory"), "{output}");
    assert_eq!(std::fs::read_dir(&photos).expect("kept").count(), 1, "not even a lock is written");

    // As after `steer up --data-dir ~`.
    for name in ["lock", "addresses"] {
        std::fs::write(user.home().join(name), "1\n").expect("written");
    }
    let (success, output) = user.steer(&["down", "--delete-data", "--data-dir", user.home().to_str().expect("UTF-8")]);
    assert!(!success && output.contains("contains your home directory"), "{output}");

    user.ok(&User::UP);
    let data = user.home().join(".local/state/steersman");
    std::os::unix::fs::symlink(&photos, data.join("link")).expect("linked");
    let output = user.ok(&["down", "--delete-data"]);
    let last = output.lines().last().unwrap_or_default();
    assert!(output.contains("has stopped\n") && last.starts_with("deleted the data in "), "{output}");
    assert!(!data.exists() && photos.join("addresses").exists());
}

#[test]
#[ignore = "needs root"]
fn down_unmounts_the_volumes_of_pods_and_refuses_other_mounts() {
    let user = User::new();
    let script = r#"
        cd "$HOME"; mkdir -p data/backups data/volume outside; echo 1 | tee data/lock data/addresses outside/file
        mount -t tmpfs steersman-volume data/volume; touch data/volume/secret
        for point in data/nodes/n/containers/pods/u/volumes/v/nfs data/nodes/n/kubelet/pods/u; do
            mkdir -p $point; mount --bind outside $point
        done
        mount --bind outside data/backups
        if "$0" down --delete-data --data-dir data; then exit 1; fi
        test -e data/volume/secret
        umount data/backups
        "$0" down --delete-data --data-dir data
        test ! -e data; test -e outside/file"#;
    let mut shell = Command::new("unshare");
    shell.args(["--mount", "sh", "-ec", script]).arg(binary()).env("HOME", user.home());
    let output = shell.output().expect("unshare starts");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && errors.contains("data/backups: unmount it first"), "{errors}");
}

#[test]
fn a_restart_and_a_start_keep_the_flags_until_they_are_forgotten() {
    let user = User::new();
    let (success, output) = user.steer(&["restart"]);
    assert!(!success && output.contains("no previous start is recorded"), "{output}");
    let listen = free_address();
    let ready = format!("ready: https://{listen} ");
    let has_room_for = |pods: &str| {
        let node = || user.steer(&["get", "node", "kept", "-o", "json"]).1;
        until(TIMEOUT, "the capacity of the node", || node().contains(&format!(r#""pods": "{pods}""#)), node);
    };
    user.ok(&["up", "--detach", "--listen", &listen, "--dashboard=off", "--node-name=kept", "--max-pods=7"]);
    let pid = || std::fs::read_to_string(user.home().join(".local/state/steersman/steer.pid")).expect("written");
    let first = pid();

    let settings = user.home().join(".config/steersman/steersman.toml");
    std::fs::create_dir_all(settings.parent().expect("a folder")).expect("made");
    std::fs::write(&settings, "max-pod = 1").expect("written");
    let (success, output) = user.steer(&["restart"]);
    assert!(!success && output.contains("nothing was restarted") && output.contains("max-pod"), "{output}");
    has_room_for("7");
    std::fs::remove_file(&settings).expect("removed");

    let output = user.ok(&["restart"]);
    assert!(output.contains(&ready) && !output.contains("note:") && pid() != first, "{output}");
    has_room_for("7");
    assert!(user.ok(&["config", "show"]).contains(&format!("listen = \"{listen}\"  # the last start")));

    user.ok(&["down"]);
    let output = user.ok(&["up", "--detach"]);
    let remembered =
        format!("remembered from the last start: --dashboard=off --listen={listen} --max-pods=7 --node-name=kept");
    assert!(output.contains(&ready) && output.matches(&remembered).count() == 1, "{output}");
    has_room_for("7");
    user.ok(&["restart", "--forget", "max-pods"]);
    has_room_for("110");

    user.ok(&["down"]);
    let output = user.ok(&[&User::UP[..], &["--forget"]].concat());
    assert!(output.contains("dashboard: ") && !output.contains("remembered"), "{output}");
    user.ok(&["down"]);
}

#[test]
fn a_start_keeps_the_settings_file_or_is_refused() {
    let user = User::new();
    let [file, log] = ["own.toml", "audit.log"].map(|name| user.home().join(name));
    std::fs::write(&file, format!("nodes = 0\naudit-log-path = {:?}", log.to_str().expect("UTF-8"))).expect("written");
    user.ok(&[&User::UP[..], &["--config", file.to_str().expect("UTF-8")]].concat());
    user.ok(&["down"]);
    std::fs::remove_file(&log).expect("it was written");
    user.ok(&User::UP);
    assert!(log.exists(), "the file still applies");
    user.ok(&["down"]);

    let (success, output) = user.steer(&[&User::UP[..], &["--config=/dev/null"]].concat());
    assert!(!success && output.contains("audit-log-path") && output.contains("--forget=config"), "{output}");
    std::fs::remove_file(&file).expect("removed");
    let (success, output) = user.steer(&User::UP);
    assert!(!success && output.contains("own.toml") && output.contains("--forget=config"), "{output}");
    user.ok(&[&User::UP[..], &["--forget=config"]].concat());
    user.ok(&["down"]);
}

#[test]
fn commands_find_an_agent_that_is_alone_on_its_host() {
    let up = SteerUp::start_with(Options::with(&["--nodes", "0"]));
    let user = User::new();
    let token = token(&up);
    user.ok(&["agent", "--detach", "--server", up.url(), "--token", &token, "--node-name=alone"]);
    let state = user.home().join(".local/state/steersman");
    assert!(!std::fs::read_to_string(state.join("agent/last-start.json")).expect("written").contains(&token));
    user.ok(&["image", "list"]);
    assert!(state.join("agent/images").exists() && !state.join("images").exists());
    assert!(user.ok(&["restart"]).contains("joined as alone"));
    let stopped = format!("the agent in {} has stopped", state.join("agent").display());
    assert!(user.ok(&["down"]).contains(&stopped));
    assert!(user.ok(&["agent", "--detach"]).contains("joined as alone"), "it remembers its server");
    assert!(user.ok(&["down"]).contains(&stopped));
}

#[test]
fn a_start_in_the_background_that_fails_is_reported() {
    let user = User::new();
    let missing = user.home().join("missing.yaml");
    let (success, output) = user.steer(&[&User::UP[..], &["-f", missing.to_str().expect("UTF-8")]].concat());
    assert!(!success && output.contains("missing.yaml") && output.contains("exited before it was ready"), "{output}");
    let job = "apiVersion: batch/v1\nkind: Job\nmetadata: {name: j}\nspec: {backoffLimit: 0, template: {spec: \
               {runtimeClassName: process, restartPolicy: Never, containers: [{name: a, command: ['false']}]}}}";
    std::fs::write(&missing, job).expect("written");
    let (success, output) = user.steer(&[&User::UP[..], &["--wait", "-f", missing.to_str().expect("UTF-8")]].concat());
    assert!(!success && output.contains("not all workloads became ready: job/j"), "{output}");
    assert!(user.ok(&["down"]).starts_with("nothing is running in "));
}

#[test]
fn the_users_kubeconfig_gets_the_cluster_and_keeps_the_others() {
    let user = User::new();
    user.ok(&User::UP);
    let printed = user.ok(&["kubeconfig"]);
    assert!(printed.starts_with("apiVersion: v1\nkind: Config\n"), "{printed}");

    let others = "# mine\napiVersion: v1\nkind: Config\nclusters:\n- name: prod\n  cluster: {server: 'https://127.0.0.1:9'}\n\
                  contexts:\n- name: prod\n  context: {cluster: prod, user: me}\ncurrent-context: prod\nusers:\n\
                  - name: me\n  user: {token: secret}\n";
    let path = user.home().join(".kube/config");
    std::fs::create_dir(user.home().join(".kube")).expect("made");
    std::fs::write(&path, others).expect("written");
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).expect("changed");
    let output = user.ok(&["kubeconfig", "--merge"]);
    assert!(output.ends_with("next: kubectl config use-context steersman\n"), "{output}");
    let merged = std::fs::read_to_string(&path).expect("readable");
    assert!(others.lines().all(|line| merged.lines().any(|new| new == line)), "{merged}");
    assert_eq!(std::fs::metadata(&path).expect("there").permissions().mode() & 0o777, 0o600);
    for binary in binaries() {
        let kubectl = Kubectl::new(binary, &path);
        kubectl.wait_for_output(TIMEOUT, &["--context", "steersman", "get", "nodes"], &[" Ready"]);
        assert_eq!(kubectl.ok(&["config", "current-context"]).trim(), "prod");
        assert_eq!(
            kubectl.ok(&["config", "view", "--raw", "-o", "jsonpath={.users[?(@.name=='me')].user.token}"]),
            "secret"
        );
    }
    user.ok(&["kubeconfig", "--merge"]);
    assert_eq!(std::fs::read_to_string(&path).expect("readable"), merged, "a second merge changes nothing");

    std::fs::write(&path, "clusters: [").expect("written");
    let (success, output) = user.steer(&["kubeconfig", "--merge"]);
    assert!(!success && output.contains("is unchanged") && output.contains("line 1"), "{output}");
    user.ok(&["down"]);
    std::fs::remove_dir_all(user.home().join(".local")).expect("removed");
    let (success, output) = user.steer(&["kubeconfig"]);
    assert!(!success && output.contains("start a cluster with `steer up`"), "{output}");
}

#[test]
fn the_service_manager_is_notified_of_start_liveness_and_stop() {
    let dir = tempfile::tempdir().expect("a folder");
    let path = dir.path().join("notify");
    let socket = UnixDatagram::bind(&path).expect("a socket");
    socket.set_read_timeout(Some(TIMEOUT)).expect("a time");
    let next = || {
        let mut message = [0; 4096];
        match socket.recv(&mut message) {
            Ok(length) => String::from_utf8_lossy(&message[..length]).into_owned(),
            Err(error) if error.kind() == ErrorKind::WouldBlock => panic!("no notification arrived"),
            Err(error) => panic!("{error}"),
        }
    };
    let environment = vec![("NOTIFY_SOCKET", path.into_os_string()), ("WATCHDOG_USEC", "200000".into())];
    let mut up = SteerUp::start_with(Options { environment, ..Options::with(&["--leave-pods"]) });
    let ready = next();
    assert_eq!(ready, format!("READY=1\nSTATUS=the API listens on {}\n", up.url()));
    assert_eq!([next(), next()], ["WATCHDOG=1\n", "WATCHDOG=1\n"]);
    assert!(up.stop(Signal::TERM).success());
    let last = std::iter::repeat_with(next).find(|message| message != "WATCHDOG=1\n").expect("endless");
    assert_eq!(last, "STOPPING=1\nSTATUS=stopping; pods keep running\n");
}
