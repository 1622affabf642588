//! Prints the URLs of applied Ingresses, and anything that keeps clients from reaching them.

mod orders;

use crate::api::{ApiClient, ApiRequest, has_status};
use crate::files::Document;
use orders::{Order, last_failure};
use serde::Deserialize;
use std::time::Duration;
use steersman_application::gateway::{Step, Trace};

/// The endpoint that traces a request through the gateway.
pub const TRACE_PATH: &str = "/apis/steersman.io/v1/trace";
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The wait for the addresses of Ingresses, which those of other controllers never get.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(5);
/// The wait for their ports, which nodes of earlier releases never report.
const PORTS_TIMEOUT: Duration = Duration::from_secs(15);

/// The trace of an Ingress or a route.
#[derive(Deserialize)]
pub struct ObjectTrace {
    #[serde(flatten)]
    pub trace: Trace,
    /// Servers of earlier releases lack this field.
    #[serde(default)]
    orders: Vec<Order>,
}

/// Traces the requests of an object, given as `Kind/namespace/name`.
///
/// # Errors
/// When the server does not support traces or cannot be reached.
pub async fn trace(api: &ApiClient, object: &str) -> anyhow::Result<ObjectTrace> {
    Ok(serde_json::from_value(api.json(ApiRequest::get(TRACE_PATH).query("object", object)).await?)?)
}

/// Formats a step as an indented line that starts with `ok` or `FAIL`.
pub fn line(step: &Step) -> String {
    format!("  {} {}: {}", if step.works { "ok  " } else { "FAIL" }, step.reason, step.message)
}

fn has_step(trace: &Trace, reason: &str) -> bool {
    trace.steps.iter().any(|step| step.reason == reason)
}

/// Prints the URLs of the Ingresses in some manifests, and what keeps clients from them. `namespace` is the default.
///
/// # Errors
/// When the server cannot be asked.
pub async fn print_addresses(api: &ApiClient, documents: &[Document], namespace: &str) -> anyhow::Result<()> {
    let began = api.host.monotonic();
    for object in documents.iter().map(|document| &document.object).filter(|object| object["kind"] == "Ingress") {
        let namespace = object["metadata"]["namespace"].as_str().unwrap_or(namespace);
        let name = object["metadata"]["name"].as_str().unwrap_or_default();
        let ObjectTrace { trace: traced, orders } = loop {
            let response = match trace(api, &format!("Ingress/{namespace}/{name}")).await {
                // The server is Kubernetes, or of an earlier release, or this user may not ask.
                Err(error) if has_status(&error, 404) || has_status(&error, 403) => return Ok(()),
                response => response?,
            };
            let traced = &response.trace;
            let is_doubtful = traced.addresses.is_empty() || has_step(traced, "PortBlocked");
            let timeout = if is_doubtful { ADDRESS_TIMEOUT } else { PORTS_TIMEOUT };
            // Until a host has reported its ports, the URLs may have the wrong ones.
            if has_step(traced, "Listening") || api.host.elapsed(began) > timeout {
                break response;
            }
            api.host.sleep(POLL_INTERVAL).await;
        };
        // Another controller may serve that class.
        if traced.source.is_none() && object["spec"]["ingressClassName"].is_string() {
            continue;
        }
        let summary = if traced.urls.is_empty() {
            format!("not served: see `steer why ingress/{name}`")
        } else if traced.addresses.is_empty() {
            format!("no host serves it yet: see `steer why ingress/{name}`")
        } else {
            let doubt = if has_step(&traced, "Listening") { "" } else { "; no host has confirmed the port" };
            format!("{} (at {}{doubt})", traced.urls.join(" "), traced.addresses.join(", "))
        };
        // Its pods are still starting, and the summary has said whether it has an address.
        let is_news = |step: &Step| !step.reason.contains("Endpoints") && step.reason != "NoAddress";
        let mut text = format!("ingress/{name}: {summary}\n");
        for step in traced.steps.iter().filter(|step| !step.works && is_news(step)) {
            text += &match orders.iter().find(|order| order.resolves(step, namespace)) {
                Some(order) => match last_failure(api, namespace, name).await {
                    Some(failure) => line(&failure) + "\n",
                    None => order.line(name),
                },
                None => line(step) + "\n",
            };
        }
        api.host.line(text.strip_suffix('\n').unwrap_or(&text))?;
    }
    Ok(())
}

/// Like [`print_addresses`], but reports a failure as a note.
pub async fn show_addresses(api: &ApiClient, documents: &[Document], namespace: &str) {
    if let Err(error) = print_addresses(api, documents, namespace).await {
        api.host.note(format!("cannot show the addresses of Ingresses: {error:#}"));
    }
}
