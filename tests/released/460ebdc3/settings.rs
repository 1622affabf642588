//! The settings that accfa4c6 did not have: each has to be heeded as a key of `steersman.toml` and as a variable.

use std::process::Command;
use steersman_tests::steer::binary;

/// The commands that have a setting, its key, and a value that is not the default, as TOML has it.
const SETTINGS: &[(&str, &str, &str)] = &[
    ("up agent", "pod-max-pids", "7"),
    ("up agent", "pod-network", "\"shim\""),
    ("up agent", "reserved-ports", "[2222]"),
    ("up agent", "host-services", "[\"shop\"]"),
    ("up agent", "gateway-access-log", "\"/srv/access.log\""),
    ("up agent", "eviction-hard", "[\"memory.available<500Mi\"]"),
    ("up agent", "eviction-pressure-transition-period", "70"),
    ("up agent", "system-reserved", "[\"cpu=500m\"]"),
    ("up server", "authentication-config", "\"/srv/authentication.yaml\""),
    ("up server", "oidc-issuer-url", "\"https://id.example.com\""),
    ("up server", "oidc-client-id", "\"steer\""),
    ("up server", "oidc-ca-file", "\"/srv/ca.crt\""),
    ("up server", "oidc-username-claim", "\"email\""),
    ("up server", "oidc-username-prefix", "\"id:\""),
    ("up server", "oidc-groups-claim", "\"groups\""),
    ("up server", "oidc-groups-prefix", "\"id:\""),
    ("up server", "oidc-required-claim", "[\"team=shop\"]"),
    ("up server", "oidc-signing-algs", "[\"ES256\"]"),
    ("up server", "service-account-issuer", "[\"https://issuer.example.com\"]"),
    ("up server", "service-account-jwks-uri", "\"https://issuer.example.com/keys\""),
    ("up server", "service-account-signing-key-file", "\"/srv/signing.key\""),
    ("up server", "service-account-key-file", "[\"/srv/earlier.pub\"]"),
    ("up server", "admission-control-config-file", "\"/srv/admission.yaml\""),
    ("up server", "no-host-loopback", "true"),
    ("up server", "acme-directory", "\"https://acme.example.com/directory\""),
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

#[test]
fn the_contact_of_an_acme_account_is_heeded_beside_its_directory() {
    let directory = "acme-directory = 'letsencrypt'\n";
    for command in ["up", "server"] {
        let from_file = shown(command, &format!("{directory}acme-email = 'admin@example.com'\n"), None);
        assert!(from_file.contains("admin@example.com"), "{from_file}");
    }
}
