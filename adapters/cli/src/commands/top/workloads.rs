//! `steer top workloads`: the requests, errors, restarts and usage of workloads over up to a week.

use super::hour::bar;
use super::{Resource, Top};
use crate::client::{Api, Discovery, has_status};
use crate::{lookup, out};
use anyhow::ensure;
use std::cmp::Reverse;
use std::ops::Range;
use std::time::Duration;
use steersman_application::trends::{Mark, Point, Query, Trend, Trends, WEEK};
use steersman_domain::Time;
use steersman_projects::diagnosis::trends::fetch;

const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(24 * 3600);
/// The characters of a chart in the table of all workloads, the lines for one workload, and the points in JSON.
const CHART_STEPS: u32 = 14;
const LINES: u32 = 30;
const JSON_STEPS: u32 = 7 * 24;

pub(super) async fn run(api: &Api, top: &Top) -> anyhow::Result<()> {
    ensure!(
        top.selector.is_empty(),
        "workload history does not include labels: specify a workload name instead of --selector"
    );
    let span = top.since.unwrap_or(if top.last_hour { HOUR } else { DAY });
    ensure!(
        (1..=WEEK.as_secs()).contains(&span.as_secs()),
        "--since can be at most 7d, because older data is not kept"
    );
    let (kind, name) = match top.name.as_deref().unwrap_or_default().split_once('/') {
        Some((word, name)) => (Some(Discovery::load(api).await?.find(word)?.kind.clone()), name),
        None => (None, top.name.as_deref().unwrap_or_default()),
    };
    let steps = match (&top.output, name) {
        (Some(_), _) => JSON_STEPS,
        (None, "") => CHART_STEPS,
        (None, _) => LINES,
    };
    let is_wide = top.scope.scope(&api.namespace).namespace().is_none();
    let namespaces = if is_wide { vec![String::new()] } else { lookup::namespaces(api, &top.scope.target) };
    let wanted = if name.is_empty() || kind.is_some() { name.to_owned() } else { lookup::name_of(name) };
    let query = Query { namespace: Default::default(), name: wanted.as_str().into(), span, steps };
    let Search { mut trends, searched } = search(api, &namespaces, query, kind.as_deref()).await?;
    match top.sort_by {
        None => {}
        Some(Resource::Cpu) => trends.workloads.sort_by_key(|trend| Reverse(total(trend).cpu_nano_cores)),
        Some(Resource::Memory) => trends.workloads.sort_by_key(|trend| Reverse(total(trend).memory_bytes)),
    }
    for namespace in &trends.full_namespaces {
        out::eprintln(format!(
            "warning: the namespace {namespace} has too many workloads, so some have no metrics history"
        ));
    }
    let place = if is_wide { "any namespace".to_owned() } else { format!("the namespace {}", searched.join(" or ")) };
    let nothing =
        format!("in {place} in the last {}; a new workload appears within a minute", in_words(span.as_secs()));
    ensure!(name.is_empty() || !trends.workloads.is_empty(), "no workload {name} has run {nothing}");
    if top.output.is_some() {
        return out::print(serde_json::to_string_pretty(&trends)? + "\n");
    }
    let table = match &trends.workloads[..] {
        [] => {
            out::eprintln(format!("no workload has run {nothing}"));
            return Ok(());
        }
        [only] if !name.is_empty() => steps_of(&trends, only),
        _ => overview(&trends, is_wide),
    };
    out::columns(&table, out::coloured()).lines().skip(usize::from(top.no_headers)).try_for_each(out::println)
}

/// The result of a look into several namespaces.
#[derive(Default)]
struct Search<'a> {
    trends: Trends,
    /// The namespaces that were read. The figures are of the last one.
    searched: Vec<&'a str>,
}

/// Returns the figures of the first namespace that has a matching workload, among those that the user may read.
async fn search<'a>(
    api: &Api,
    namespaces: &'a [String],
    mut query: Query,
    kind: Option<&str>,
) -> anyhow::Result<Search<'a>> {
    let mut search = Search::default();
    let mut refusal = None;
    for namespace in namespaces {
        query.namespace = namespace.as_str().into();
        match fetch(api, &query).await {
            Ok(trends) => search.trends = trends,
            Err(error) if has_status(&error, 403) => {
                refusal = refusal.or(Some(error));
                continue;
            }
            Err(error) => return Err(error.into()),
        }
        search.searched.push(namespace);
        search.trends.workloads.retain(|trend| kind.is_none_or(|kind| trend.kind.as_str() == kind));
        if !search.trends.workloads.is_empty() {
            break;
        }
    }
    match refusal {
        Some(refusal) if search.searched.is_empty() => Err(refusal.into()),
        Some(_) | None => Ok(search),
    }
}

fn in_words(seconds: u64) -> String {
    out::duration(seconds.try_into().unwrap_or(i64::MAX))
}

/// Returns the sums of the counts, the mean of the CPU and the maximum of the memory.
fn total(trend: &Trend) -> Point {
    Point {
        requests: sum(trend, |point| point.requests),
        errors: sum(trend, |point| point.errors),
        restarts: sum(trend, |point| point.restarts),
        cpu_nano_cores: sum(trend, |point| point.cpu_nano_cores) / trend.points.len().max(1) as u64,
        memory_bytes: trend.points.iter().map(|point| point.memory_bytes).max().unwrap_or(0),
        ..Point::default()
    }
}

fn sum(trend: &Trend, figure: fn(&Point) -> u64) -> u64 {
    trend.points.iter().map(figure).fold(0, u64::saturating_add)
}

const FIGURES: [&str; 5] = ["REQUESTS", "ERRORS", "RESTARTS", "CPU", "MEMORY"];

fn figures(point: &Point) -> [String; 5] {
    let Point { requests, errors, restarts, cpu_nano_cores, memory_bytes, .. } = point;
    let [requests, errors, restarts] = [requests, errors, restarts].map(u64::to_string);
    [requests, errors, restarts, format!("{}m", cpu_nano_cores / 1_000_000), format!("{}Mi", memory_bytes >> 20)]
}

/// One step of a report, with all that a workload has in it.
struct Step<'a> {
    start: Time,
    point: Option<&'a Point>,
    marks: Vec<&'a Mark>,
}

impl<'a> Step<'a> {
    fn of(trend: &'a Trend, seconds: Range<i64>) -> Self {
        Step {
            start: Time::from_secs(seconds.start),
            point: trend.points.iter().find(|point| seconds.contains(&point.time.secs())),
            marks: trend.marks.iter().filter(|mark| seconds.contains(&mark.time.secs())).collect(),
        }
    }
}

fn steps<'a>(trends: &Trends, trend: &'a Trend) -> Vec<Step<'a>> {
    let length = trends.step_seconds.max(1);
    let seconds = (trends.from.secs()..=trends.to.secs()).step_by(length as usize);
    seconds.take(JSON_STEPS as usize).map(|second| Step::of(trend, second..second + i64::from(length))).collect()
}

/// Draws a figure with a bar for each step, and a dot for a step with nothing.
fn chart(steps: &[Step<'_>], figure: fn(&Point) -> u64) -> String {
    let amounts = steps.iter().map(|step| i64::try_from(step.point.map_or(0, figure)).unwrap_or(i64::MAX));
    let max = amounts.clone().max().unwrap_or(0);
    amounts.map(|amount| if amount == 0 { '·' } else { bar(amount, max) }).collect()
}

/// Returns a line for each workload. Its charts have the same steps.
fn overview(trends: &Trends, has_namespaces: bool) -> Vec<Vec<String>> {
    let mut head = vec!["NAMESPACE", "NAME"];
    head.extend(FIGURES);
    head.extend(["REQUEST TREND", "ERROR TREND", "ROLLOUTS"]);
    let mut table: Vec<Vec<String>> = vec![head.into_iter().map(str::to_owned).collect()];
    for trend in &trends.workloads {
        let steps = steps(trends, trend);
        let mut line = vec![trend.namespace.to_string(), format!("{}/{}", trend.kind.to_lowercase(), trend.name)];
        line.extend(figures(&total(trend)));
        line.extend([chart(&steps, |point| point.requests), chart(&steps, |point| point.errors)]);
        line.push(steps.iter().map(|step| if step.marks.is_empty() { '·' } else { '▲' }).collect());
        table.push(line);
    }
    if !has_namespaces {
        table.iter_mut().for_each(|line| _ = line.remove(0));
    }
    table
}

fn describe(mark: &Mark) -> String {
    match (mark.release.as_str(), mark.revision.as_str()) {
        ("", revision) => format!("revision {revision}"),
        (release, "") => format!("release {release}"),
        (release, revision) => format!("release {release} (revision {revision})"),
    }
}

/// Returns a line for each step of one workload that has figures.
fn steps_of(trends: &Trends, trend: &Trend) -> Vec<Vec<String>> {
    let mut head = vec!["FROM".to_owned()];
    head.extend(FIGURES.into_iter().chain(["ROLLOUTS"]).map(str::to_owned));
    let mut table = vec![head];
    for step in steps(trends, trend) {
        let Some(point) = step.point else { continue };
        let mut line = vec![step.start.to_string()];
        line.extend(figures(point));
        line.push(Vec::from_iter(step.marks.into_iter().map(describe)).join(", "));
        table.push(line);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_is_marked_in_the_step_of_its_errors() {
        let point = |minute: i64, requests, errors| Point {
            time: Time::from_secs(minute * 60),
            requests,
            errors,
            memory_bytes: 3 << 20,
            ..Point::default()
        };
        let mark = Mark { time: Time::from_secs(130), revision: "2".into(), release: "app-7".into() };
        let points = vec![point(0, 70, 0), point(2, 10, 5)];
        let web = Trend {
            namespace: "shop".into(),
            kind: "Deployment".into(),
            name: "web".into(),
            points,
            marks: vec![mark],
        };
        let trends = Trends { to: Time::from_secs(200), step_seconds: 60, workloads: vec![web], ..Trends::default() };
        assert_eq!(
            overview(&trends, false)[1],
            ["deployment/web", "80", "5", "0", "0m", "3Mi", "█·▂·", "··█·", "··▲·"]
        );
        let lines = steps_of(&trends, &trends.workloads[0]);
        assert_eq!(lines[2], ["1970-01-01T00:02:00Z", "10", "5", "0", "0m", "3Mi", "release app-7 (revision 2)"]);
    }
}
