//! The record of the last start in a data directory.
//!
//! `steer restart` repeats all of it, and `remembered` decides what another start keeps. The settings file is read again
//! on every start. Its record only serves to notice what has changed.

use super::stored_formats::StoredStart;
use super::{File, settings};
use anyhow::Context as _;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command, ValueHint};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use steersman_cli::local::{self, default_state_dir};
use steersman_cli::settings::file::AGENT;
use steersman_cli::settings::{CONFIG_FLAG, variable};
use steersman_serving::BACKGROUND_ENV;

/// The record in the data directory.
const FILE: &str = "last-start.json";
/// The settings that are not recorded: the place of the record, and what a start does only once.
const UNRECORDED: [&str; 8] = ["data-dir", "filename", "no-compose", "wait", "strict", "join", "token", "restore"];

/// The settings that are paths, among those that maintenance commands read.
const MAINTENANCE_PATHS: [&str; 6] =
    ["backup-dir", "backup-env-file", "backup-key-file", "encryption-keys", "image-dir", "registry-ca"];

/// Settings with their values. A switch has none.
pub(super) type Flags = BTreeMap<String, Vec<String>>;

/// A start of `up`, `server` or `agent`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Start {
    pub(crate) command: String,
    /// The working directory, to which paths are relative.
    pub(crate) directory: PathBuf,
    /// The settings from flags and variables.
    pub(super) flags: Flags,
    /// The settings of an earlier start that this command does not have, such as those of `up`'s nodes for `server`.
    #[serde(default, skip_serializing_if = "Flags::is_empty")]
    pub(super) unused: Flags,
    /// The settings whose values are left out, since they have a password or are not UTF-8.
    pub(super) withheld: BTreeSet<String>,
    /// The settings file, if the start read one.
    #[serde(default)]
    pub(super) file: Option<FileRecord>,
    /// True if `--forget` has removed a setting of the start before this one.
    #[serde(skip)]
    pub(super) has_forgotten: bool,
    /// The entries of `--devices` that a Compose file has added.
    #[serde(default)]
    pub(crate) compose_devices: Vec<String>,
}

/// What a start read from its settings file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct FileRecord {
    pub(super) path: PathBuf,
    /// The values as they were written. A secret setting has none.
    pub(super) settings: Flags,
}

impl FileRecord {
    pub(super) fn of(command: &Command, file: &File) -> Self {
        let mut recorded = Flags::new();
        for (key, arg) in settings(command).filter(|(key, _)| !UNRECORDED.contains(key)) {
            if let Some(values) = written(command, file, key) {
                recorded.insert(key.to_owned(), if is_secret(key, arg, values) { Vec::new() } else { values.to_vec() });
            }
        }
        FileRecord { path: std::path::absolute(&file.path).unwrap_or_else(|_| file.path.clone()), settings: recorded }
    }
}

/// Returns the values that a settings file has for a command's setting.
fn written<'a>(command: &Command, file: &'a File, key: &str) -> Option<&'a [String]> {
    let for_agent = command.get_name() == AGENT;
    file.entries.iter().find(|entry| entry.for_agent == for_agent && entry.key == key).map(|entry| &entry.values[..])
}

/// Returns whether a setting's values must not be shown, or copied from the settings file.
pub(super) fn is_secret(key: &str, arg: &Arg, values: &[String]) -> bool {
    // A store is secret only because its URL may have a password.
    values.iter().any(|value| has_password(value)) || arg.is_hide_env_values_set() && key != "store"
}

/// Returns a setting's values with their relative paths resolved from `directory`.
pub(super) fn absolute(key: &str, arg: &Arg, values: &[String], directory: &Path) -> Vec<String> {
    resolve_paths(key, arg.get_value_hint() == ValueHint::AnyPath, values, directory)
}

fn resolve_paths(key: &str, is_path: bool, values: &[String], directory: &Path) -> Vec<String> {
    let resolve = |path: &str| directory.join(path).display().to_string();
    let resolved = values.iter().map(|value| match (key, value.split_once(':')) {
        ("store", Some(("sqlite", path))) => format!("sqlite:{}", resolve(path)),
        ("backup-repository", None) => resolve(value),
        // `-` stands for standard output.
        _ if is_path && value != "-" => resolve(value),
        _ => value.clone(),
    });
    resolved.collect()
}

/// Returns whether a URL has a password, before its host or as a parameter.
fn has_password(value: &str) -> bool {
    let user = value.split_once("://").and_then(|(_, rest)| rest.rsplit_once('@'));
    user.is_some_and(|(user, _)| user.contains(':')) || value.contains("password=")
}

/// Returns flags as the words of a command line.
pub(super) fn words(flags: &Flags) -> Vec<String> {
    let mut words = Vec::new();
    for (key, values) in flags {
        if values.is_empty() {
            words.push(format!("--{key}"));
        }
        words.extend(values.iter().map(|value| format!("--{key}={value}")));
    }
    words
}

/// Returns whether a service manager has started this process. Its unit then has all flags, and nothing is remembered.
pub(super) fn is_service() -> bool {
    std::env::var_os("NOTIFY_SOCKET").is_some() && std::env::var_os(BACKGROUND_ENV).is_none()
}

/// Returns the data directory of a parsed command.
pub(super) fn data_dir(command: &Command, matches: &ArgMatches, file: Option<&File>) -> Option<PathBuf> {
    let default = if command.get_name() == AGENT { local::default_agent_dir() } else { default_state_dir() };
    let configured = file.and_then(|file| written(command, file, "data-dir")?.first()).map(PathBuf::from);
    matches.get_one::<PathBuf>("data_dir").cloned().or(configured).or(default.ok())
}

impl Start {
    /// Returns the record of a parsed command.
    pub(super) fn new(command: &Command, matches: &ArgMatches, file: Option<&File>) -> Self {
        let mut start = Start {
            command: command.get_name().to_owned(),
            directory: std::env::current_dir().unwrap_or_default(),
            flags: Flags::new(),
            unused: Flags::new(),
            withheld: BTreeSet::new(),
            file: file.map(|file| FileRecord::of(command, file)),
            has_forgotten: false,
            compose_devices: Vec::new(),
        };
        let config = command.get_arguments().filter(|arg| arg.get_long() == Some(CONFIG_FLAG));
        for (key, arg) in settings(command).chain(config.map(|arg| (CONFIG_FLAG, arg))) {
            let source = matches.value_source(arg.get_id().as_str());
            if matches!(source, Some(ValueSource::CommandLine | ValueSource::EnvVariable)) && !UNRECORDED.contains(&key)
            {
                start.add(key, arg, matches);
            }
        }
        start
    }

    fn add(&mut self, key: &str, arg: &Arg, matches: &ArgMatches) {
        let id = arg.get_id().as_str();
        if !arg.get_action().takes_values() {
            if matches.get_flag(id) {
                self.flags.insert(key.to_owned(), Vec::new());
            }
            return;
        }
        let values = matches.get_raw(id).into_iter().flatten();
        let texts: Option<Vec<String>> = values.map(|value| value.to_str().map(str::to_owned)).collect();
        match texts {
            Some(values) if !values.iter().any(|value| has_password(value)) => {
                _ = self.flags.insert(key.to_owned(), absolute(key, arg, &values, &self.directory))
            }
            _ => _ = self.withheld.insert(key.to_owned()),
        }
    }

    /// Reads the record of a data directory, if it has one.
    ///
    /// # Errors
    /// When the record is unreadable.
    pub(crate) fn read(data_dir: &Path) -> anyhow::Result<Option<Self>> {
        let path = data_dir.join(FILE);
        let context = || format!("cannot read {}", path.display());
        match std::fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            read => {
                let stored: StoredStart = serde_json::from_slice(&read.with_context(context)?).with_context(context)?;
                Ok(Some(stored.decode()))
            }
        }
    }

    /// Returns whether a data directory has a record, even an unreadable one.
    pub(super) fn exists(data_dir: &Path) -> bool {
        data_dir.join(FILE).exists()
    }

    /// Stores the record. Call it once the start has succeeded, so that a mistake is not remembered.
    pub(crate) fn save(&self, data_dir: &Path) {
        let stored = StoredStart::encode(self.clone());
        let saved =
            steersman_store::write_whole(&data_dir.join(FILE), |file| Ok(serde_json::to_writer_pretty(file, &stored)?));
        if let Err(error) = saved {
            tracing::warn!(%error, "cannot write {FILE}: the settings of this start will not be remembered");
        }
    }

    /// Removes a setting from the record.
    pub(crate) fn forget(&mut self, key: &str) {
        self.flags.remove(key);
        self.unused.remove(key);
        self.withheld.remove(key);
    }

    /// Returns whether the start had a setting whose value could not be recorded.
    pub(super) fn is_withheld(&self, key: &str) -> bool {
        self.withheld.contains(key)
    }

    /// Returns the flags that repeat this start.
    ///
    /// # Errors
    /// When a setting had a password, and its variable is not set.
    pub(crate) fn flags(&self) -> anyhow::Result<Vec<String>> {
        for key in &self.withheld {
            let name = variable(key);
            anyhow::ensure!(
                std::env::var_os(&name).is_some_and(|value| !value.is_empty()),
                "--{key} contained a password or was not UTF-8, so it was not recorded: set {name} to its value"
            );
        }
        let mut flags = self.flags.clone();
        for device in &self.compose_devices {
            let devices = flags.entry("devices".to_owned()).or_default();
            if !devices.contains(device) {
                devices.push(device.clone());
            }
        }
        Ok(words(&flags))
    }

    /// Returns the values of a setting.
    pub(crate) fn values(&self, key: &str) -> Option<&[String]> {
        self.flags.get(key).or(self.unused.get(key)).map(Vec::as_slice)
    }

    /// Returns a setting's current values in the settings file of this start, with paths as the start resolved them.
    /// Returns `None` if there is no such file, or a variable overrides the file or the setting.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub(crate) fn file_values(&self, key: &str) -> anyhow::Result<Option<Vec<String>>> {
        let is_overridden = std::env::var_os(variable(CONFIG_FLAG)).is_some()
            || std::env::var_os(variable(key)).is_some_and(|value| !value.is_empty());
        let path = self.file.as_ref().map(|file| file.path.clone()).or(self.path(CONFIG_FLAG));
        let Some(path) = path.filter(|path| path.exists()) else { return Ok(None) };
        if is_overridden {
            return Ok(None);
        }
        let for_agent = self.command == AGENT;
        let entry =
            File::read(&path)?.entries.into_iter().find(|entry| entry.for_agent == for_agent && entry.key == key);
        let values = entry.map(|entry| entry.values).unwrap_or_default();
        Ok(Some(resolve_paths(key, MAINTENANCE_PATHS.contains(&key), &values, &self.directory)))
    }

    /// Returns whether an earlier start had all settings of this one.
    pub(crate) fn is_covered_by(&self, earlier: &Start) -> bool {
        !self.has_forgotten
            && self.withheld.is_subset(&earlier.withheld)
            && self.flags.iter().all(|(key, values)| earlier.flags.get(key) == Some(values))
    }

    /// Returns the value of a setting that is a path.
    pub(crate) fn path(&self, key: &str) -> Option<PathBuf> {
        Some(self.directory.join(self.flags.get(key)?.first()?))
    }
}

#[cfg(test)]
mod tests {
    use super::super::subcommand;
    use super::*;
    use crate::cli::Cli;
    use clap::CommandFactory as _;

    fn parse(line: &str) -> (Command, ArgMatches) {
        let words: Vec<&str> = line.split(' ').collect();
        let command = subcommand(&Cli::command(), words[0]).clone().mut_args(|arg| arg.required(false));
        let matches = command.clone().try_get_matches_from(words).expect("valid");
        (command, matches)
    }

    fn record(line: &str) -> Start {
        let (command, matches) = parse(line);
        Start::new(&command, &matches, None)
    }

    /// Release 0.1.5 also accepted `--member`, `--address` and others, but recorded them under the names below.
    #[test]
    fn the_flags_that_0_1_5_recorded_repeat_its_start() {
        let server = serde_json::json!({
            "advertise-address": ["192.0.2.1"],
            "default-not-ready-toleration-seconds": ["7"],
            "default-unreachable-toleration-seconds": ["7"],
            "history-retention": ["60"],
            "horizontal-pod-autoscaler-sync-period": ["1"],
            "node-monitor-grace-period": ["5"],
            "node-name": ["a"],
            "server-name": ["b"],
        });
        let agent = serde_json::json!({"node-ip": ["192.0.2.2"], "node-name": ["c"]});
        for (command, flags) in [("up", server), ("agent", agent)] {
            let saved = serde_json::json!({"command": command, "directory": "/", "flags": flags, "withheld": []});
            let last: Start = serde_json::from_value(saved).expect("a record");
            let repeated = record(&format!("{command} {}", last.flags().expect("whole").join(" ")));
            assert_eq!(repeated.flags, last.flags);
        }
    }

    #[test]
    fn a_restart_offers_the_devices_of_a_compose_file() {
        let mut start = record("up --devices a.io/b=/dev/b");
        start.compose_devices = vec!["a.io/b=/dev/b".to_owned(), "a.io/c=/dev/c".to_owned()];
        assert_eq!(start.flags().expect("whole"), ["--devices=a.io/b=/dev/b", "--devices=a.io/c=/dev/c"]);
    }

    #[test]
    fn secrets_and_single_actions_are_not_recorded() {
        let start = record("up -f a.yaml --wait --detach --forget --data-dir d --runtimes process,task --config /c");
        assert_eq!(start.flags().expect("whole"), ["--config=/c", "--runtimes=process", "--runtimes=task"]);
        assert_eq!(record("up --store postgres://me@db:5432/a").flags().expect("whole").len(), 1);
        for store in ["postgres://me:secret@db/a", "postgres://db/a?password=secret"] {
            let start = record(&format!("up --store {store}"));
            assert!(!serde_json::to_string(&start).expect("JSON").contains("secret"));
            assert!(start.flags().expect_err("withheld").to_string().contains("set STEERSMAN_STORE"));
        }
    }
}
