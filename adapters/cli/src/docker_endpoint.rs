//! Finds out whether the user has pointed Docker at another machine.
//!
//! The `docker` commands cannot follow such a setting. If they ignored it, a command that is meant for a remote engine,
//! such as `docker compose down -v`, would act on the local project of the same name.

use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The context that stands for the engine on this machine.
const DEFAULT_CONTEXT: &str = "default";

/// A Docker setting that selects an engine on another machine.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{setting} points Docker at {engine}, but this command would act on Steersman's cluster instead. Nothing was \
     changed: to use Steersman, {remedy}. To reach that engine, use Docker itself"
)]
pub(crate) struct RemoteDocker {
    setting: String,
    engine: String,
    remedy: &'static str,
}

/// The parts of Docker's configuration that select an engine.
#[derive(Default)]
struct Selection {
    host: Option<String>,
    context: Option<String>,
    config_dir: Option<PathBuf>,
}

/// Docker's `config.json`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Config {
    current_context: Option<String>,
}

/// A context's `meta.json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Context {
    name: String,
    endpoints: BTreeMap<String, Endpoint>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Endpoint {
    host: Option<String>,
}

/// Checks that Docker's settings select this machine.
///
/// # Errors
/// When they select another machine, or a context that does not exist.
pub(crate) fn check_is_local() -> Result<(), RemoteDocker> {
    let variable = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty());
    let text = |name: &str| variable(name).map(|value| value.to_string_lossy().into_owned());
    let config_dir =
        variable("DOCKER_CONFIG").map(PathBuf::from).or_else(|| Some(std::env::home_dir()?.join(".docker")));
    Selection { host: text("DOCKER_HOST"), context: text("DOCKER_CONTEXT"), config_dir }.check()
}

/// Returns whether an address is a socket on this machine. A TCP port is not, even on loopback, where it may be a tunnel.
fn is_local(host: &str) -> bool {
    host.trim().starts_with("unix://")
}

fn read_json<T: DeserializeOwned>(path: &Path) -> Option<T> {
    serde_json::from_slice(&std::fs::read(path).ok()?).ok()
}

impl Selection {
    fn check(&self) -> Result<(), RemoteDocker> {
        // Docker's versions disagree on which of the two variables wins, so both have to be local.
        if let Some(host) = self.host.as_ref().filter(|host| !is_local(host)) {
            let setting = "DOCKER_HOST".to_owned();
            return Err(RemoteDocker { setting, engine: host.clone(), remedy: "unset DOCKER_HOST" });
        }
        if let Some(name) = &self.context {
            return self.check_context(name, format!("DOCKER_CONTEXT={name}"), "set DOCKER_CONTEXT=default");
        }
        let (None, Some(dir)) = (&self.host, &self.config_dir) else { return Ok(()) };
        let path = dir.join("config.json");
        let Some(name) = read_json::<Config>(&path).and_then(|config| config.current_context) else { return Ok(()) };
        let setting = format!("`docker context use {name}` (currentContext in {})", path.display());
        self.check_context(&name, setting, "set DOCKER_CONTEXT=default, or remove currentContext from that file")
    }

    fn check_context(&self, name: &str, setting: String, remedy: &'static str) -> Result<(), RemoteDocker> {
        if name.is_empty() || name == DEFAULT_CONTEXT {
            return Ok(());
        }
        match self.host_of(name) {
            Some(host) if is_local(&host) => Ok(()),
            host => {
                Err(RemoteDocker { setting, engine: host.unwrap_or_else(|| "an unknown engine".to_owned()), remedy })
            }
        }
    }

    /// Returns the address of a context's engine.
    fn host_of(&self, name: &str) -> Option<String> {
        let folders = std::fs::read_dir(self.config_dir.as_ref()?.join("contexts/meta")).ok()?.flatten();
        let mut contexts = folders.filter_map(|folder| read_json::<Context>(&folder.path().join("meta.json")));
        contexts.find(|context| context.name == name)?.endpoints.remove("docker")?.host
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_settings_that_select_another_machine_are_refused() {
        let dir = tempfile::tempdir().expect("a folder");
        for (name, host) in [("staging", "ssh://deploy@staging"), ("rootless", "unix:///run/user/1/docker.sock")] {
            let folder = dir.path().join("contexts/meta").join(host.len().to_string());
            std::fs::create_dir_all(&folder).expect("made");
            let context = json!({"Name": name, "Metadata": {}, "Endpoints": {"docker": {"Host": host}}});
            std::fs::write(folder.join("meta.json"), context.to_string()).expect("written");
        }
        for (host, context, current, refusal) in [
            (None, None, "", None),
            (Some("unix:///run/podman.sock"), None, "staging", None),
            (None, Some("default"), "staging", None),
            (None, Some("rootless"), "", None),
            (None, None, "rootless", None),
            (Some("ssh://deploy@staging"), None, "", Some("DOCKER_HOST points Docker at ssh://deploy@staging")),
            (Some("tcp://localhost:2375"), Some("default"), "", Some("DOCKER_HOST points")),
            (Some("staging:2375"), None, "", Some("DOCKER_HOST points")),
            (Some("unix:///a"), Some("staging"), "", Some("DOCKER_CONTEXT=staging points Docker at ssh://")),
            (None, Some("missing"), "", Some("an unknown engine")),
            (None, None, "staging", Some("`docker context use staging`")),
        ] {
            let config = json!({"auths": {}, "currentContext": current});
            std::fs::write(dir.path().join("config.json"), config.to_string()).expect("written");
            let config_dir = Some(dir.path().to_owned());
            let selection =
                Selection { host: host.map(str::to_owned), context: context.map(str::to_owned), config_dir };
            match (selection.check(), refusal) {
                (Ok(()), None) => {}
                (Err(error), Some(text)) => assert!(error.to_string().contains(text), "{error}"),
                (result, _) => panic!("{host:?}, {context:?}, {current:?}: {result:?}"),
            }
        }
        assert_eq!(Selection::default().check(), Ok(()));
    }
}
