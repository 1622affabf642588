//! Compares the model of each project in `cases` with the output of `docker compose config`, which is recorded beside
//! it. `cargo xtask suite compose-config` makes those records.
//!
//! Both sides are brought to one spelling, and then listed as lines without the values that are absent or false.

use crate::input::{Files, Input};
use crate::load::load;
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

/// The place of `cases` in the records.
const RECORDED_DIRECTORY: &str = "/my projects";

fn cases() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("cases")
}

/// The files of `cases`, as an editor has saved them.
enum Saved {
    Unchanged,
    /// With a byte order mark and CRLF, and without a final line break.
    OnWindows,
}

impl Files for Saved {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let text = std::fs::read_to_string(cases().join(path.strip_prefix(RECORDED_DIRECTORY).unwrap()))?;
        let saved = match self {
            Self::Unchanged => text,
            Self::OnWindows => format!("\u{feff}{}", text.trim_end_matches('\n').replace('\n', "\r\n")),
        };
        Ok(saved.into_bytes())
    }
}

#[test]
fn the_model_equals_that_of_docker() {
    compare_all(&Saved::Unchanged);
}

#[test]
fn files_from_windows_give_the_same_model() {
    compare_all(&Saved::OnWindows);
}

fn compare_all(files: &Saved) {
    let mut names = Vec::new();
    for entry in std::fs::read_dir(cases()).unwrap().map(Result::unwrap) {
        if entry.path().is_dir() {
            names.push(entry.file_name().into_string().unwrap());
        }
    }
    assert!(names.iter().any(|name| name == "keys"), "{names:?}");

    let mut differences = Vec::new();
    for name in names {
        let ours = our_lines(&name, files);
        let recorded = recorded_lines(&name);
        differences.extend(ours.difference(&recorded).map(|line| format!("{name}: only ours: {line}")));
        differences.extend(recorded.difference(&ours).map(|line| format!("{name}: only Docker's: {line}")));
    }
    assert!(differences.is_empty(), "\n{}", differences.join("\n"));
}

fn our_lines(name: &str, files: &Saved) -> BTreeSet<String> {
    let mut input = Input::new(Path::new(RECORDED_DIRECTORY).join(name));
    input.environment.insert("HOME".to_owned(), "/home/user".to_owned());
    input.environment.insert("FROM_SHELL".to_owned(), "shell".to_owned());
    let project = load(&input, files).unwrap_or_else(|error| panic!("{name}: {error}"));
    let mut model = serde_json::to_value(project).unwrap();
    respell(&mut model, "", in_spelling_of_docker);
    lines(&model)
}

fn recorded_lines(name: &str) -> BTreeSet<String> {
    // The output is itself a Compose file, so its dollar signs are doubled.
    let text = std::fs::read_to_string(cases().join(format!("{name}.json"))).unwrap().replace("$$", "$");
    let mut model: Value = serde_json::from_str(&text).unwrap();
    model.as_object_mut().unwrap().retain(|key, _| !key.starts_with("x-"));
    let services = model["services"].as_object_mut().unwrap();
    let active: Vec<String> = services.keys().cloned().collect();
    for service in services.values_mut() {
        // Docker lists the files whose labels it has added, and optional dependencies that it does not start.
        service.as_object_mut().unwrap().remove("label_file");
        if let Some(Value::Object(dependencies)) = service.get_mut("depends_on") {
            dependencies.retain(|name, _| active.contains(name));
        }
        complete_file_mounts(service, "secrets", "/run/secrets");
        complete_file_mounts(service, "configs", "/");
    }
    respell(&mut model, "", complete_bind_options);
    lines(&model)
}

/// Applies a change to each value of a tree, with the key of that value or of its list.
fn respell(value: &mut Value, key: &str, change: fn(&str, &mut Value)) {
    change(key, value);
    match value {
        Value::Object(map) => {
            for (key, entry) in map {
                respell(entry, key, change);
            }
        }
        Value::Array(items) => {
            for item in items {
                respell(item, key, change);
            }
        }
        _ => {}
    }
}

/// Writes the values that the model has as structs in the strings of Docker's output.
fn in_spelling_of_docker(key: &str, value: &mut Value) {
    let Some(map) = value.as_object_mut() else { return };
    // Docker does not print the value of a secret's or config's variable.
    if map.get("environment").is_some_and(Value::is_string) {
        map.remove("content");
    }
    *value = match key {
        "published" if map["first"] == map["last"] => map["first"].clone(),
        "published" => json!(format!("{}-{}", map["first"], map["last"])),
        "restart" => match map["on-failure"]["max_retries"].as_u64() {
            Some(retries) => json!(format!("on-failure:{retries}")),
            None => json!("on-failure"),
        },
        "extra_hosts" => json!(host_pairs(map)),
        "ssh" => json!(map.keys().collect::<Vec<_>>()),
        _ if map.contains_key("nanos") => json!(duration_of_go(map)),
        _ if map.contains_key("soft") && map["soft"] == map["hard"] => map["soft"].clone(),
        _ => return,
    };
}

fn host_pairs(hosts: &Map<String, Value>) -> Vec<String> {
    let mut pairs = Vec::new();
    for (host, addresses) in hosts {
        for address in addresses.as_array().unwrap() {
            pairs.push(format!("{host}={}", address.as_str().unwrap()));
        }
    }
    pairs
}

/// Formats whole seconds, or milliseconds below a second.
fn duration_of_go(duration: &Map<String, Value>) -> String {
    let seconds = duration["secs"].as_u64().unwrap();
    let nanos = duration["nanos"].as_u64().unwrap();
    assert!(seconds == 0 || nanos == 0, "{duration:?}");
    match seconds {
        0 => format!("{}ms", nanos / 1_000_000),
        1..60 => format!("{seconds}s"),
        60..3_600 => format!("{}m{}s", seconds / 60, seconds % 60),
        _ => format!("{}h{}m{}s", seconds / 3_600, seconds / 60 % 60, seconds % 60),
    }
}

/// Writes out the targets that Docker completes when it creates a container, and makes numbers of the octal modes.
fn complete_file_mounts(service: &mut Value, key: &str, directory: &str) {
    let Some(Value::Array(mounts)) = service.get_mut(key) else { return };
    for mount in mounts {
        let target = Path::new(directory).join(mount.get("target").unwrap_or(&mount["source"]).as_str().unwrap());
        mount["target"] = json!(target);
        if let Some(mode) = mount["mode"].as_str() {
            mount["mode"] = json!(u32::from_str_radix(mode, 8).unwrap());
        }
    }
}

/// Writes out `create_host_path`, which Docker prints only if it is false.
fn complete_bind_options(key: &str, value: &mut Value) {
    if key == "bind" && value.get("create_host_path").is_none() {
        value["create_host_path"] = json!(true);
    }
}

fn lines(model: &Value) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    add_lines(model, "", &mut lines);
    lines
}

fn add_lines(value: &Value, path: &str, lines: &mut BTreeSet<String>) {
    match value {
        Value::Null | Value::Bool(false) => {}
        Value::Object(map) => {
            for (key, entry) in map {
                // A service's network counts without any value.
                if path.ends_with("/networks") {
                    lines.insert(format!("{path}/{key}"));
                }
                add_lines(entry, &format!("{path}/{key}"), lines);
            }
        }
        Value::Array(items) => {
            // An empty command differs from an absent one.
            if path.ends_with("/command") || path.ends_with("/entrypoint") {
                lines.insert(path.to_owned());
            }
            for (index, item) in items.iter().enumerate() {
                add_lines(item, &format!("{path}/{index}"), lines);
            }
        }
        Value::String(text) => {
            lines.insert(format!("{path} = {text}"));
        }
        Value::Bool(true) | Value::Number(_) => {
            lines.insert(format!("{path} = {value}"));
        }
    }
}
