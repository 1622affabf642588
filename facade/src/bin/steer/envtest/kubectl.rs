//! `kubectl`: runs the real one if it is on `PATH`. Otherwise the commands of `steer` stand in,
//! which is enough for the readiness checks of test frameworks.

use anyhow::{Context as _, bail};
use serde_json::{Map, Value, json};
use std::ffi::OsString;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

/// Set for the kubectl on `PATH`. If that is this program again, such as a copy or behind a wrapper,
/// it does not search further.
const DELEGATED: &str = "STEER_KUBECTL_DELEGATED";

/// The commands of kubectl that `steer` has.
const COMMANDS: [&str; 10] =
    ["apply", "delete", "describe", "events", "get", "logs", "rollout", "scale", "top", "version"];

/// Runs kubectl, or the command of `steer` with the same name.
///
/// # Errors
/// When the command fails, or needs a kubectl that is not installed.
pub(super) fn run(args: &[OsString], steer: fn(Vec<OsString>) -> anyhow::Result<ExitCode>) -> anyhow::Result<ExitCode> {
    if let Some(kubectl) = installed_kubectl() {
        let error = Command::new(&kubectl).args(args).env(DELEGATED, "1").exec();
        return Err(error).with_context(|| format!("cannot run {}", kubectl.display()));
    }
    let CommandLine { mut words, global, cluster, user } = CommandLine::parse(args)?;
    if let Some(flag) = words.first().filter(|word| word.starts_with('-')) {
        bail!("the flag {flag} needs kubectl on PATH");
    }
    if !words.first().is_some_and(|command| COMMANDS.contains(&command.as_str())) {
        bail!("this command needs kubectl on PATH: without it, only these commands work: {}", COMMANDS.join(", "));
    }
    words.extend(global);
    let mut kubeconfig = None;
    if cluster.contains_key("server") {
        let file = kubeconfig.insert(tempfile::NamedTempFile::new().context("cannot create a kubeconfig")?);
        let content = json!({
            "current-context": "flags",
            "contexts": [{"name": "flags", "context": {"cluster": "flags", "user": "flags"}}],
            "clusters": [{"name": "flags", "cluster": cluster}],
            "users": [{"name": "flags", "user": user}],
        });
        serde_json::to_writer(&*file, &content).context("cannot write a kubeconfig")?;
        words.push(format!("--kubeconfig={}", file.path().display()));
    } else if !cluster.is_empty() || !user.is_empty() {
        bail!("passing credentials as flags requires --server, or kubectl on PATH");
    }
    steer(std::iter::once("steer".into()).chain(words.into_iter().map(OsString::from)).collect())
}

/// Returns the first kubectl on `PATH` that is not this program.
fn installed_kubectl() -> Option<PathBuf> {
    if std::env::var_os(DELEGATED).is_some() {
        return None;
    }
    let this = std::env::current_exe().ok()?;
    let is_program =
        |file: &Path| file.metadata().is_ok_and(|meta| meta.is_file() && meta.permissions().mode() & 0o111 != 0);
    let is_other = |file: &Path| file.canonicalize().is_ok_and(|target| target != this);
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|dir| dir.join("kubectl")).find(|file| is_program(file) && is_other(file))
}

/// A command line of kubectl, sorted by what `steer` does with its parts.
#[derive(Debug, Default)]
struct CommandLine {
    /// The command and its own arguments.
    words: Vec<String>,
    /// Flags that kubectl also accepts before the command.
    global: Vec<String>,
    /// Flags that are fields of a kubeconfig.
    cluster: Map<String, Value>,
    user: Map<String, Value>,
}

impl CommandLine {
    fn parse(args: &[OsString]) -> anyhow::Result<Self> {
        let mut line = CommandLine::default();
        let mut args = args.iter().map(|arg| arg.to_str().with_context(|| format!("argument {arg:?} is not UTF-8")));
        while let Some(word) = args.next().transpose()? {
            let (flag, attached) = word.split_once('=').map_or((word, None), |(flag, value)| (flag, Some(value)));
            let mut value = || match attached {
                Some(value) => Ok(value),
                None => args.next().with_context(|| format!("{flag} needs a value"))?,
            };
            let name = flag.trim_start_matches('-').to_owned();
            match flag {
                "--server" | "-s" => drop(line.cluster.insert("server".into(), value()?.into())),
                "--certificate-authority" => drop(line.cluster.insert(name, absolute(value()?)?)),
                "--client-certificate" | "--client-key" => drop(line.user.insert(name, absolute(value()?)?)),
                "--token" => drop(line.user.insert(name, value()?.into())),
                "--kubeconfig" | "--context" | "--namespace" | "-n" => line.global.push(format!("{flag}={}", value()?)),
                // `steer` has its own timeouts.
                "--request-timeout" => value().map(drop)?,
                _ => line.words.push(word.to_owned()),
            }
        }
        Ok(line)
    }
}

/// Returns a path that does not depend on the directory of the kubeconfig.
fn absolute(path: &str) -> anyhow::Result<Value> {
    Ok(std::path::absolute(path).with_context(|| format!("invalid path {path:?}"))?.to_string_lossy().into())
}
