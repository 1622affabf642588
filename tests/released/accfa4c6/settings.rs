//! The settings that 790b5b7 did not have: each has to be heeded as a key of `steersman.toml` and as a variable.

use std::process::Command;
use steersman_tests::steer::binary;

/// The commands that have a setting, its key, and a value that is not the default, as TOML has it.
const SETTINGS: &[(&str, &str, &str)] = &[
    ("up", "strict", "true"),
    ("up agent", "leave-pods", "true"),
    ("up agent", "max-pods", "7"),
    ("up agent", "node-name", "\"first\""),
    ("up agent", "image-dir", "\"/srv/images\""),
    ("up agent", "registry-mirror", "[\"docker.io=https://mirror.example.com\"]"),
    ("up agent", "insecure-registry", "[\"registry:5000\"]"),
    ("up agent", "registry-ca", "[\"/srv/ca.crt\"]"),
    ("up agent", "image-gc-high-threshold", "70"),
    ("up server", "server-name", "\"blue\""),
    ("up server", "dashboard", "\"off\""),
    ("up server", "advertise-address", "\"127.0.0.2\""),
    ("up server", "horizontal-pod-autoscaler-sync-period", "17"),
    ("up server", "audit-log-path", "\"/srv/audit.log\""),
    ("up server", "audit-policy-file", "\"/srv/policy.yaml\""),
    ("up server", "audit-log-maxsize", "7"),
    ("up server", "audit-log-maxbackup", "7"),
    ("up server", "max-requests-inflight", "70"),
    ("up server", "node-monitor-grace-period", "\"2m\""),
    ("up server", "default-not-ready-toleration-seconds", "301"),
    ("up server", "default-unreachable-toleration-seconds", "302"),
    ("up server", "history-retention", "\"2h\""),
    ("up server", "backup-schedule-cron", "\"off\""),
    ("up server", "backup-retention", "7"),
    ("up server", "backup-dir", "\"/srv/backups\""),
    ("agent", "node-ip", "\"127.0.0.2\""),
    ("agent", "node-runtimes", "[\"process\"]"),
];

/// Returns the values that `steer config show` prints with these settings in the file and in the environment.
fn shown(command: &str, file: &str, variable: Option<(&str, &str)>) -> String {
    let home = tempfile::tempdir().expect("a temporary folder");
    let path = home.path().join("steersman.toml");
    std::fs::write(&path, file).expect("written");
    let mut steer = Command::new(binary());
    steer.env_clear().env("HOME", home.path()).envs(variable).args(["config", "show", command, "--config"]).arg(path);
    let output = steer.output().expect("steer starts");
    assert!(output.status.success(), "{command} {file} {variable:?}: {}", String::from_utf8_lossy(&output.stderr));
    // Without comments, which name the source of each value.
    let text = String::from_utf8_lossy(&output.stdout);
    text.lines().map(|line| line.split('#').next().unwrap_or_default().trim()).collect()
}

#[test]
fn keys_and_variables_are_heeded() {
    for command in ["up", "server", "agent"] {
        let defaults = shown(command, "", None);
        let table = if command == "agent" { "[agent]\n" } else { "" };
        for (_, key, value) in SETTINGS.iter().filter(|(commands, ..)| commands.contains(command)) {
            let from_file = shown(command, &format!("{table}{key} = {value}\n"), None);
            assert_ne!(from_file, defaults, "{command} {key} has no effect");
            let variable = format!("STEERSMAN_{}", key.to_uppercase().replace('-', "_"));
            let value = value.trim_matches(['[', ']']).replace('"', "");
            assert_eq!(shown(command, "", Some((&variable, &value))), from_file, "{command} {variable}");
        }
    }
}
