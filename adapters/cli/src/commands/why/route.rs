//! `steer why URL`, and the steps of the requests of an Ingress or a route.

use super::published;
use super::verdict::{basis, untried_lines, without_failure};
use crate::client::{Api, ApiRequest, has_status};
use crate::out;
use anyhow::ensure;
use serde::{Deserialize, Serialize};
use serde_json::json;
use steersman_application::gateway::Source;
use steersman_application::network::trace::Step;
use steersman_diagnosis::{Collection, Diagnosis, Subject, examine};
use steersman_domain::Key;
use steersman_projects::addresses::{TRACE_PATH, line, trace};
use steersman_projects::diagnosis::ApiReader;

/// The causes that no trial of a URL shows.
const NOT_CHECKED: &str =
    "Not checked: the host name in DNS, the network path from clients to the nodes, and the content of responses\n";

/// The trace of a URL.
#[derive(Deserialize)]
struct UrlTrace {
    source: Option<Source>,
    steps: Vec<CheckedStep>,
    untried: Vec<String>,
}

#[derive(Deserialize, Serialize)]
struct CheckedStep {
    #[serde(flatten)]
    step: Step,
    /// False if the step only follows from the objects.
    #[serde(default)]
    tried: bool,
}

fn lines<'a>(steps: impl Iterator<Item = &'a Step>) -> String {
    steps.map(|step| line(step) + "\n").collect()
}

/// Returns the diagnosis of an Ingress or a route, with the gateway's errors.
async fn diagnose(api: &Api, route: &Key) -> anyhow::Result<Diagnosis> {
    let reader = ApiReader::new(api, api);
    let object = api.json(ApiRequest::get(reader.path(route).await?)).await?;
    let subject = Subject::Object(Collection::of(route).decode(object)?);
    Ok(examine(&reader, &subject, reader.now).await)
}

/// Prints the steps of a request, and fails if one does. Also prints the diagnosis of its route, and returns that.
pub(super) async fn explain_url(api: &Api, url: &str, is_json: bool) -> anyhow::Result<Diagnosis> {
    let response = api.json(ApiRequest::get(TRACE_PATH).query("url", url)).await?;
    let UrlTrace { source, mut steps, mut untried } = serde_json::from_value(response)?;
    let mut diagnosis = Diagnosis::default();
    if steps.iter().any(|checked| checked.step.reason == "NoListener")
        && let Some(published) = published::follow(api, url).await
    {
        steps = published.steps.into_iter().map(|step| CheckedStep { step, tried: false }).collect();
        untried = vec!["the path from the host port to the pod".to_owned()];
        diagnosis = published.diagnosis;
    }
    let failure = steps.iter().map(|checked| &checked.step).find(|step| !step.works);
    if let Some(source) = source {
        match diagnose(api, &source.key()).await {
            Ok(of_route) => diagnosis = of_route,
            Err(error) => diagnosis.unseen.push(format!("{source}: {error:#}")),
        }
    }
    if is_json {
        let result = json!({"works": failure.is_none(), "steps": steps, "untried": untried,
            "findings": diagnosis.findings, "unseen": diagnosis.unseen});
        out::println(serde_json::to_string_pretty(&result)?)?;
    } else {
        let mut text = match failure {
            Some(step) => format!("{url}: fails: {}\n", step.message),
            None if !diagnosis.findings.is_empty() => {
                format!("{url}: nothing blocks the request, but problems were found along its route\n")
            }
            None => format!("{url}: {}\n", without_failure(&untried)),
        };
        text.extend(steps.iter().map(|checked| format!("{} {}\n", line(&checked.step), basis(checked.tried))));
        text += &format!("{diagnosis:#}");
        if failure.is_none() {
            text += &untried_lines(&untried);
            text += NOT_CHECKED;
        }
        out::print_escaped(&text)?;
    }
    ensure!(failure.is_none(), "the request can fail");
    Ok(diagnosis)
}

/// Returns the steps of the requests of an object below a title; empty if the gateway does not serve it.
pub(super) async fn explain_object(api: &Api, kind: &str, namespace: &str, name: &str) -> anyhow::Result<String> {
    let steps = match trace(api, &format!("{kind}/{namespace}/{name}")).await {
        // The server is Kubernetes, or the user may not read the route.
        Err(error) if has_status(&error, 404) || has_status(&error, 403) => Vec::new(),
        traced => traced?.trace.steps,
    };
    if steps.is_empty() {
        return Ok(String::new());
    }
    Ok(format!(
        "Requests:\n{}These steps are inferred from the configuration. To test them, run `steer why URL`.\n",
        lines(steps.iter())
    ))
}
