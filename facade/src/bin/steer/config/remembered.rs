//! Decides which settings of the last start apply to a new one.
//!
//! Every setting is kept until the user changes it or passes `--forget`, so a new setting needs no entry here. If a
//! setting cannot be kept, because its value was not recorded, the start is refused.

use super::start::{self, FileRecord, Flags, Start, is_secret, words};
use super::stored_formats::unrecorded_start;
use super::{File, origin, settings};
use anyhow::{Context as _, bail};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use steersman_cli::local::{self, shell_quote};
use steersman_cli::settings::file::AGENT;
use steersman_cli::settings::{CONFIG_FLAG, setting, variable};

/// The settings that give up a protection, and so have to be requested on every start. A row with a value applies only
/// to that value.
const NOT_KEPT: [(&str, Option<&str>); 8] = [
    ("allowed-unsafe-sysctls", None),
    ("backup-schedule-cron", Some("off")),
    ("default-runtime", Some("process")),
    ("insecure-registry", None),
    ("leave-pods", None),
    ("service-account-key-file", None),
    ("store", Some("memory")),
    ("with-registry-auth", None),
];

fn is_kept(key: &str, values: &[String]) -> bool {
    !NOT_KEPT.iter().any(|(name, value)| *name == key && value.is_none_or(|value| values == [value]))
}

/// Returns the value that the next start of the server in `data_dir` would have for a setting. Commands that work on
/// a stopped cluster use it to open the same store and keys.
///
/// # Errors
/// When the settings cannot be read, or the last start's value was not recorded.
pub(crate) fn server_setting(data_dir: &Path, key: &str) -> anyhow::Result<Option<String>> {
    let has_variable = std::env::var_os(variable(key)).is_some_and(|value| !value.is_empty());
    // A damaged record must not prevent a restore.
    let (false, Ok(Some(last))) = (has_variable, Start::read(data_dir)) else { return setting(key) };
    if let Some(values) = last.values(key).filter(|values| is_kept(key, values)) {
        return Ok(values.first().cloned());
    }
    if last.is_withheld(key) {
        bail!("the cluster was last started with --{key}, whose value was not saved: pass it to this command too");
    }
    last.file_values(key)?.map_or_else(|| setting(key), |values| Ok(values.into_iter().next()))
}

/// Like [`server_setting`], for a command whose `--data-dir` is optional. The settings file and the variables do not
/// apply to some other directory in which no server has started.
///
/// # Errors
/// As [`server_setting`].
pub(crate) fn cluster_setting(data_dir: Option<&Path>, key: &str) -> anyhow::Result<Option<String>> {
    let configured = local::data_dir(None).ok();
    let Some(data_dir) = data_dir.or(configured.as_deref()) else { return setting(key) };
    let applies = configured == Some(std::path::absolute(data_dir)?) || matches!(Start::read(data_dir), Ok(Some(_)));
    if applies { server_setting(data_dir, key) } else { Ok(None) }
}

/// A parsed start, with the settings file that it reads.
#[derive(Clone, Copy)]
pub(super) struct NewStart<'a> {
    pub(super) command: &'a Command,
    pub(super) matches: &'a ArgMatches,
    pub(super) file: Option<&'a File>,
}

/// A settings file that the last start read, and that a new start would not find by itself.
pub(super) struct RememberedFile {
    pub(super) file: File,
    /// The data directory that remembers it, unless the command line already selects that directory.
    pub(super) data_dir: Option<PathBuf>,
}

impl NewStart<'_> {
    fn data_dir(&self) -> Option<PathBuf> {
        start::data_dir(self.command, self.matches, self.file)
    }

    fn forgotten(&self) -> impl Iterator<Item = &String> {
        self.matches.get_many::<String>("forget").into_iter().flatten()
    }

    fn forgets_all(&self) -> bool {
        self.matches.contains_id("forget") && self.forgotten().next().is_none()
    }

    fn forgets(&self, key: &str) -> bool {
        self.forgets_all() || self.forgotten().any(|name| name == key)
    }

    /// Returns the record of the last start of the same kind.
    fn last(&self) -> anyhow::Result<Option<Start>> {
        let Some(data_dir) = self.data_dir() else { return Ok(None) };
        match Start::read(&data_dir) {
            Ok(last) => {
                let last = last.or_else(|| unrecorded_start(&data_dir));
                Ok(last.filter(|last| (last.command == AGENT) == (self.command.get_name() == AGENT)))
            }
            Err(error) if Start::exists(&data_dir) && !self.forgets_all() => bail!(
                "{error:#}. Nothing was started, because the settings of the last start would be lost: pass all of \
                 them again, and add --forget"
            ),
            // The start itself reports a directory that cannot be used.
            Err(_) => Ok(None),
        }
    }

    /// Returns the settings file of the last start, for a start that does not select one.
    ///
    /// # Errors
    /// When that file cannot be read.
    pub(super) fn remembered_file(&self) -> anyhow::Result<Option<RememberedFile>> {
        let Some(last) = self.last()? else { return Ok(None) };
        // The default path depends on the home directory, which differs under `sudo`.
        let overlooked = last.file.as_ref().map(|file| file.path.clone());
        let overlooked = if self.file.is_none() { overlooked.filter(|path| path.exists()) } else { None };
        let Some(path) = last.path(CONFIG_FLAG).or(overlooked) else { return Ok(None) };
        if self.forgets(CONFIG_FLAG) {
            return Ok(None);
        }
        let file = File::read(&path).context(
            "cannot read the settings file of the last start (select another one with --config, or start without it \
             with --forget=config)",
        )?;
        let is_selected = self.matches.value_source("data_dir") == Some(ValueSource::CommandLine);
        Ok(Some(RememberedFile { file, data_dir: if is_selected { None } else { self.data_dir() } }))
    }

    /// Returns what this start takes over from the last one.
    ///
    /// # Errors
    /// When `--forget` lists an unknown setting, or the record is damaged.
    pub(super) fn remembered(&self) -> anyhow::Result<Remembered> {
        let is_known = |name: &str| name == CONFIG_FLAG || settings(self.command).any(|(key, _)| key == name);
        if let Some(name) = self.forgotten().find(|name| !is_known(name)) {
            bail!("--forget: unknown setting {name}: `steer config show` lists all settings");
        }
        Ok(self.last()?.map(|last| self.after(&last)).unwrap_or_default())
    }

    /// Returns whether this start only applies a project to the cluster that is already running.
    pub(super) fn only_applies(&self) -> bool {
        self.command.get_name() == "up"
            && self.matches.get_flag("detach")
            && !self.matches.get_flag("no_compose")
            && self.data_dir().is_some_and(|dir| local::is_running(&dir))
    }

    fn source(&self, arg: &Arg) -> Option<ValueSource> {
        self.matches.value_source(arg.get_id().as_str())
    }

    fn after(&self, last: &Start) -> Remembered {
        let file = self.file.map(|file| FileRecord::of(self.command, file));
        let is_same_file = file.as_ref().map(|file| &file.path) == last.file.as_ref().map(|file| &file.path);
        let has_moved = std::env::current_dir().is_ok_and(|directory| directory != last.directory);
        let mut remembered = Remembered::default();
        if !self.forgets_all() {
            remembered.unused = last.unused.clone().into_iter().chain(last.flags.clone()).collect();
            remembered.unused.retain(|key, _| key != CONFIG_FLAG && settings(self.command).all(|(own, _)| own != key));
        }
        let mut unread = Vec::new();
        for (key, arg) in settings(self.command) {
            let was_written = last.file.as_ref().and_then(|file| file.settings.get(key));
            let is_written = file.as_ref().and_then(|file| file.settings.get(key));
            let is_given = matches!(self.source(arg), Some(ValueSource::CommandLine | ValueSource::EnvVariable));
            // If a flag overrode a line last time, it still does, unless the line has been edited since.
            if is_given || is_written.is_some() && is_written != was_written {
                continue;
            }
            if self.forgets(key) {
                let was_set = last.values(key).is_some() || last.is_withheld(key);
                remembered.has_forgotten |= was_set || was_written != is_written;
            } else if let Some(values) = last.values(key) {
                let is_kept = is_kept(key, values) && !(key == "advertise-address" && self.listens_elsewhere(last));
                let flags = if is_kept { &mut remembered.kept } else { &mut remembered.dropped };
                flags.insert(key.to_owned(), start::absolute(key, arg, values, &last.directory));
            } else if last.is_withheld(key) {
                remembered.refusals.push(format!(
                    "the last start used --{key}, whose value was not saved because it contains a password or is not \
                     UTF-8: set {} to that value, or add --forget={key} to start without it",
                    variable(key)
                ));
            } else if let Some(values) = was_written.filter(|values| is_kept(key, values)) {
                let resolved = start::absolute(key, arg, values, &last.directory);
                if is_written.is_none() {
                    unread.push(key);
                } else if has_moved && resolved != *values {
                    // A relative path in the file would lead elsewhere from this directory.
                    remembered.kept.insert(key.to_owned(), resolved);
                }
            }
        }
        if let Some(file) = &last.file
            && !unread.is_empty()
        {
            let path = shell_quote(&file.path.display().to_string());
            let keys = unread.join(", ");
            if is_same_file {
                remembered.removed = Some(format!("note: {path} no longer sets {keys}"));
            } else if !self.forgets(CONFIG_FLAG) {
                remembered.refusals.push(format!(
                    "the last start read {keys} from {path}, and this start does not read that file: set these \
                     settings again, set {}={path}, or add --forget=config to start without them",
                    variable(CONFIG_FLAG)
                ));
            }
        }
        remembered
    }

    /// Returns whether `--listen` has a new specific address, which is also the default for the advertised one.
    fn listens_elsewhere(&self, last: &Start) -> bool {
        let Ok(Some(new)) = self.matches.try_get_one::<SocketAddr>("listen") else { return false };
        let is_set =
            origin(self.command.get_name(), "listen", self.matches.value_source("listen"), self.file) != "default";
        let written = last.file.as_ref().and_then(|file| file.settings.get("listen")).map(Vec::as_slice);
        let old = last.values("listen").or(written).and_then(|values| values.first()?.parse::<SocketAddr>().ok());
        is_set && !new.ip().is_unspecified() && Some(new.ip()) != old.map(|old| old.ip())
    }
}

/// The settings of the last start that a new start does not set itself.
#[derive(Debug, Default)]
pub(super) struct Remembered {
    /// The settings that apply again.
    pub(super) kept: Flags,
    /// The settings that this command does not have, which stay in the record for a later start.
    pub(super) unused: Flags,
    /// The settings that have to be requested on every start.
    dropped: Flags,
    /// The note about lines that were removed from the settings file.
    removed: Option<String>,
    /// Why the start would lose settings that the user has not given up.
    pub(super) refusals: Vec<String>,
    /// True if `--forget` has removed a setting.
    pub(super) has_forgotten: bool,
}

impl Remembered {
    /// Returns the lines that show the remembered settings to the user.
    pub(super) fn notes(&self, command: &Command) -> Vec<String> {
        let mut notes = Vec::new();
        if !self.kept.is_empty() {
            let flags = shown(command, &self.kept);
            notes.push(format!("note: remembered from the last start: {flags} (use --forget to start without them)"));
        }
        if !self.dropped.is_empty() {
            let flags = shown(command, &self.dropped);
            notes.push(format!("note: the last start also used {flags}, which this start does not reuse"));
        }
        notes.extend(self.removed.clone());
        notes
    }
}

/// Returns flags as a user would type them, without the values that are secret.
fn shown(command: &Command, flags: &Flags) -> String {
    let mut flags = flags.clone();
    for (key, arg) in settings(command) {
        if let Some(values) = flags.get_mut(key).filter(|values| is_secret(key, arg, values)) {
            values.clear();
        }
    }
    Vec::from_iter(words(&flags).iter().map(|word| shell_quote(word))).join(" ")
}

#[cfg(test)]
mod tests;
