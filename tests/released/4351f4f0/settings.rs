//! The settings that 8f744b65 did not have: each has to be heeded as a key of `steersman.toml` and as a variable.

use std::process::Command;
use steersman_tests::steer::binary;

/// The commands that have a setting, its key, and a value that is not the default, as TOML has it.
const SETTINGS: &[(&str, &str, &str)] = &[
    ("up", "with-registry-auth", "true"),
    ("up agent", "pod-log-retention", "\"2d\""),
    ("up agent", "pod-log-retention-size", "\"64Mi\""),
    ("up server", "backup-bind-mounts", "false"),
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

/// Only the library has this key. The refusal shows that it is read, and not ignored.
#[test]
fn the_library_reads_repositories() {
    let parse = |value: &str| toml::from_str::<steersman::Settings>(&format!("repositories = '{value}'"));
    parse("memory").expect("accepted");
    parse("postgres://user@127.0.0.1/pods").expect("accepted");
    parse("floppy").expect_err("there are no such repositories");
}
