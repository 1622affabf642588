//! Tests of the whole loader.

mod docker;
mod errors;
mod limits;
mod releases;

use super::{LoadError, default_files, is_compose, load};
use crate::input::Input;
use crate::model::{Project, Warning};
use serde_json::json;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const WEB: &str = "services:\n  web:\n    image: nginx\n";

/// Returns files by their paths below `/shop`.
fn in_shop(files: &[(&str, &str)]) -> BTreeMap<PathBuf, Vec<u8>> {
    files.iter().map(|(path, text)| (Path::new("/shop").join(path), text.as_bytes().to_vec())).collect()
}

fn load_shop(files: &[(&str, &str)]) -> Result<Project, LoadError> {
    load(&Input::new("/shop"), &in_shop(files))
}

/// Loads a service `web` with further keys, which begin in line 4.
fn load_web(keys: &str) -> Result<Project, LoadError> {
    let indented: Vec<String> = keys.lines().map(|line| format!("    {line}\n")).collect();
    let file = format!("{WEB}{}", indented.concat());
    load_shop(&[("compose.yaml", file.as_str())])
}

#[test]
fn a_key_has_the_file_and_line_of_its_last_value() {
    let main = "\
x-shared: &shared
  tty: true
services:
  web:
    <<: *shared
    extends: {file: common/base.yaml, service: base}
    image: old
    ports:
      - 80
      - 81-82
";
    let project = load_shop(&[
        ("compose.yaml", main),
        ("compose.override.yaml", WEB),
        ("common/base.yaml", "services:\n  base:\n\n    user: shop\n"),
    ])
    .unwrap();

    let web = &project.services["web"];
    assert_eq!(web.keys.of("tty").to_string(), "compose.yaml:2");
    assert_eq!(web.keys.of("user").to_string(), "common/base.yaml:4");
    assert_eq!(web.keys.of("image").to_string(), "compose.override.yaml:3");
    let lines: Vec<usize> = web.ports.iter().map(|port| port.keys.of("target").line).collect();
    assert_eq!(lines, [9, 10, 10]);
    let read = ["/shop/compose.yaml", "/shop/compose.override.yaml", "/shop/common/base.yaml"];
    assert_eq!(project.files, read.map(PathBuf::from));
}

#[test]
fn keys_without_a_field_and_extensions_are_listed() {
    let keys = "\
logging: {driver: local}
networks: {default: {ipv4_address: 192.0.2.1}}
volumes: ['./a:/a:cached']
deploy: {resources: {reservations: {generic_resources: []}}}
x-steersman: {host: '${HOST:-shop.example.org}', port: 80}";
    let project = load_web(keys).unwrap();

    let web = &project.services["web"];
    let listed: Vec<String> = web.other_keys.iter().map(|key| format!("{} {}", key.place.line, key.name)).collect();
    let expected = [
        "4 logging",
        "5 networks.ipv4_address",
        "6 volumes.consistency",
        "7 deploy.resources.reservations.generic_resources",
    ];
    assert_eq!(listed, expected);
    assert_eq!(web.extensions["x-steersman"].value, json!({"host": "shop.example.org", "port": 80}));
    assert!(project.other_keys.is_empty(), "{:?}", project.other_keys);
}

#[test]
fn likely_mistakes_are_warned_of_once() {
    let file = format!("{WEB}    user: $WHO\n    working_dir: /home/$WHO\n    command: migrate && serve\n");
    let project = load_shop(&[("compose.yaml", file.as_str()), ("docker-compose.yml", "")]).unwrap();

    let warnings: Vec<String> = project.warnings.iter().map(Warning::to_string).collect();
    assert_eq!(warnings.len(), 3, "{warnings:?}");
    assert!(warnings[0].starts_with("docker-compose.yml is ignored because compose.yaml also exists"));
    assert!(warnings[1].starts_with("compose.yaml:4: the variable WHO is not set"));
    assert!(warnings[2].starts_with("compose.yaml:6: this command is not run by a shell, so it is cut off at '&'"));
}

#[test]
fn options_of_the_command_precede_variables() {
    let file = "services:\n  web: {image: 'nginx:$TAG', profiles: [a]}\n  mail: {image: mail, profiles: [b]}\n";
    let files = in_shop(&[
        ("My Site/stack.yaml", file),
        ("My Site/.env", "TAG=unread\n"),
        ("first.env", "TAG=1\nCOMPOSE_PROFILES=b\nCOMPOSE_FILE=missing.yaml\n"),
        ("second.env", "TAG=${TAG}.2\n"),
    ]);
    let mut input = Input::new("/shop");
    input.files = vec![PathBuf::from("./My Site/stack.yaml")];
    input.env_files = vec![PathBuf::from("first.env"), PathBuf::from("second.env")];
    input.profiles = vec!["a".to_owned()];
    let project = load(&input, &files).unwrap();

    assert_eq!(project.name, "mysite");
    assert_eq!(project.directory, Path::new("/shop/My Site"));
    assert_eq!(project.services["web"].image.as_deref(), Some("nginx:1.2"));
    assert_eq!(project.inactive_services, ["mail"]);

    input.profiles = vec!["*".to_owned()];
    assert_eq!(load(&input, &files).unwrap().services.len(), 2);
}

#[test]
fn a_secret_takes_its_variable_from_the_project_that_defines_it() {
    let included = format!("{WEB}    secrets: [token]\nsecrets:\n  token: {{environment: TOKEN}}\n");
    let project = load_shop(&[
        ("compose.yaml", "include: [web/compose.yaml]\n"),
        ("web/compose.yaml", included.as_str()),
        ("web/.env", "TOKEN=inner\n"),
    ])
    .unwrap();
    assert_eq!(project.secrets["token"].content.as_deref(), Some("inner"));
}

#[test]
fn dates_hashes_and_empty_keys_are_taken_as_they_are_meant() {
    let project = load_web("environment: {DAY: 2024-01-31, COMMIT: 1234e56}\nports:\nmem_limit: 0").unwrap();

    let web = &project.services["web"];
    assert_eq!(web.environment["DAY"], "2024-01-31");
    assert_eq!(web.environment["COMMIT"], "1234e56");
    assert!(web.ports.is_empty());
    assert_eq!(web.mem_limit, None);
}

#[test]
fn an_override_file_counts_only_beside_a_compose_file() {
    let shop = Path::new("/shop");
    let both = in_shop(&[("docker-compose.yml", ""), ("docker-compose.override.yml", "")]);
    assert_eq!(default_files(shop, &both), [shop.join("docker-compose.yml"), shop.join("docker-compose.override.yml")]);
    assert!(default_files(&shop.join("below"), &both).is_empty());
    assert!(default_files(shop, &in_shop(&[("compose.override.yaml", "")])).is_empty());
}

#[test]
fn compose_files_are_told_from_manifests() {
    for text in [WEB, "\u{feff}services:\r\n\tweb: [", "include: [a.yaml]", r#"{"services": {}}"#, "  services: {}"] {
        assert!(is_compose(text.as_bytes()), "{text:?}");
    }
    for text in ["", "[", "kind: Stack\nservices: {}", r#"{"kind": "Stack", "services": {}}"#, "spec:\n  services: {}"]
    {
        assert!(!is_compose(text.as_bytes()), "{text:?}");
    }
}
