//! `steer why --watch`: repeats the diagnosis, and prints each finding when it begins and when it ends.

use super::{Why, servers, verdict};
use crate::client::{Api, ApiRequest, Discovery, Resource};
use crate::mirror::Source;
use crate::{lookup, out};
use serde::Serialize;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use steersman_diagnosis::{Changes, Finding, Subject, Survey, Tracker};
use steersman_domain::Time;
use steersman_projects::diagnosis::ApiReader;

/// The limits of the pause between two diagnoses.
const MIN_PAUSE: Duration = Duration::from_secs(2);
const MAX_PAUSE: Duration = Duration::from_secs(60);
/// A pause is this many times as long as the diagnosis took, which limits the load on a large cluster.
const PAUSE_PER_WORK: u32 = 5;
/// The time for which a finding must be gone to count as resolved.
const HOLD: Duration = Duration::from_secs(4);

/// The subject of a watch.
enum Watched {
    /// The cluster or a namespace.
    Scope(Subject),
    /// An object, which may be deleted and created again.
    Object { resource: Box<Resource>, path: String },
    /// The objects that match a label selector at each look.
    Selector(String),
}

/// A line of `-o json`.
#[derive(Serialize)]
struct Event<'a> {
    #[serde(rename = "type")]
    kind: &'static str,
    time: Time,
    finding: &'a Finding,
}

impl Watched {
    async fn find(args: &Why, api: &Api) -> anyhow::Result<Self> {
        if let Some(selector) = &args.selector {
            // A malformed selector would look like an outage.
            args.selection(api, &ApiReader::new(api, api), selector).await?;
            return Ok(Watched::Selector(selector.clone()));
        }
        if args.what.is_empty() {
            return Ok(Watched::Scope(args.readable_scope(api, "").await?));
        }
        let located = lookup::one(api, &Discovery::load(api).await?, &args.target, &args.what, "").await?;
        let path = located.path();
        // A misspelt name would look healthy for ever.
        api.json(ApiRequest::get(path.clone())).await?;
        Ok(Watched::Object { resource: Box::new(located.resource), path })
    }

    async fn survey(&self, args: &Why, api: &Api, mirror: Option<&Api>) -> anyhow::Result<Survey> {
        let reader = ApiReader::new(api, mirror.unwrap_or(api));
        match self {
            Watched::Scope(subject) => {
                // In an outage, each list of the diagnosis would wait and fail in turn.
                api.json(ApiRequest::get("/api")).await?;
                let mut survey = Survey::of(&reader, subject, reader.now).await;
                if *subject == Subject::Cluster {
                    survey.diagnosis.findings.splice(0..0, servers::findings(api).await);
                    // The servers also have no findings if they have just gone away.
                    api.json(ApiRequest::get("/api")).await?;
                }
                Ok(survey)
            }
            Watched::Selector(selector) => {
                Ok(Survey::of(&reader, &args.selection(api, &reader, selector).await?, reader.now).await)
            }
            Watched::Object { resource, path } => {
                let Some(object) = api.find(ApiRequest::get(path.clone()).hide_secrets(true)).await? else {
                    let mut survey = Survey::default();
                    survey.diagnosis.unseen.push("the object: it was deleted".to_owned());
                    return Ok(survey);
                };
                let subject = reader.subject(resource, &object).await?;
                Ok(Survey::of(&reader, &subject, reader.now).await)
            }
        }
    }
}

/// Watches until the process ends. Only a failure at the start or a closed output is an error.
pub(super) async fn run(args: &Why) -> anyhow::Result<()> {
    anyhow::ensure!(args.url().is_none(), "--watch does not accept a URL: specify its Ingress or route");
    // A watch outlasts credentials, which the source reads again.
    let source = Source::new(&args.target.client)?;
    let watched = Watched::find(args, &*source.api(false).await?).await?;
    let mirror = Api::mirror(&args.target.client).await.map(Api::without_warnings);
    let mut printer = Printer { args, unseen: None };
    let mut tracker = Tracker::new(HOLD);
    let mut is_lost = false;
    let start = Instant::now();
    loop {
        let began = Instant::now();
        let mut pause = MIN_PAUSE;
        match async { watched.survey(args, &*source.api(is_lost).await?, mirror.as_ref()).await }.await {
            Ok(survey) => {
                if std::mem::take(&mut is_lost) {
                    out::eprintln("note: the cluster is back");
                }
                pause = (began.elapsed() * PAUSE_PER_WORK).clamp(MIN_PAUSE, MAX_PAUSE);
                printer.print_notes(&survey);
                printer.print_changes(&tracker.update(survey, start.elapsed()))?;
            }
            Err(_) if is_lost => {}
            Err(error) => {
                is_lost = true;
                out::eprintln(format!(
                    "note: cannot read the cluster, so the current findings stay open for now: {error:#}"
                ));
            }
        }
        tokio::time::sleep(pause).await;
    }
}

struct Printer<'a> {
    args: &'a Why,
    /// The gaps of the previous diagnosis; `None` before the first.
    unseen: Option<BTreeSet<String>>,
}

impl Printer<'_> {
    fn print_notes(&mut self, survey: &Survey) {
        let diagnosis = &survey.diagnosis;
        if self.unseen.is_none() && diagnosis.findings.is_empty() {
            out::eprintln(verdict::without_findings(diagnosis));
        }
        let before = self.unseen.replace(diagnosis.unseen.iter().cloned().collect()).unwrap_or_default();
        for line in diagnosis.unseen.iter().filter(|line| !before.contains(*line)) {
            out::eprintln(format!("Not checked: {}", out::escaped(line)));
        }
    }

    fn print_changes(&self, changes: &Changes) -> anyhow::Result<()> {
        let time = Time::from_secs(out::now());
        for finding in &changes.resolved {
            let headline = finding.to_string().lines().next().unwrap_or_default().to_owned();
            self.print(&Event { kind: "Resolved", time, finding }, &(headline + "\n"))?;
        }
        for finding in &changes.new {
            let text = if self.args.is_named() { format!("{finding:#}") } else { finding.to_string() };
            self.print(&Event { kind: "New", time, finding }, &text)?;
        }
        Ok(())
    }

    fn print(&self, event: &Event<'_>, text: &str) -> anyhow::Result<()> {
        if self.args.output.is_some() {
            out::println(serde_json::to_string(event)?)
        } else {
            out::print_escaped(&format!("{} {}: {text}", event.time, event.kind))
        }
    }
}
