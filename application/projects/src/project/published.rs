//! Checks that hosts serve the ports that pods and Services publish. A workload is ready even while another program has
//! its port, so a command that waits for workloads runs this check before it reports success.

use super::{Project, list, ports};
use crate::api::ApiClient;
use crate::errors::{Error, Result};
use crate::files::{Document, object_kind};
use crate::typed;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::time::Duration;
use steersman_application::rollout::template_of;
use steersman_compose::{PROJECT_LABEL, SERVICE_LABEL, project_label};
use steersman_domain::meta::condition;
use steersman_domain::{Condition, Kind, Object, ObjectMeta, Pod, PodSpec, Resource, Service, Time};

/// The pause between two looks at the reports of the hosts.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The time for which a host may need to take over the port of a container that has just ended.
const HANDOVER_TIME: Duration = Duration::from_secs(2);
/// The longest time between two attempts of a host to open a port that another program had.
const RETRY_TIME: Duration = Duration::from_secs(40);
/// How long to wait for bad news about a Service outside a Compose project, whose open ports no host confirms.
const QUIET_TIME: Duration = Duration::from_secs(1);
/// The runtimes whose pods get no forwarded host ports. A pod has no runtime name on Kubernetes.
const UNFORWARDED_RUNTIMES: [&str; 4] = ["", "process", "task", "simulated"];
/// The kinds of manifests that can keep a port published.
const KINDS: [Kind; 5] = [Kind::Service, Kind::Pod, Kind::Deployment, Kind::StatefulSet, Kind::DaemonSet];

/// Selects pods or Services that may publish ports.
pub(crate) struct Publisher {
    /// What the user calls it, such as `service web` or `pod/web`.
    subject: String,
    /// Where it is defined, such as `compose.yaml:16`.
    pub(crate) place: Option<String>,
    /// Either pods or Services.
    kind: Kind,
    namespace: String,
    name: Option<String>,
    labels: Vec<(String, String)>,
}

impl Publisher {
    /// Selects a Compose service's pods or Services. `name` is the name of its objects, and `key` its name in the file.
    pub(crate) fn of_service(project: &Project, kind: Kind, name: &str, key: &str) -> Self {
        let labels =
            vec![(PROJECT_LABEL.to_owned(), project_label(&project.name)), (SERVICE_LABEL.to_owned(), name.to_owned())];
        let namespace = project.namespace.clone();
        Publisher { subject: format!("service {key}"), place: None, kind, namespace, name: None, labels }
    }

    /// Returns the manifests that publish ports. `namespace` is the default.
    pub(crate) fn of_manifests(documents: &[Document], namespace: &str) -> Vec<Self> {
        documents.iter().filter_map(|document| Self::of_manifest(document, namespace)).collect()
    }

    fn of_manifest(document: &Document, namespace: &str) -> Option<Self> {
        let kind = KINDS
            .into_iter()
            .find(|kind| (kind.info().api_version, kind.info().kind) == object_kind(&document.object))?;
        let object = typed::object(kind, &document.object);
        let metadata = object.meta();
        let named = Publisher {
            subject: format!("{}/{}", kind.info().singular, metadata.name),
            place: None,
            kind,
            namespace: if metadata.namespace.is_empty() { namespace } else { metadata.namespace.as_str() }.to_owned(),
            name: Some(metadata.name.to_string()),
            labels: Vec::new(),
        };
        match &object {
            Object::Service(service) => service.has_node_ports().then_some(named),
            Object::Pod(pod) => has_host_port(&pod.spec).then_some(named),
            workload => {
                let template = template_of(workload).filter(|template| has_host_port(&template.spec))?;
                let labels = template.metadata.labels.iter().map(|(key, value)| (key.to_string(), value.to_string()));
                Some(Publisher { kind: Kind::Pod, name: None, labels: labels.collect(), ..named })
            }
        }
    }

    fn selects(&self, kind: Kind, metadata: &ObjectMeta) -> bool {
        let has_label = |key: &str, value: &str| metadata.labels.get(key).is_some_and(|own| own == value);
        self.kind == kind
            && metadata.namespace == self.namespace.as_str()
            && !metadata.is_deleting()
            && self.name.as_deref().is_none_or(|name| metadata.name == name)
            && self.labels.iter().all(|label| has_label(&label.0, &label.1))
    }
}

fn has_host_port(spec: &PodSpec) -> bool {
    spec.containers.iter().flat_map(|container| container.ports.iter()).any(|port| port.host_port > 0)
}

fn is_of_project(metadata: &ObjectMeta) -> bool {
    metadata.labels.contains_key(PROJECT_LABEL)
}

/// A published port that its host does not serve.
struct Blocked {
    description: String,
    since: Option<Time>,
}

impl Blocked {
    fn new(publisher: &Publisher, report: &Condition) -> Self {
        // The message has the form "cause: remedy", and its remedy is for manifests.
        let message = report.message.as_str();
        let cause = message.rsplit_once(": ").map_or(message, |(cause, _)| cause);
        let place = publisher.place.as_ref().map(|place| format!("{place}: ")).unwrap_or_default();
        let description = format!("{place}{}: a port is not published: {cause}", publisher.subject);
        Blocked { description, since: report.last_transition_time }
    }
}

/// What the hosts have reported about some publishers.
#[derive(Default)]
struct Reports<'a> {
    /// The first port that is not served.
    blocked: Option<Blocked>,
    /// The subjects whose ports a host has yet to confirm.
    unconfirmed: BTreeSet<&'a str>,
    /// True if one of the Services gets a report only when it has a problem.
    has_quiet_service: bool,
}

impl<'a> Reports<'a> {
    async fn read(api: &ApiClient, publishers: &'a [Publisher]) -> Result<Self> {
        let mut reports = Reports::default();
        for pod in list_for::<Pod>(api, publishers).await?.iter().filter(|pod| !pod.is_terminal()) {
            let Some(publisher) = publishers.iter().find(|it| it.selects(Kind::Pod, &pod.metadata)) else { continue };
            let gets_report =
                is_of_project(&pod.metadata) || !UNFORWARDED_RUNTIMES.contains(&pod.spec.runtime_class_name.as_str());
            reports.add(
                publisher,
                ports::blocked(&pod.status.conditions),
                gets_report && ports::is_pod_unreported(pod),
            );
        }
        for service in list_for::<Service>(api, publishers).await?.iter().filter(|service| service.has_node_ports()) {
            let Some(publisher) = publishers.iter().find(|it| it.selects(Kind::Service, &service.metadata)) else {
                continue;
            };
            let conditions = &service.status.conditions;
            if is_of_project(&service.metadata) {
                let pending = condition(conditions, "LoadBalancerPending").filter(|it| it.is_true());
                reports.add(publisher, ports::blocked(conditions).or(pending), ports::is_service_unreported(service));
            } else {
                reports.has_quiet_service = true;
                reports.add(publisher, ports::blocked(conditions), false);
            }
        }
        Ok(reports)
    }

    fn add(&mut self, publisher: &'a Publisher, problem: Option<&Condition>, is_unconfirmed: bool) {
        if self.blocked.is_none() {
            self.blocked = problem.map(|report| Blocked::new(publisher, report));
        }
        if is_unconfirmed {
            self.unconfirmed.insert(&publisher.subject);
        }
    }
}

/// Lists the objects of one kind in the namespaces where publishers select that kind.
async fn list_for<T: Resource + DeserializeOwned>(api: &ApiClient, publishers: &[Publisher]) -> Result<Vec<T>> {
    let of_kind = publishers.iter().filter(|publisher| publisher.kind == T::KIND);
    let namespaces: BTreeSet<&str> = of_kind.map(|publisher| publisher.namespace.as_str()).collect();
    let mut objects = Vec::new();
    for namespace in namespaces {
        match list::<T>(api, Some(namespace), "").await {
            Err(error) if error.has_status(403) => {
                api.host.note(format!("note: the published ports were not checked: {error:#}"));
            }
            listed => objects.extend(listed?),
        }
    }
    Ok(objects)
}

/// Waits until the hosts have opened the ports. `began` is when the command started to wait for the workloads.
///
/// # Errors
/// When a host cannot open one of the ports.
pub(crate) async fn confirm(api: &ApiClient, publishers: &[Publisher], began: Time) -> Result<()> {
    let host = &api.host;
    let start = host.monotonic();
    loop {
        let Reports { unconfirmed, has_quiet_service, .. } = check(api, publishers, began).await?;
        let waited = host.elapsed(start);
        let is_settled = unconfirmed.is_empty() && (!has_quiet_service || waited >= QUIET_TIME);
        if is_settled || waited > ports::REPORT_TIME {
            unconfirmed.iter().for_each(|subject| ports::note_unreported(host, subject));
            return Ok(());
        }
        host.sleep(POLL_INTERVAL).await;
    }
}

/// Like [`confirm`], for ports that were applied a while ago. It does not wait for missing reports.
pub(crate) async fn verify(api: &ApiClient, publishers: &[Publisher], began: Time) -> Result<()> {
    check(api, publishers, began).await.map(drop)
}

/// Returns the reports as soon as no port is blocked, and fails if one stays blocked.
async fn check<'a>(api: &ApiClient, publishers: &'a [Publisher], began: Time) -> Result<Reports<'a>> {
    let host = &api.host;
    let start = host.monotonic();
    let mut has_noted = false;
    loop {
        let reports = Reports::read(api, publishers).await?;
        let Some(Blocked { description, since }) = &reports.blocked else { return Ok(reports) };
        // The user may have freed the port since an earlier apply.
        let is_old = since.is_some_and(|since| since.after(HANDOVER_TIME) < began);
        if host.elapsed(start) > if is_old { RETRY_TIME } else { HANDOVER_TIME } {
            return Err(Error::NotReady(format!("{description}: free that port, or publish another one in `ports`")));
        }
        if is_old && !std::mem::replace(&mut has_noted, true) {
            host.note(format!("note: {description}: waiting for its host to retry"));
        }
        host.sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{stub_client, test_response};
    use serde_json::{Value, json};

    /// Returns the problem that is found for a manifest, if the cluster has one blocked object of a kind.
    async fn problem(manifest: Value, plural: &'static str, mut blocked: Value) -> Option<String> {
        let report = json!({"type": "PortsBound", "status": "False", "reason": "PortBlocked", "message": "80 is taken: stop it"});
        blocked["status"] = json!({"conditions": [report]});
        blocked["metadata"]["namespace"] = json!("default");
        let api = stub_client(move |_, path| {
            let items = if path.contains(plural) { vec![&blocked] } else { Vec::new() };
            test_response(200, &json!({"metadata": {}, "items": items}).to_string())
        });
        let publishers = Publisher::of_manifests(&[Document { origin: String::new(), object: manifest }], "default");
        Reports::read(&api, &publishers).await.expect("listed").blocked.map(|blocked| blocked.description)
    }

    #[tokio::test]
    async fn a_blocked_port_counts_only_for_the_manifest_that_publishes_it() {
        let spec = json!({"containers": [{"name": "web", "ports": [{"containerPort": 80, "hostPort": 80}]}]});
        let pod = |name: &str| json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": name}}, "spec": spec});
        let found = problem(pod("web"), "pods", pod("web")).await;
        assert_eq!(found.as_deref(), Some("pod/web: a port is not published: 80 is taken"));
        assert_eq!(problem(pod("web"), "pods", pod("other")).await, None);

        for kind in ["Deployment", "StatefulSet", "DaemonSet"] {
            let workload = json!({"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": "a"}, "spec": {"template": pod("web")}});
            assert!(problem(workload.clone(), "pods", pod("web")).await.is_some(), "{kind}");
            assert_eq!(problem(workload, "pods", pod("other")).await, None, "{kind}");
        }

        for (kind, is_published) in [("LoadBalancer", true), ("NodePort", true), ("ClusterIP", false)] {
            let service =
                json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": {"type": kind}});
            assert_eq!(problem(service.clone(), "services", service).await.is_some(), is_published, "{kind}");
        }
    }
}
