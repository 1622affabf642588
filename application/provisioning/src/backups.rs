//! The backup repository, and the recovery file from which a lost server is rebuilt.

use crate::machine::Machine;
use crate::plan::{Action, Plan, Script};
use crate::ports::Input;
use crate::settings::{Role, Settings};
use std::fmt;
use steersman_projects::{Error, Result, shell_quote};
use toml_edit::{DocumentMut, Item, value};

pub(crate) const REPOSITORY: &str = "backup-repository";
const KEY_FILE: &str = "backup-key-file";
const ENV_FILE: &str = "backup-env-file";

/// A repository that the user wants.
pub(crate) struct Repository {
    pub(crate) address: String,
    /// The variables that restic needs to access it, as `NAME=VALUE` lines.
    pub(crate) credentials: Option<String>,
}

/// Everything that is needed to restore a cluster on a new machine.
pub(crate) struct Recovery {
    pub(crate) key: String,
    credentials: Option<String>,
    pub(crate) settings: Settings,
}

impl Recovery {
    /// Reads the files that a server's settings refer to.
    pub(crate) async fn fetch(machine: &Machine, settings: &Settings) -> Result<Self> {
        let read = async |key| match settings.get(key) {
            Some(path) => machine.run(&format!("cat {}", shell_quote(path)), &Input::None).await.map(Some),
            None => Ok(None),
        };
        let key = read(KEY_FILE).await?.ok_or_else(|| Error::Invalid(format!("the server has no {KEY_FILE}")))?;
        Ok(Recovery { key, credentials: read(ENV_FILE).await?, settings: settings.clone() })
    }

    /// Returns `None` unless the text is a complete recovery file.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let document: DocumentMut = text.parse().ok()?;
        let field = |name| document.get(name).and_then(Item::as_str).map(str::to_owned);
        let settings = Settings::parse(&field("settings")?, Role::Server).ok()?;
        settings.get(REPOSITORY).and(settings.get(KEY_FILE))?;
        Some(Recovery { key: field("key")?, credentials: field("credentials"), settings })
    }

    /// Adds a step that puts the key and the credentials where the settings expect them.
    pub(crate) fn upload<'a>(&self, plan: &mut Plan<'a>, machine: &'a Machine) {
        let files = [(KEY_FILE, Some(&self.key)), (ENV_FILE, self.credentials.as_ref())].into_iter();
        let scripts = files.filter_map(|(key, content)| {
            // The key may be the only one for another repository.
            let keep = format!("[ ! -e \"${{new%.new}}\" ] || cmp -s \"$new\" \"${{new%.new}}\" || {KEEP_OLD}");
            Some(Script::write_private(self.settings.get(key)?, content?, &keep))
        });
        plan.add(machine, "upload the repository's key and credentials", Action::Scripts(scripts.collect()));
    }
}

const KEEP_OLD: &str = r#"cp -p "${new%.new}" "${new%.new}.$(date +%s)""#;

impl fmt::Display for Recovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut document = DocumentMut::new();
        document["key"] = value(&self.key);
        if let Some(credentials) = &self.credentials {
            document["credentials"] = value(credentials);
        }
        document["settings"] = value(self.settings.to_string());
        write!(
            f,
            "# For `steer environment rebuild`. Anyone who has this file can read all of the backups.\n{document}"
        )
    }
}

pub(crate) fn install_restic<'a>(plan: &mut Plan<'a>, machine: &'a Machine) -> Result<()> {
    let facts = &machine.facts;
    let script = if facts.has_program("restic") {
        return Ok(());
    } else if facts.has_program("apt-get") {
        // A new cloud machine is often still installing its updates.
        "export DEBIAN_FRONTEND=noninteractive; apt-get -qq update >&2 || true\n\
         apt-get -qq -o DPkg::Lock::Timeout=300 install --no-install-recommends restic >&2"
    } else if facts.has_program("dnf") {
        "dnf --quiet --assumeyes install restic >&2"
    } else {
        let destination = &machine.destination;
        return Err(Error::Refused(format!("{destination} has neither apt-get nor dnf: install restic there first")));
    };
    plan.script(machine, "install restic", Script::new(script));
    Ok(())
}

/// Adds the steps that create or open a repository, and puts it into the settings.
pub(crate) fn set_up<'a>(
    plan: &mut Plan<'a>,
    machine: &'a Machine,
    settings: &mut Settings,
    repository: &Repository,
) -> Result<()> {
    install_restic(plan, machine)?;
    settings.set(REPOSITORY, &repository.address);
    settings.set_default(KEY_FILE, "/etc/steersman/backup.key");
    if repository.credentials.is_some() {
        settings.set_default(ENV_FILE, "/etc/steersman/backup.env");
    }
    let key_file = shell_quote(settings.get(KEY_FILE).unwrap_or_default());
    let open = |env_flag: &str| {
        let flags =
            format!("--backup-repository={} --backup-key-file={key_file}{env_flag}", shell_quote(&repository.address));
        format!(
            "mkdir -p \"$(dirname {key_file})\"\n\
             {{ [ -e {key_file} ] && steer backup repository list {flags} >/dev/null 2>&1; }} ||\n\
             steer backup repository init {flags} >/dev/null || {{\n\
             echo 'If it has the backups of a lost server, run `steer environment rebuild` instead' >&2; exit 1; }}"
        )
    };
    // New credentials replace the old ones only after they have opened the repository.
    let script = match (settings.get(ENV_FILE), &repository.credentials) {
        (Some(path), Some(credentials)) => {
            Script::write_private(path, credentials, &open(" --backup-env-file=\"$new\""))
        }
        (Some(path), None) => Script::new(open(&format!(" --backup-env-file={}", shell_quote(path)))),
        (None, _) => Script::new(open("")),
    };
    plan.script(machine, format!("create the backup repository {}, unless it exists", repository.address), script);
    Ok(())
}

/// Adds a step that saves the recovery file, if the server has a repository.
pub(crate) fn save_recovery_file<'a>(plan: &mut Plan<'a>, machine: &'a Machine, settings: &Settings) {
    if settings.get(REPOSITORY).is_some() {
        plan.add(machine, "save the backup key in a recovery file here", Action::SaveRecoveryFile(settings.clone()));
    }
}

pub(crate) fn test<'a>(plan: &mut Plan<'a>, machine: &'a Machine) {
    let script = Script::new("steer backup repository save --name first; steer backup repository check");
    plan.script(machine, "take a backup, and read it back", script);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recovery_file_keeps_every_byte() {
        let text = "# Ours.\nbackup-repository = 's3:x'\nbackup-key-file = \"/k\"\n";
        let settings = Settings::parse(text, Role::Server).unwrap();
        let written = Recovery { key: "secret\n".into(), credentials: Some("A=\"\"\"'''\\\r\n".into()), settings };
        let read = Recovery::parse(&written.to_string()).unwrap();
        assert_eq!((read.key, read.credentials), (written.key, written.credentials));
        assert_eq!(read.settings.to_string(), text);
        assert!(Recovery::parse("key = 'secret'\nsettings = ''").is_none());
    }
}
