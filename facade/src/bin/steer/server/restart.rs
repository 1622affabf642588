//! `steer restart`: stops the server or agent of a data directory, and starts it in the background as before.

use crate::config::Start;
use crate::server::up::background;
use anyhow::{Context as _, bail};
use clap::Args;
use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;
use steersman::{DataDirError, Leftovers, LeftoversError};
use steersman_cli::settings::variable;
use steersman_cli::{local, out};

/// This setting is passed in its variable, because its URLs are secret and every user can read a command line.
const WEBHOOK_SETTING: &str = "findings-webhook";

/// The arguments of `restart`.
#[derive(Debug, Args)]
pub(crate) struct Restart {
    /// Data directory of the server or agent. Default: the same as for `steer down`
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// How long to wait for processes to stop, such as `30s`; `0s` kills them immediately
    #[arg(long, value_name = "SPAN", default_value = "30s", value_parser = steersman_domain::spans::read)]
    grace: Duration,
    /// Restart without these comma-separated settings, such as `audit-log-path`
    #[arg(long, value_name = "SETTINGS", value_delimiter = ',')]
    forget: Vec<String>,
}

/// Runs `restart`, and replaces this process by the start. `check` tests a command line with the settings.
///
/// # Errors
/// When the start cannot be repeated. What runs is then not stopped.
pub(crate) async fn run(restart: Restart, check: fn(&[OsString]) -> anyhow::Result<()>) -> anyhow::Result<()> {
    let data_dir = local::node_dir(restart.data_dir)?;
    let Some(mut start) = Start::read(&data_dir)? else {
        bail!(
            "no previous start is recorded in {}: use `steer down` and then `steer up` or `steer agent`, or `systemctl \
             restart` for a service",
            data_dir.display()
        );
    };
    let mut line: Vec<OsString> = vec!["steer".into(), start.command.as_str().into()];
    for key in &restart.forget {
        start.forget(key);
        line.push(format!("--forget={key}").into());
    }
    let webhooks = start.values(WEBHOOK_SETTING).map(|urls| (variable(WEBHOOK_SETTING), urls.join(",")));
    start.forget(WEBHOOK_SETTING);
    line.extend(start.flags()?.into_iter().map(OsString::from));
    if start.command == "up" {
        // A restart applies nothing.
        line.push("--no-compose".into());
    }
    line.extend(["--detach".into(), "--data-dir".into(), data_dir.clone().into()]);
    let program = std::env::current_exe().context("cannot find the path of this program")?;
    if let Err(error) = std::env::set_current_dir(&start.directory) {
        let directory = start.directory.display();
        out::eprintln(format!(
            "note: cannot enter {directory} ({error}): relative paths are resolved from the current directory"
        ));
    }
    check(&line).context("nothing was restarted")?;
    background::stop(&data_dir, restart.grace).await?;
    if let Err(LeftoversError::DataDir(DataDirError::InUse { pid, .. })) = Leftovers::find(&data_dir, None).await {
        bail!(
            "data directory {} is in use by a process{} that was not started with --detach: stop it with Ctrl-C and \
                repeat this command, or use `systemctl restart`",
            data_dir.display(),
            pid.map(|pid| format!(" (pid {pid})")).unwrap_or_default()
        );
    }
    let error = Command::new(&program).args(&line[1..]).envs(webhooks).exec();
    Err(error).with_context(|| format!("cannot start {}", program.display()))
}
