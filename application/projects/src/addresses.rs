//! Prints the URLs of applied Ingresses, and anything that keeps clients from reaching them.

mod orders;

use crate::api::{ApiClient, ApiRequest};
use crate::errors::{Error, Result};
use crate::files::Document;
use crate::typed;
use orders::{Order, last_failure};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_application::network::trace::{CERTIFICATE_OPTIONAL, Step, Trace};

/// The endpoint that traces a request through the gateway.
pub const TRACE_PATH: &str = "/apis/steersman.io/v1/trace";
const CLASS_ANNOTATION: &str = "kubernetes.io/ingress.class";
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The wait for the addresses of Ingresses, which those of other controllers never get.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for a host to report their ports.
const PORTS_TIMEOUT: Duration = Duration::from_secs(15);
/// The number of Ingresses that are traced one by one. Each such request costs as much as one for a whole namespace.
const SINGLE_TRACES: usize = 3;

/// The trace of an Ingress or a route.
#[derive(Deserialize)]
pub struct ObjectTrace {
    #[serde(flatten)]
    pub trace: Trace,
    orders: Vec<Order>,
}

/// Traces the requests of an object, given as `Kind/namespace/name`.
///
/// # Errors
/// When the server does not support traces or cannot be reached.
pub async fn trace(api: &ApiClient, object: &str) -> Result<ObjectTrace> {
    Ok(serde_json::from_value(api.json(ApiRequest::get(TRACE_PATH).query("object", object)).await?)?)
}

/// Returns the traces of a namespace's Ingresses, by name. Those that are missing have to be traced one by one.
async fn trace_namespace(api: &ApiClient, namespace: &str) -> BTreeMap<String, ObjectTrace> {
    let response = api.json(ApiRequest::get(TRACE_PATH).query("ingressesIn", namespace)).await;
    let traces: Vec<ObjectTrace> = response.ok().and_then(|json| serde_json::from_value(json).ok()).unwrap_or_default();
    traces.into_iter().filter_map(|it| Some((it.trace.source.as_ref()?.name.to_string(), it))).collect()
}

/// Formats a step as an indented line that starts with `ok` or `FAIL`.
pub fn line(step: &Step) -> String {
    format!("  {} {}: {}", if step.works { "ok  " } else { "FAIL" }, step.reason, step.message)
}

fn has_step(trace: &Trace, reason: &str) -> bool {
    trace.steps.iter().any(|step| step.reason == reason)
}

/// What a command promises about an Ingress when it succeeds. Other problems are only warnings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Promise {
    /// Nothing.
    None,
    /// Its own settings work. The host's ports belong to the cluster, and test clusters often share them.
    Valid,
    /// Visitors can reach it.
    Reachable,
}

impl Promise {
    fn is_broken_by(self, step: &Step) -> bool {
        match self {
            Promise::None => false,
            Promise::Valid => !["PortBlocked", "LoadBalancerPending"].contains(&step.reason.as_str()),
            Promise::Reachable => true,
        }
    }
}

/// Prints the URLs of the Ingresses in some manifests, and warns about anything that keeps clients from reaching them.
/// `namespace` is the default.
///
/// # Errors
/// When the server cannot be asked.
pub async fn print_addresses(api: &ApiClient, documents: &[Document], namespace: &str) -> Result<()> {
    report(api, documents, namespace, Promise::None).await.map(drop)
}

/// Like [`print_addresses`], but reports a failure as a note.
pub async fn show_addresses(api: &ApiClient, documents: &[Document], namespace: &str) {
    if let Err(error) = print_addresses(api, documents, namespace).await {
        note_failure(api, &error);
    }
}

/// Like [`show_addresses`], but prints `FAIL` for each problem that breaks the `promise`.
///
/// # Errors
/// When it has printed a `FAIL` line.
pub async fn verify_addresses(
    api: &ApiClient,
    documents: &[Document],
    namespace: &str,
    promise: Promise,
) -> Result<()> {
    match report(api, documents, namespace, promise).await.as_deref() {
        Ok([]) => {}
        Ok(broken @ [first, ..]) => {
            return Err(Error::NotReady(format!(
                "visitors cannot reach {}: see `steer why {first}`",
                broken.join(", ")
            )));
        }
        Err(error) => note_failure(api, error),
    }
    Ok(())
}

fn note_failure(api: &ApiClient, error: &Error) {
    api.host.note(format!("cannot show the addresses of Ingresses: {error:#}"));
}

/// Prints every Ingress, and returns those with a problem.
async fn report(api: &ApiClient, documents: &[Document], namespace: &str, promise: Promise) -> Result<Vec<String>> {
    let mut broken = Vec::new();
    let began = api.host.monotonic();
    let mut prefetched = BTreeMap::new();
    let ingresses = documents.iter().map(|document| &document.object).filter(|object| object["kind"] == "Ingress");
    for (index, object) in ingresses.enumerate() {
        let namespace = object["metadata"]["namespace"].as_str().unwrap_or(namespace);
        let name = object["metadata"]["name"].as_str().unwrap_or_default();
        if index >= SINGLE_TRACES && !prefetched.contains_key(namespace) {
            prefetched.insert(namespace, trace_namespace(api, namespace).await);
        }
        let ObjectTrace { trace: traced, orders } = loop {
            let response = match prefetched.get_mut(namespace).and_then(|traces| traces.remove(name)) {
                Some(known) => Ok(known),
                None => trace(api, &format!("Ingress/{namespace}/{name}")).await,
            };
            let response = match response {
                // The server is Kubernetes, or this user may not ask.
                Err(error) if error.has_status(404) || error.has_status(403) => return Ok(broken),
                // The failure that was already printed decides the result.
                Err(error) if !broken.is_empty() => {
                    note_failure(api, &error);
                    return Ok(broken);
                }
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
        let annotations = typed::metadata(object).annotations;
        // Another controller may serve that class.
        let has_class = object["spec"]["ingressClassName"].is_string() || annotations.contains_key(CLASS_ANNOTATION);
        if traced.source.is_none() && has_class {
            continue;
        }
        api.host.show(&format!("ingress/{name}: {}", summary(&traced, name)));
        // cert-manager creates the Secret some time after the Ingress.
        let has_issuer = annotations.keys().any(|key| key.starts_with("cert-manager.io/"));
        let mut is_broken = false;
        for step in traced.steps.iter().filter(|step| !step.works && is_news(step)) {
            let is_tolerable =
                step.reason == "InvalidCertificate" && (has_issuer || has_step(&traced, CERTIFICATE_OPTIONAL));
            let mut step = step.clone();
            if let Some(order) = orders.iter().find(|order| order.resolves(&step, namespace)) {
                let Some(failure) = last_failure(api, namespace, name).await else {
                    api.host.show(&order.line(name));
                    continue;
                };
                step = failure;
            }
            if is_tolerable || !promise.is_broken_by(&step) {
                api.host.show(&format!("  Warning: {}: {}", step.reason, step.message));
            } else {
                api.host.show(&line(&step));
                is_broken = true;
            }
        }
        if is_broken {
            broken.push(format!("ingress/{name}"));
        }
    }
    Ok(broken)
}

/// Returns whether a failed step is worth reporting. The pods are still starting, and the summary has already said
/// whether the Ingress has an address.
fn is_news(step: &Step) -> bool {
    !step.reason.contains("Endpoints") && step.reason != "NoAddress"
}

fn summary(trace: &Trace, name: &str) -> String {
    if trace.urls.is_empty() {
        format!("not served: see `steer why ingress/{name}`")
    } else if trace.addresses.is_empty() {
        format!("not served by any host yet: see `steer why ingress/{name}`")
    } else {
        let doubt = if has_step(trace, "Listening") { "" } else { "; no host has confirmed the port" };
        format!("{} (at {}{doubt})", trace.urls.join(" "), trace.addresses.join(", "))
    }
}
