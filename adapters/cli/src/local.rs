//! The cluster of this machine, for commands that look for one and do not start one.

use crate::settings;
use anyhow::bail;
use std::ffi::OsString;
use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
pub use steersman_projects::shell_quote;

/// Data directory of the service that the packages install.
const SERVICE_DATA_DIR: &str = "/var/lib/steersman";
/// The same for the service of an agent.
const AGENT_SERVICE_DATA_DIR: &str = "/var/lib/steersman-agent";

/// Returns the default state directory: `$XDG_STATE_HOME/steersman`, else
/// `~/.local/state/steersman`.
///
/// # Errors
/// When neither `XDG_STATE_HOME` nor `HOME` is set, and the user database has no home directory.
pub fn default_state_dir() -> anyhow::Result<PathBuf> {
    state_dir(std::env::var_os("XDG_STATE_HOME"), std::env::home_dir().map(OsString::from))
}

fn state_dir(state: Option<OsString>, home: Option<OsString>) -> anyhow::Result<PathBuf> {
    let set = |value: Option<OsString>| value.filter(|value| !value.is_empty()).map(PathBuf::from);
    match (set(state), set(home)) {
        // The XDG base directory specification requires that relative paths are ignored.
        (Some(state), _) if state.is_absolute() => Ok(state.join("steersman")),
        (_, Some(home)) => Ok(home.join(".local/state/steersman")),
        _ => bail!("neither XDG_STATE_HOME nor HOME is set: set --data-dir"),
    }
}

/// Returns the data directory of the cluster on this machine: the given one, that of the settings,
/// the user's own, or that of the service.
///
/// # Errors
/// When the settings file cannot be read, or there is no default directory.
pub fn data_dir(explicit: Option<PathBuf>) -> anyhow::Result<PathBuf> {
    let variable = || std::env::var_os("STEERSMAN_DATA_DIR").filter(|dir| !dir.is_empty()).map(PathBuf::from);
    let explicit = match explicit.or_else(variable) {
        Some(dir) => Some(dir),
        None => settings::setting("data-dir")?.map(PathBuf::from),
    };
    match explicit {
        Some(dir) => Ok(std::path::absolute(dir)?),
        None => choose(default_state_dir(), Path::new(SERVICE_DATA_DIR)),
    }
}

fn choose(user_dir: anyhow::Result<PathBuf>, service: &Path) -> anyhow::Result<PathBuf> {
    // Every server writes this file. It cannot be seen in the directory of another user.
    let is_used = |dir: &Path| dir.join("lock").exists();
    match user_dir {
        Ok(user_dir) if is_used(&user_dir) || !is_used(service) => Ok(user_dir),
        Err(error) if !is_used(service) => Err(error),
        _ => Ok(service.to_owned()),
    }
}

/// Returns the default data directory of an agent. It is not that of a server, since both may run on one machine.
///
/// # Errors
/// When there is no default directory.
pub fn default_agent_dir() -> anyhow::Result<PathBuf> {
    Ok(default_state_dir()?.join("agent"))
}

/// Returns the data directory of the server or the agent on this machine, for commands that work on either.
///
/// # Errors
/// As [`data_dir`].
pub fn node_dir(explicit: Option<PathBuf>) -> anyhow::Result<PathBuf> {
    if explicit.is_some() || std::env::var_os("STEERSMAN_DATA_DIR").is_some_and(|dir| !dir.is_empty()) {
        return data_dir(explicit);
    }
    let configured = settings::command_values("data-dir", true)?.into_iter().flat_map(std::path::absolute);
    let agents: Vec<PathBuf> = configured.chain(default_agent_dir()).chain([AGENT_SERVICE_DATA_DIR.into()]).collect();
    Ok(server_or_agent(data_dir(None)?, &agents))
}

/// Prefers what runs to what has run, and the server to an agent.
fn server_or_agent(server: PathBuf, agents: &[PathBuf]) -> PathBuf {
    let running = std::iter::once(&server).chain(agents).find(|dir| is_running(dir));
    // Only servers write one.
    let stopped = if server.join("kubeconfig").exists() { None } else { agents.iter().find(|dir| has_agent(dir)) };
    running.or(stopped).cloned().unwrap_or(server)
}

/// Returns whether a server or an agent runs in a data directory.
pub fn is_running(data_dir: &Path) -> bool {
    File::open(data_dir.join("lock")).is_ok_and(|lock| matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock)))
}

/// Returns whether a data directory is that of the service which the packages install.
pub(crate) fn is_of_service(data_dir: &Path) -> bool {
    data_dir == Path::new(SERVICE_DATA_DIR)
}

/// Returns whether an agent has joined a cluster with this data directory.
pub fn has_agent(data_dir: &Path) -> bool {
    data_dir.join("membership.json").exists()
}

/// Returns a command together with what it needs to find the cluster of a kubeconfig.
pub fn on_cluster(kubeconfig: &Path, command: &str) -> String {
    let is_default = match std::env::var_os("KUBECONFIG").filter(|list| !list.is_empty()) {
        Some(list) => std::env::split_paths(&list).find(|path| path.exists()).is_some_and(|path| path == kubeconfig),
        None => data_dir(None).is_ok_and(|dir| dir.join("kubeconfig") == kubeconfig),
    };
    if is_default {
        return command.to_owned();
    }
    format!("export KUBECONFIG={}; {command}", shell_quote(&kubeconfig.display().to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_users_own_cluster_comes_before_that_of_the_service() {
        let dir = tempfile::tempdir().expect("a folder");
        let user_dir = dir.path().join("own");
        let service = dir.path().join("service");
        let chosen = || choose(Ok(user_dir.clone()), &service).expect("a directory");
        assert_eq!(chosen(), user_dir, "neither exists");
        assert!(choose(Err(anyhow::anyhow!("no HOME")), &service).is_err());
        let start = |dir: &Path| {
            std::fs::create_dir(dir).expect("made");
            std::fs::write(dir.join("lock"), "").expect("written");
        };
        start(&service);
        assert_eq!(chosen(), service);
        assert_eq!(choose(Err(anyhow::anyhow!("no HOME")), &service).expect("a directory"), service);
        start(&user_dir);
        assert_eq!(chosen(), user_dir);
    }

    #[test]
    fn an_agent_is_chosen_if_it_runs_alone_or_there_is_no_server() {
        let server = tempfile::tempdir().expect("a folder");
        let agent = server.path().join("agent");
        let is_agent = || server_or_agent(server.path().to_owned(), std::slice::from_ref(&agent)) == agent;
        let run = |dir: &Path| {
            let lock = File::create(dir.join("lock")).expect("made");
            lock.lock().expect("free");
            lock
        };
        assert!(!is_agent(), "neither exists");
        std::fs::create_dir(&agent).expect("made");
        std::fs::write(agent.join("membership.json"), "").expect("written");
        assert!(is_agent(), "there is no server");
        std::fs::write(server.path().join("kubeconfig"), "").expect("written");
        assert!(!is_agent(), "both have stopped");
        let _agent = run(&agent);
        assert!(is_agent(), "it runs alone");
        let _server = run(server.path());
        assert!(!is_agent(), "both run");
    }

    #[test]
    fn words_are_quoted_where_a_shell_would_split_them() {
        assert_eq!(shell_quote("/a/b-1.2"), "/a/b-1.2");
        assert_eq!(shell_quote("/a b/it's"), r"'/a b/it'\''s'");
    }

    #[test]
    fn state_dir_has_a_default() {
        let dir = |state: &str, home: &str| state_dir(Some(state.into()), Some(home.into())).ok();
        assert_eq!(dir("/s", "/h"), Some("/s/steersman".into()));
        assert_eq!(dir("", "/h"), Some("/h/.local/state/steersman".into()));
        assert_eq!(dir("relative", "/h"), Some("/h/.local/state/steersman".into()));
        assert_eq!(dir("", ""), None);
    }
}
