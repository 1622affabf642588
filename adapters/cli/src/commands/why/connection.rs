//! `steer why POD --to POD|SERVICE`: explains whether a connection works.

use super::verdict::{basis, untried_lines, without_failure};
use crate::client::{self, Api, ApiRequest, Discovery, has_status};
use crate::out;
use anyhow::{bail, ensure};
use clap::Args;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeSet;
use steersman_application::gateway::ENTRY_NAMESPACE;
use steersman_application::network::connection::{self, Connection, Finding, Reachability};
use steersman_application::network::trial::{Outcome, Trial};
use steersman_application::snapshot::Snapshot;
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::{Key, Kind, Object, Protocol, Revision, Stored};

/// The flags of `why` for a connection.
#[derive(Debug, Args)]
pub(super) struct ConnectionFlags {
    /// Diagnose a connection from the pod to this pod/NAME or service/NAME, and exit with 1 unless it works
    #[arg(long, value_name = "RESOURCE", requires = "port")]
    to: Option<String>,
    /// Namespace of the --to target. Default: the pod's namespace
    #[arg(long, value_name = "NAMESPACE", requires = "to")]
    to_namespace: Option<String>,
    /// Port on the --to target
    #[arg(long, requires = "to", value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    /// Protocol to connect with. Default: tcp
    #[arg(long, requires = "to", value_parser = ["tcp", "udp"], ignore_case = true)]
    protocol: Option<String>,
}

impl ConnectionFlags {
    pub(super) fn is_set(&self) -> bool {
        self.to.is_some()
    }

    /// Returns the connection from a pod; `None`: the flags name none.
    pub(super) fn connection(&self, from: Option<Key>, discovery: &Discovery) -> anyhow::Result<Option<Connection>> {
        let Some((to, port)) = self.to.clone().zip(self.port) else { return Ok(None) };
        let Some(from) = from else { bail!("a connection starts at a pod: write `steer why pod/NAME --to {to}`") };
        let (resource, name) = client::resolve_one(&[to], discovery)?;
        let Some(kind) = [Kind::Pod, Kind::Service].into_iter().find(|kind| resource.is("", kind.info().kind)) else {
            bail!("--to takes pod/NAME or service/NAME");
        };
        let to = Key::new(kind, self.to_namespace.as_deref().unwrap_or(&from.namespace), &name);
        let is_udp = self.protocol.as_ref().is_some_and(|protocol| protocol.eq_ignore_ascii_case("udp"));
        Ok(Some(Connection { from, to, protocol: if is_udp { Protocol::Udp } else { Protocol::Tcp }, port }))
    }

    /// Prints the explanation at a revision, and fails if it finds an obstacle.
    pub(super) async fn explain(
        &self,
        api: &Api,
        connection: &Connection,
        revision: &str,
        is_json: bool,
    ) -> anyhow::Result<()> {
        let mut reachability = connection::reachability_of(&load(api, connection, revision).await?, connection);
        for (node, trials) in reachability.trials() {
            let outcomes = if revision.is_empty() {
                try_from(api, &connection.from, &trials).await
            } else {
                Err("connections cannot be tested at a past time".into())
            };
            reachability.record(&node, outcomes);
        }
        let derived = reachability.derived.iter().map(|finding| Checked { finding, tried: false });
        let findings: Vec<Checked<'_>> =
            derived.chain(reachability.tried.iter().map(|finding| Checked { finding, tried: true })).collect();
        let works = findings.iter().all(|checked| checked.finding.works);
        if is_json {
            let result = json!({"works": works, "findings": findings, "untried": reachability.untried});
            out::println(serde_json::to_string_pretty(&result)?)?;
        } else {
            let Connection { from, to, protocol, port } = connection;
            let kind = to.kind.info().singular;
            let mut text =
                format!("pod/{} to {kind}/{} on {port}/{protocol}: {}\n", from.name, to.name, verdict(&reachability));
            for Checked { finding, tried } in findings {
                text += &format!("  {}: {} {}\n", finding.reason, finding.message, basis(tried));
            }
            out::print_escaped(&(text + &untried_lines(&reachability.untried)))?;
        }
        ensure!(works, "the connection can fail");
        Ok(())
    }
}

#[derive(Serialize)]
struct Checked<'a> {
    #[serde(flatten)]
    finding: &'a Finding,
    /// False if the finding only follows from the objects.
    tried: bool,
}

fn verdict(reachability: &Reachability) -> String {
    let open = reachability.derived.iter().filter(|finding| finding.works).count();
    let has_connected = reachability.tried.iter().any(|finding| finding.works);
    let has_failed = reachability.tried.iter().any(|finding| !finding.works);
    if open == 0 || (has_failed && !has_connected) {
        "does not work".into()
    } else if has_failed {
        "fails on some paths".into()
    } else if open < reachability.derived.len() {
        format!("fails with {} of {} endpoints", reachability.derived.len() - open, reachability.derived.len())
    } else {
        without_failure(&reachability.untried).into()
    }
}

/// The response to trials. It has one of its fields.
#[derive(Deserialize)]
struct Tried {
    outcomes: Option<Vec<Outcome>>,
    #[serde(default)]
    reason: String,
}

/// Returns the outcomes of trials from a pod, or the reason why there are none.
async fn try_from(api: &Api, pod: &Key, trials: &[Trial]) -> Result<Vec<Outcome>, String> {
    let request = ApiRequest::post("/apis/steersman.io/v1/trials", &json!(trials));
    let request = request.query("namespace", pod.namespace.as_str()).query("pod", pod.name.as_str());
    match api.json(request).await {
        Ok(response) => {
            let tried: Tried = serde_json::from_value(response).map_err(|error| error.to_string())?;
            tried.outcomes.ok_or(tried.reason)
        }
        Err(error) if has_status(&error, 404) => {
            Err("the server cannot run checks on nodes: Kubernetes lacks this feature".into())
        }
        Err(error) => Err(format!("{error:#}")),
    }
}

/// Reads the objects that decide on a connection.
async fn load(api: &Api, connection: &Connection, revision: &str) -> anyhow::Result<Snapshot> {
    let get = |path: String| ApiRequest::get(path).at(revision);
    let mut objects = Vec::new();
    let mut lists = vec![
        (Kind::Node, "/api/v1/nodes".to_owned()),
        (Kind::RuntimeClass, "/apis/node.k8s.io/v1/runtimeclasses".to_owned()),
    ];
    for namespace in BTreeSet::from([&connection.from.namespace, &connection.to.namespace]) {
        objects.push(Object::from_value(
            Kind::Namespace,
            api.json(get(format!("/api/v1/namespaces/{namespace}"))).await?,
        )?);
        lists.push((Kind::Pod, format!("/api/v1/namespaces/{namespace}/pods")));
        let policies = get(format!("/apis/networking.k8s.io/v1/namespaces/{namespace}/networkpolicies"));
        for policy in api.list(&policies).await? {
            objects.push(NETWORK_POLICY.object(policy)?);
        }
    }
    // Rules select the gateway by the labels of this namespace. Without them, they are matched against its name.
    if let Ok(namespace) = api.json(get(format!("/api/v1/namespaces/{ENTRY_NAMESPACE}"))).await {
        objects.push(Object::from_value(Kind::Namespace, namespace)?);
    }
    if connection.to.kind == Kind::Service {
        let namespace = &connection.to.namespace;
        lists.push((Kind::Service, format!("/api/v1/namespaces/{namespace}/services")));
        lists.push((Kind::EndpointSlice, format!("/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices")));
    }
    for (kind, path) in lists {
        for item in api.list(&get(path)).await? {
            objects.push(Object::from_value(kind, item)?);
        }
    }
    let mut snapshot = Snapshot::default();
    for object in objects {
        snapshot.put(&Stored::new(object.key(), Revision::default(), object));
    }
    Ok(snapshot)
}
