//! `compose logs`.

use super::target::{Found, IfStopped, ProjectFlags};
use crate::project_logs::{self, Prefix, Selection};
use clap::Args;
use steersman_projects::project::services::Service;
use steersman_projects::project::stage::Stage;

#[derive(Debug, Args)]
pub(super) struct Logs {
    /// Services to show logs for. Default: all
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    #[command(flatten)]
    flags: LogFlags,
    /// Do not prefix each line with the container's name
    #[arg(long)]
    no_log_prefix: bool,
    /// Has no effect, because the output is never colored
    #[arg(long = "no-color")]
    _no_color: bool,
}

/// The lines to show.
#[derive(Debug, Args)]
pub(super) struct LogFlags {
    /// Stream new lines until the containers exit
    #[arg(short, long)]
    follow: bool,
    /// Number of lines to show from the end of each container's log
    #[arg(short = 'n', long, value_name = "N|all", default_value = "all", value_parser = parse_tail)]
    tail: Tail,
    /// Show only lines since a timestamp (UTC unless it includes an offset) or newer than a duration such as `5m`
    #[arg(long, value_name = "TIME", value_parser = parse_since)]
    since: Option<jiff::Timestamp>,
    /// Prefix each line with a timestamp
    #[arg(short, long)]
    timestamps: bool,
}

/// A number of lines. `None` stands for all.
#[derive(Clone, Copy, Debug)]
struct Tail(Option<u64>);

fn parse_tail(text: &str) -> Result<Tail, &'static str> {
    match text {
        "all" | "-1" => Ok(Tail(None)),
        _ => text.parse().map(|lines| Tail(Some(lines))).map_err(|_| "expected a number or `all`"),
    }
}

fn parse_since(text: &str) -> Result<jiff::Timestamp, &'static str> {
    text.parse()
        .ok()
        .or_else(|| parse_in_utc(text))
        .or_else(|| parse_ago(text))
        .ok_or("expected a time such as 2026-01-02T15:04:05Z, or a duration such as 5m")
}

/// Parses a time without an offset as UTC.
fn parse_in_utc(text: &str) -> Option<jiff::Timestamp> {
    jiff::tz::TimeZone::UTC.to_timestamp(text.parse().ok()?).ok()
}

/// Parses a duration, and returns the time that long ago.
fn parse_ago(text: &str) -> Option<jiff::Timestamp> {
    jiff::Timestamp::now().checked_sub(steersman_domain::spans::read(text).ok()?).ok()
}

impl Logs {
    pub(super) async fn run(self, flags: &ProjectFlags) -> anyhow::Result<()> {
        let Some(found) = flags.find(&self.services, IfStopped::Fail).await? else { return Ok(()) };
        let prefix = if self.no_log_prefix { Prefix::None } else { Prefix::Container };
        self.flags.show(found, prefix, |found| found.select(&self.services).into_iter().cloned().collect()).await
    }
}

impl LogFlags {
    /// Prints the logs of the services that `select` picks from the project's current state.
    pub(super) async fn show(
        &self,
        mut found: Found,
        prefix: Prefix,
        select: impl Fn(&Found) -> Vec<Service>,
    ) -> anyhow::Result<()> {
        let project = found.project.clone();
        let since = self.since.map(|time| time.to_string());
        let selection = Selection { since, tail: self.tail.0, timestamps: self.timestamps, prefix };
        let mut logs = project_logs::Logs::new(&project, selection);
        if !self.follow {
            return logs.print(&Vec::from_iter(&select(&found))).await;
        }
        let mut changes = project.changes();
        loop {
            let services = select(&found);
            logs.follow(&Vec::from_iter(&services))?;
            if services.iter().all(has_ended) {
                logs.finish().await?;
                anyhow::ensure!(!logs.is_incomplete, "not all logs could be shown");
                return Ok(());
            }
            changes.wait(project_logs::POLL_INTERVAL).await;
            found.services = project.services().await?;
        }
    }
}

fn has_ended(service: &Service) -> bool {
    let is_complete = service.outcome.is_some() || service.is_only_created() || service.pods.len() >= service.replicas;
    is_complete && service.all_pods().all(|pod| pod.is_terminal() || Stage::of(pod).is_at_rest())
}
