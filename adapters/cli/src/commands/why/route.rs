//! `steer why URL`, and the steps of the requests of an Ingress or a route.

use crate::client::{Api, ApiRequest, has_status};
use crate::files::Document;
use crate::out;
use anyhow::ensure;
use std::time::Duration;
use steersman_application::gateway::{Step, Trace};

const PATH: &str = "/apis/steersman.io/v1/trace";
/// The wait of `steer up` for the addresses of its Ingresses, in polls.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const MAX_POLLS: usize = 50;

async fn trace(api: &Api, parameter: &'static str, value: &str) -> anyhow::Result<Trace> {
    Ok(serde_json::from_value(api.json(ApiRequest::get(PATH).query(parameter, value)).await?)?)
}

fn lines<'a>(steps: impl Iterator<Item = &'a Step>) -> String {
    steps
        .map(|step| format!("  {} {}: {}\n", if step.works { "ok  " } else { "FAIL" }, step.reason, step.message))
        .collect()
}

/// Prints the steps of a request, and fails unless all work.
pub(super) async fn explain_url(api: &Api, url: &str, is_json: bool) -> anyhow::Result<()> {
    let Trace { steps, source, .. } = trace(api, "url", url).await?;
    let failure = steps.iter().find(|step| !step.works);
    if is_json {
        out::println(serde_json::to_string_pretty(&serde_json::json!({"works": failure.is_none(), "steps": steps}))?)?;
    } else {
        let verdict = failure.map_or("works".to_owned(), |step| format!("fails: {}", step.message));
        out::print_escaped(&format!("{url}: {verdict}\n{}", lines(steps.iter())))?;
        let route: Vec<_> = source.iter().filter(|_| failure.is_some()).map(|source| source.key()).collect();
        out::print(super::Reporter::default().news(api, &route).await)?;
    }
    ensure!(failure.is_none(), "the request can fail");
    Ok(())
}

/// Returns the steps of the requests of an object below a title; empty if the gateway does not serve it.
pub(super) async fn explain_object(api: &Api, kind: &str, namespace: &str, name: &str) -> anyhow::Result<String> {
    let steps = match trace(api, "object", &format!("{kind}/{namespace}/{name}")).await {
        // The server is Kubernetes, or of an earlier release.
        Err(error) if has_status(&error, 404) || has_status(&error, 403) => Vec::new(),
        traced => traced?.steps,
    };
    Ok(if steps.is_empty() { String::new() } else { format!("Requests:\n{}", lines(steps.iter())) })
}

/// Prints the URLs of the Ingresses in some manifests, and what keeps clients from them.
///
/// # Errors
/// When the server cannot be asked.
pub async fn print_addresses(api: &Api, documents: &[Document]) -> anyhow::Result<()> {
    let mut polls = 0..MAX_POLLS;
    for object in documents.iter().map(|document| &document.object).filter(|object| object["kind"] == "Ingress") {
        let namespace = object["metadata"]["namespace"].as_str().unwrap_or(&api.namespace);
        let name = object["metadata"]["name"].as_str().unwrap_or_default();
        let ask = async || trace(api, "object", &format!("Ingress/{namespace}/{name}")).await;
        let mut traced = ask().await?;
        while traced.addresses.is_empty() && polls.next().is_some() {
            tokio::time::sleep(POLL_INTERVAL).await;
            traced = ask().await?;
            if !traced.addresses.is_empty() {
                // The hosts report a port that they cannot bind a moment later.
                tokio::time::sleep(POLL_INTERVAL * 2).await;
                traced = ask().await?;
            }
        }
        let at =
            if traced.addresses.is_empty() { String::new() } else { format!(" (at {})", traced.addresses.join(", ")) };
        let summary = match traced.urls.is_empty() {
            true => format!("not served: see `steer why ingress/{name}`"),
            false => traced.urls.join(" ") + &at,
        };
        // Its pods are still starting.
        let failures = traced.steps.iter().filter(|step| !step.works && !step.reason.contains("Endpoints"));
        out::print_escaped(&format!("ingress/{name}: {summary}\n{}", lines(failures)))?;
    }
    Ok(())
}
