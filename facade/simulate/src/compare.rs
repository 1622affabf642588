//! `--compare`: the same simulation with each of several scheduler profiles, side by side.

use super::report::Report;
use super::runner::{self, Script};
use super::table::{percent, span};
use serde::Serialize;
use steersman_cli::out;
use steersman_core::Scheduling;
use steersman_core::application::scheduling::{Profile, default_profiles};

/// The result with one profile.
#[derive(Debug, Serialize)]
pub(crate) struct Compared {
    pub(crate) profile: String,
    pub(crate) report: Report,
}

/// Returns the built-in profile of this name.
pub(crate) fn profile(name: &str) -> Result<Profile, String> {
    let known = || default_profiles().iter().map(|profile| profile.name.to_string()).collect::<Vec<_>>().join(", ");
    let found = default_profiles().into_iter().find(|profile| profile.name == name.trim());
    found.ok_or_else(|| format!("no such profile: use one of {}", known()))
}

/// Runs the script with each profile in place of all built-in ones.
///
/// # Errors
/// When the cluster rejects an object.
pub(crate) fn run(script: &Script, profiles: &[Profile]) -> anyhow::Result<Vec<Compared>> {
    let with = |profile: &Profile| {
        let mut scheduling = Scheduling::default();
        for built_in in default_profiles() {
            let mut renamed = profile.clone();
            renamed.name = built_in.name;
            scheduling = scheduling.profile(renamed)?;
        }
        Ok(Compared {
            profile: profile.name.to_string(),
            report: Report::of(script, &runner::run(script, scheduling)?),
        })
    };
    profiles.iter().map(with).collect()
}

/// Formats the reports as a table with a column for each.
pub(crate) fn table(all: &[Compared], colour: bool) -> String {
    let mut lines =
        vec![std::iter::once("PROFILE".to_owned()).chain(all.iter().map(|it| it.profile.clone())).collect()];
    let mut row = |title: &str, cell: &dyn Fn(&Report) -> String| {
        lines.push(std::iter::once(title.to_owned()).chain(all.iter().map(|it| cell(&it.report))).collect());
    };
    row("Fits", &|report| if report.fits { "yes" } else { "no" }.to_owned());
    row("Simulated", &|report| span(report.simulated_seconds));
    row("Pods bound", &|report| report.pods.bound.to_string());
    row("Pods pending at the end", &|report| report.pods.waiting.to_string());
    row("Waiting, mean", &|report| span(report.waits.mean));
    row("Waiting, p95", &|report| span(report.waits.p95));
    row("Nodes in use at the end", &|report| report.nodes.iter().filter(|node| node.pods > 0).count().to_string());
    for resource in all.iter().take(1).flat_map(|first| first.report.utilisation.keys()) {
        let share = |report: &Report, is_peak: bool| {
            let used = report.utilisation.get(resource);
            percent(used.map_or(0.0, |used| if is_peak { used.peak } else { used.mean }))
        };
        row(&format!("{resource}, mean"), &|report| share(report, false));
        row(&format!("{resource}, peak"), &|report| share(report, true));
    }
    let left_out = all.iter().take(1).flat_map(|first| {
        let report = &first.report;
        let skipped = report.skipped_webhooks.iter().map(|webhook| vec!["Skipped".to_owned(), webhook.clone()]);
        report.left_out.iter().map(|what| vec!["Left out".to_owned(), what.clone()]).chain(skipped)
    });
    out::columns(&lines, colour) + &out::columns(&left_out.collect::<Vec<_>>(), false)
}
