//! The settings that 460ebdc3 did not have: each has to be heeded as a key of `steersman.toml` and as a variable.

use std::process::Command;
use steersman_tests::steer::binary;

/// The commands that have a setting, its key, and a value that is not the default, as TOML has it.
const SETTINGS: &[(&str, &str, &str)] = &[
    ("up agent", "devices", "[\"example.com/stick=/dev/null\"]"),
    ("up agent", "allowed-unsafe-sysctls", "[\"net.core.somaxconn\"]"),
    ("up", "no-compose", "true"),
    ("up server", "cluster-cidr", "\"10.99.0.0/16\""),
    ("up server", "continue-token-lifetime", "70"),
    ("up server", "history-size", "\"64Mi\""),
    ("up server", "event-ttl", "700"),
    ("up server", "tls-san", "[\"api.example.com\"]"),
    ("up server", "findings-webhook", "[\"http://127.0.0.1:9093/api/v2/alerts\"]"),
    ("up server", "findings-labels", "[\"cluster=production\"]"),
    ("up server", "findings-interval", "70"),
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
    String::from_utf8_lossy(&output.stdout).lines().map(without_source).collect()
}

/// Removes the comment that names the source of a value. For a secret, the comment is all that is shown.
fn without_source(line: &str) -> &str {
    let end = if line.ends_with("value hidden") { ':' } else { '#' };
    line.split(end).next().unwrap_or_default().trim()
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

/// Settings that need each other. Each value has to be shown.
const GROUPS: [&[(&str, &str)]; 3] = [
    &[
        ("backup-repository", "'/srv/repository'"),
        ("backup-key-file", "'/srv/backup.key'"),
        ("backup-env-file", "'/srv/backup.env'"),
        ("backup-keep", "'last=3'"),
        ("restore", "'latest'"),
    ],
    &[
        ("acme-directory", "'letsencrypt'"),
        ("acme-eab-key-id", "'account-7'"),
        ("acme-eab-key-file", "'/srv/eab.key'"),
        ("acme-dns-names", "['example.com=shop']"),
        ("acme-dns-server", "'127.0.0.1:5353'"),
        ("acme-dns-key-file", "'/srv/tsig.key'"),
        ("acme-dns-wait", "72"),
    ],
    &[
        ("acme-directory", "'letsencrypt'"),
        ("acme-dns-names", "['example.com=shop']"),
        ("acme-dns-program", "'/srv/dns'"),
    ],
];

#[test]
fn settings_that_need_each_other_are_heeded_together() {
    for group in GROUPS {
        let file: String = group.iter().map(|(key, value)| format!("{key} = {value}\n")).collect();
        for command in ["up", "server"] {
            let from_file = shown(command, &file, None);
            for (key, value) in group {
                assert!(from_file.contains(value.trim_matches(['[', ']', '\''])), "{command} {key}: {from_file}");
            }
        }
    }
}
