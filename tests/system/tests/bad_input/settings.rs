//! Invalid settings: each is reported with file and line, or with its variable, and nothing is
//! started.

use super::TIMEOUT;
use std::path::Path;
use std::process::{Command, Output};
use std::sync::Arc;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::eventually;

/// Runs `steer` with a `steersman.toml` in its home directory and with environment variables.
fn steer(settings: &str, variables: &[(&str, &str)], words: &[&str]) -> (Output, String) {
    let home = tempfile::tempdir().expect("a folder");
    let dir = home.path().join(".config/steersman");
    std::fs::create_dir_all(&dir).expect("a folder");
    std::fs::write(dir.join("steersman.toml"), settings).expect("written");
    let mut command = Command::new(binary());
    command.args(words).env_clear().env("HOME", home.path()).envs(variables.iter().copied());
    let output = command.output().expect("steer starts");
    assert!(!home.path().join(".local").exists(), "nothing is started");
    let text = [&output.stdout[..], &output.stderr].map(|text| String::from_utf8_lossy(text).into_owned()).concat();
    (output, text.replace(&format!("{}/", home.path().display()), "~/"))
}

#[track_caller]
fn refused(settings: &str, variables: &[(&str, &str)], expected: &[&str]) {
    for words in [&["config", "check"][..], &["up", "--listen", "127.0.0.1:0"]] {
        let (output, text) = steer(settings, variables, words);
        assert!(!output.status.success(), "{words:?} must fail: {text}");
        for expected in expected {
            assert!(text.contains(expected), "{words:?} must say {expected:?}: {text}");
        }
    }
}

#[test]
fn wrong_settings_are_named_with_their_line() {
    const AT: &str = "~/.config/steersman/steersman.toml:";
    let check =
        |settings: &str, line: usize, expected: &str| refused(settings, &[], &[&format!("{AT}{line}: {expected}")]);
    check("nodes = 1\nlisen = \"127.0.0.1:1\"", 2, "unknown setting lisen: did you mean listen?");
    check("\nzzz = 1", 2, "unknown setting zzz: `steer config show` lists all settings");
    check("server = \"https://h:1\"", 1, "server belongs in the table [agent]");
    check("[agent]\nnodes = 1", 2, "nodes belongs at the top");
    check("nodes = 33", 1, "nodes = 33: 33 is not in 0..=32");
    check("nodes = \"many\"", 1, "nodes = many: invalid digit found in string");
    check(
        "default-runtime = \"magic\"",
        1,
        "default-runtime = magic: must be one of task, process, container, simulated",
    );
    check("metrics-source = \"guesses\"", 1, "metrics-source = guesses: must be one of runtimes, control-groups,");
    check(
        "nodes = 1\nruntimes = [\"task\", \"magic\"]",
        2,
        "runtimes = task, magic: must be one of container, process, task",
    );
    check("wait = \"soon\"", 1, "wait = soon: must be true or false");
    check("nodes = [1, 2]", 1, "nodes = 1, 2: ");
    check("address = {ip = 1}", 1, "unknown table [address]");
    check("nodes = ", 1, "");
    let both = format!("{AT}1: unknown setting a");
    refused("a = 1\nb = 2", &[], &[&both, "2: unknown setting b"]);
    refused("", &[("STEERSMAN_USAGE_WINDOW", "0")], &["STEERSMAN_USAGE_WINDOW=0: 0 is not in 1..=3600"]);
}

#[test]
fn settings_that_contradict_each_other_are_named_both() {
    refused(
        "default-runtime = \"simulated\"",
        &[],
        &["default-runtime (~/.config/steersman/steersman.toml:1) needs simulated nodes", "simulated-nodes (default)"],
    );
    refused(
        "nodes = 1\ndefault-runtime = \"process\"\nruntimes = [\"task\"]",
        &[],
        &[
            "default-runtime (~/.config/steersman/steersman.toml:2) needs nodes with that runtime",
            "steersman.toml:3) does not include it",
        ],
    );
    refused(
        "rebalance-after = 5",
        &[],
        &["rebalance-after (~/.config/steersman/steersman.toml:1) has no effect", "without rebalance (default)"],
    );
    refused("wait = true", &[], &["wait (~/.config/steersman/steersman.toml:1) needs manifests to wait for"]);
    refused(
        "",
        &[("STEERSMAN_ADVERTISE_ADDRESS", "0.0.0.0")],
        &["advertise-address (STEERSMAN_ADVERTISE_ADDRESS) means all addresses"],
    );
    let (output, text) = steer("tunnel-port = 7001", &[], &["up", "--listen", "127.0.0.1:7001"]);
    assert!(!output.status.success() && text.contains("--listen and tunnel-port (~/"), "{text}");
}

#[test]
fn flags_override_variables_which_override_the_file() {
    let settings = "nodes = 2\nsimulated-nodes = 2\ntunnel-port = 2\n\n[agent]\ntoken = \"a.b.secret\"\n";
    let variables = [("STEERSMAN_NODES", "3"), ("STEERSMAN_LISTEN", "")];
    let (_, text) = steer(settings, &variables, &["config", "show"]);
    for line in [
        "nodes = 3  # STEERSMAN_NODES\n",
        "simulated-nodes = 2  # ~/.config/steersman/steersman.toml:2\n",
        "listen = \"127.0.0.1:6443\"  # default\n",
        "# advertise-address: IP address that other hosts use",
    ] {
        assert!(text.contains(line), "{line:?}: {text}");
    }
    let (_, text) = steer(settings, &[], &["config", "show", "agent"]);
    assert!(text.contains("# token: set by ~/.config") && !text.contains("secret"), "{text}");
    let (_, text) = steer(settings, &[("STEERSMAN_CONFIG", "")], &["config", "check"]);
    assert!(text.contains("no settings file found"), "{text}");
    let (output, text) = steer("", &[("STEERSMAN_NODS", "3")], &["config", "check"]);
    assert!(
        !output.status.success() && text.contains("STEERSMAN_NODS is not a setting: did you mean STEERSMAN_NODES?")
    );
    let (output, text) = steer("", &[("STEERSMAN_BACKUP_REPOSITRY", "/a")], &["up", "--listen=nowhere"]);
    assert!(!output.status.success() && text.contains("did you mean STEERSMAN_BACKUP_REPOSITORY? Correct"), "{text}");
    let (output, text) = steer("", &[], &["config", "check", "/nowhere.toml"]);
    assert!(!output.status.success() && text.contains("/nowhere.toml"), "{text}");
}

#[test]
fn the_variable_of_a_removed_setting_stops_the_start() {
    refused("", &[("STEERSMAN_NAME", "n")], &["STEERSMAN_NAME is no longer a setting"]);
}

#[test]
fn the_flag_or_key_of_a_removed_setting_gets_no_suggestion() {
    const REMOVED: &str = "history-time is no longer a setting: see the changelog for its new name";
    refused("history-time = 60", &[], &[&format!("steersman.toml:1: {REMOVED}")]);
    let (output, text) = steer("", &[], &["up", "--history-time=60"]);
    assert_eq!(output.status.code(), Some(2), "{text}");
    assert!(text.contains(&format!("--{REMOVED}")) && !text.contains("history-size"), "{text}");
}

#[test]
fn durations_are_whole_seconds_in_a_range() {
    let variables = [("STEERSMAN_DEFAULT_NOT_READY_TOLERATION_SECONDS", "1m")];
    let (_, text) =
        steer("node-monitor-grace-period = 7\nhistory-retention = \"1h30m\"\n", &variables, &["config", "show"]);
    for line in [
        "node-monitor-grace-period = 7  # ~/.config/steersman/steersman.toml:1\n",
        "history-retention = \"1h30m\"  # ~/.config/steersman/steersman.toml:2\n",
        "default-not-ready-toleration-seconds = \"1m\"  # STEERSMAN_DEFAULT_NOT_READY_TOLERATION_SECONDS\n",
    ] {
        assert!(text.contains(line), "{line:?}: {text}");
    }
    refused(
        "node-monitor-grace-period = 0",
        &[],
        &["steersman.toml:1: node-monitor-grace-period = 0: 0 is not in 1..=3600"],
    );
    refused("history-retention = \"90.5s\"", &[], &["must be whole seconds"]);
}

#[test]
fn pods_tolerate_lost_nodes_as_long_as_the_settings_say() {
    let tolerated = |up: &SteerUp| {
        up.kubectl().ok(&["run", "p", "--image=app"]);
        let path = "-ojsonpath={range .spec.tolerations[*]}{.key}={.tolerationSeconds} {end}";
        up.kubectl().ok(&["get", "pod", "p", path]).replace("node.kubernetes.io/", "").trim().to_owned()
    };
    let mut options = Options::with(&[
        "--nodes",
        "0",
        "--default-not-ready-toleration-seconds",
        "7",
        "--default-unreachable-toleration-seconds",
        "7",
    ]);
    assert_eq!(tolerated(&SteerUp::start_with(options.clone())), "not-ready=7 unreachable=7");
    options = Options::with(&["--nodes", "0", "--default-not-ready-toleration-seconds", "1m30s"]);
    options.environment.push(("STEERSMAN_DEFAULT_UNREACHABLE_TOLERATION_SECONDS", "8".into()));
    assert_eq!(tolerated(&SteerUp::start_with(options)), "not-ready=90 unreachable=8");
}

/// Settings that only occur in the file apply.
#[test]
fn a_cluster_starts_from_its_settings_file() {
    let home = tempfile::tempdir().expect("a folder");
    let file = home.path().join("own.toml");
    let state = home.path().join("state");
    let settings = format!("listen = \"127.0.0.1:0\"\nnodes = 0\ndata-dir = {:?}\n", state.display().to_string());
    std::fs::write(&file, settings).expect("written");
    let mut command = Command::new(binary());
    command.args(["up", "--config"]).arg(&file).env_clear().env("HOME", home.path());
    let mut child = command.stdout(std::process::Stdio::null()).spawn().expect("steer starts");
    let there = |path: &Path| if path.exists() { Ok(()) } else { Err("not there yet".to_owned()) };
    let started = std::panic::catch_unwind(|| {
        eventually(TIMEOUT, "it keeps its state there", || there(&state.join("kubeconfig")))
    });
    child.kill().expect("it runs");
    child.wait().expect("it ends");
    started.expect("in time");
}

/// Flags override variables, and variables override the file.
#[test]
fn the_store_is_chosen_by_a_flag_a_variable_or_the_file() {
    let data = Arc::new(tempfile::tempdir().expect("a folder"));
    let store = |name: &str| format!("sqlite:{}", data.path().join(name).display());
    // It is also the home directory of the server.
    let dir = data.path().join(".config/steersman");
    std::fs::create_dir_all(&dir).expect("a folder");
    std::fs::write(dir.join("steersman.toml"), format!("store = {:?}\n", store("by-file"))).expect("written");
    let mut options = Options { data: Some(data.clone()), ..Options::with(&["--nodes", "0"]) };
    for name in ["by-file", "by-variable", "by-flag"] {
        match name {
            "by-variable" => options.environment.push(("STEERSMAN_STORE", store(name).into())),
            "by-flag" => options.args.extend(["--store".to_owned(), store(name)]),
            _ => {}
        }
        assert!(!data.path().join(name).exists());
        for is_new in [true, false] {
            let up = SteerUp::start_with(options.clone());
            let found = up.kubectl().run(&["get", "configmap", name]);
            assert_eq!(found.status != Some(0), is_new, "{found}");
            if is_new {
                up.kubectl().ok(&["create", "configmap", name]);
            }
        }
        assert!(data.path().join(name).exists() && !data.path().join("raft").exists());
    }
}
