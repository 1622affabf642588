//! The record of the last start in a data directory.
//!
//! `steer restart` repeats all of it. Another start keeps only addresses and names, on which other hosts depend: a
//! script that leaves out `--leave-pods` or `--token-auth-file` means it. The settings file is not recorded, so that a
//! line which is removed there has no effect any longer.

use super::{File, origin, settings};
use anyhow::Context as _;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use steersman_cli::local::{self, default_state_dir, shell_quote};
use steersman_cli::settings::file::AGENT;
use steersman_cli::settings::{CONFIG_FLAG, variable};
use steersman_serving::BACKGROUND_ENV;

/// The record in the data directory.
const FILE: &str = "last-start.json";
/// The settings that the next start keeps.
const KEPT: [&str; 9] = [
    "listen",
    "advertise-address",
    "tls-san",
    "dashboard",
    "tunnel-port",
    "server-name",
    "node-name",
    "server",
    "node-ip",
];
/// The settings that are not recorded: the place of the record, and what a start does only once.
const UNRECORDED: [&str; 8] = ["data-dir", "filename", "no-compose", "wait", "strict", "join", "token", "restore"];

/// Settings with their values. A switch has none.
pub(super) type Flags = BTreeMap<String, Vec<String>>;

/// A start of `up`, `server` or `agent`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Start {
    pub(crate) command: String,
    /// The working directory, to which paths are relative.
    pub(crate) directory: PathBuf,
    /// The settings from flags and variables.
    flags: Flags,
    /// The settings whose values are left out, since they have a password or are not UTF-8.
    withheld: BTreeSet<String>,
    /// True if `steer up` applies the Compose file of its directory by default. The first start of a cluster sets it.
    #[serde(default)]
    pub(crate) applies_folder: bool,
    /// The entries of `--devices` that a Compose file has added.
    #[serde(default)]
    pub(crate) compose_devices: Vec<String>,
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

/// Returns flags as a user would type them.
fn quoted(flags: &Flags) -> Vec<String> {
    words(flags).iter().map(|word| shell_quote(word)).collect()
}

/// Returns whether a service manager has started this process. Its unit then has all flags, and nothing is remembered.
pub(super) fn is_service() -> bool {
    std::env::var_os("NOTIFY_SOCKET").is_some() && std::env::var_os(BACKGROUND_ENV).is_none()
}

/// Returns the data directory of a parsed command.
fn data_dir(command: &Command, matches: &ArgMatches) -> Option<PathBuf> {
    let default = if command.get_name() == AGENT { local::default_agent_dir() } else { default_state_dir() };
    matches.get_one::<PathBuf>("data_dir").cloned().or(default.ok())
}

/// Returns whether a data directory has no cluster yet, or one that was created with the default of `steer up`.
fn applies_folder(data_dir: &Path) -> bool {
    match Start::read(data_dir) {
        Ok(Some(last)) => last.applies_folder,
        // Every server writes this file.
        Ok(None) | Err(_) => !data_dir.join("kubeconfig").exists(),
    }
}

impl Start {
    /// Returns the record of a parsed command.
    pub(super) fn new(command: &Command, matches: &ArgMatches) -> Self {
        let mut start = Start {
            command: command.get_name().to_owned(),
            directory: std::env::current_dir().unwrap_or_default(),
            flags: Flags::new(),
            withheld: BTreeSet::new(),
            applies_folder: data_dir(command, matches).is_some_and(|dir| applies_folder(&dir)),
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
                _ = self.flags.insert(key.to_owned(), values)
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
            read => serde_json::from_slice(&read.with_context(context)?).with_context(context),
        }
    }

    /// Stores the record. Call it once the start has succeeded, so that a mistake is not remembered.
    pub(crate) fn save(&self, data_dir: &Path) {
        let saved = steersman::write_whole(&data_dir.join(FILE), |file| Ok(serde_json::to_writer_pretty(file, self)?));
        if let Err(error) = saved {
            tracing::warn!(%error, "cannot write {FILE}: the settings of this start will not be remembered");
        }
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
        self.flags.get(key).map(Vec::as_slice)
    }

    /// Returns whether an earlier start had all settings of this one.
    pub(crate) fn is_covered_by(&self, earlier: &Start) -> bool {
        self.withheld.is_subset(&earlier.withheld)
            && self.flags.iter().all(|(key, values)| earlier.flags.get(key) == Some(values))
    }

    /// Returns the value of a setting that is a path.
    pub(crate) fn path(&self, key: &str) -> Option<PathBuf> {
        Some(self.directory.join(self.flags.get(key)?.first()?))
    }
}

/// The settings of the last start that a new command does not set itself.
#[derive(Debug, Default)]
pub(super) struct Remembered {
    /// The settings that apply again.
    pub(super) kept: Flags,
    /// The others.
    dropped: Flags,
}

impl Remembered {
    /// Looks into the data directory of a parsed command.
    pub(super) fn find(command: &Command, matches: &ArgMatches, file: Option<&File>) -> Self {
        let is_agent = command.get_name() == AGENT;
        let Some(data_dir) = data_dir(command, matches) else { return Remembered::default() };
        match Start::read(&data_dir) {
            Ok(Some(last)) if (last.command == AGENT) == is_agent => Remembered::of(last, command, matches, file),
            // The start itself reports a directory that cannot be used.
            Err(error) if error.is::<serde_json::Error>() => {
                steersman_cli::out::eprintln(format!(
                    "note: {error:#}: settings from the last start were not restored"
                ));
                Remembered::default()
            }
            Ok(_) | Err(_) => Remembered::default(),
        }
    }

    fn of(mut last: Start, command: &Command, matches: &ArgMatches, file: Option<&File>) -> Self {
        let is_unset = |key: &str, arg: &Arg| {
            origin(command.get_name(), key, matches.value_source(arg.get_id().as_str()), file) == "default"
        };
        let unset: Vec<&str> = settings(command).filter(|(key, arg)| is_unset(key, arg)).map(|(key, _)| key).collect();
        // A single address in `--listen` is also the default of the advertised one.
        let listened = last.flags.get("listen").and_then(|values| values.first()?.parse::<SocketAddr>().ok());
        let listen =
            if unset.contains(&"listen") { None } else { matches.try_get_one::<SocketAddr>("listen").ok().flatten() };
        let has_moved =
            listen.is_some_and(|new| !new.ip().is_unspecified() && Some(new.ip()) != listened.map(|it| it.ip()));
        let mut remembered = Remembered::default();
        for key in unset {
            if let Some(values) = last.flags.remove(key) {
                let is_kept = KEPT.contains(&key) && !(has_moved && key == "advertise-address");
                let flags = if is_kept { &mut remembered.kept } else { &mut remembered.dropped };
                flags.insert(key.to_owned(), values);
            } else if last.withheld.contains(key) {
                remembered.dropped.insert(key.to_owned(), Vec::new());
            }
        }
        remembered
    }

    /// Returns the lines that show the remembered settings to the user.
    pub(super) fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        if !self.kept.is_empty() {
            let flags = quoted(&self.kept).join(" ");
            notes.push(format!("note: remembered from the last start: {flags} (use --forget to start without them)"));
        }
        if !self.dropped.is_empty() {
            let flags = quoted(&self.dropped).join(" ");
            notes.push(format!("note: the last start also used {flags}, which this start does not reuse"));
        }
        notes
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
        Start::new(&command, &matches)
    }

    /// Returns the kept and the dropped flags.
    fn remembered(last: &str, next: &str) -> [String; 2] {
        let (command, matches) = parse(next);
        let Remembered { kept, dropped } = Remembered::of(record(last), &command, &matches, None);
        [kept, dropped].map(|flags| words(&flags).join(" "))
    }

    #[test]
    fn only_addresses_and_names_are_kept() {
        let last = "up --listen 0.0.0.0:1 --advertise-address 192.0.2.1 --nodes 2 --leave-pods";
        let others = "--leave-pods --nodes=2";
        assert_eq!(remembered(last, "up"), ["--advertise-address=192.0.2.1 --listen=0.0.0.0:1", others]);
        assert_eq!(
            remembered(last, "up --listen 0.0.0.0:2 --nodes 1"),
            ["--advertise-address=192.0.2.1", "--leave-pods"]
        );
        assert_eq!(remembered(last, "server --listen 127.0.0.1:1"), ["", "--advertise-address=192.0.2.1"]);
        assert_eq!(remembered("agent --server https://h:1 --token a.b.c", "agent"), ["--server=https://h:1", ""]);
    }

    #[test]
    fn only_a_new_cluster_applies_the_compose_file_of_the_folder() {
        let dir = tempfile::tempdir().expect("a folder");
        let line = format!("up --data-dir {}", dir.path().display());
        let first = record(&line);
        assert!(first.applies_folder);

        std::fs::write(dir.path().join("kubeconfig"), "").expect("written");
        let updated = record(&line);
        assert!(!updated.applies_folder, "an earlier release has left no record");
        updated.save(dir.path());
        assert!(!record(&line).applies_folder);

        first.save(dir.path());
        assert!(record(&line).applies_folder);
    }

    #[test]
    fn a_restart_offers_the_devices_of_a_compose_file() {
        let mut start = record("up --devices a.io/b=/dev/b");
        start.compose_devices = vec!["a.io/b=/dev/b".to_owned(), "a.io/c=/dev/c".to_owned()];
        assert_eq!(start.flags().expect("whole"), ["--devices=a.io/b=/dev/b", "--devices=a.io/c=/dev/c"]);
    }

    #[test]
    fn secrets_and_single_actions_are_not_recorded() {
        let start = record("up -f a.yaml --wait --detach --forget --data-dir d --runtimes process,task --config c");
        assert_eq!(start.flags().expect("whole"), ["--config=c", "--runtimes=process", "--runtimes=task"]);
        assert_eq!(record("up --store postgres://me@db:5432/a").flags().expect("whole").len(), 1);
        for store in ["postgres://me:secret@db/a", "postgres://db/a?password=secret"] {
            let start = record(&format!("up --store {store}"));
            assert!(!serde_json::to_string(&start).expect("JSON").contains("secret"));
            assert!(start.flags().expect_err("withheld").to_string().contains("set STEERSMAN_STORE"));
            assert_eq!(remembered(&format!("up --store {store}"), "up"), ["", "--store"]);
        }
    }
}
