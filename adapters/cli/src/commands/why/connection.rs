//! `steer why POD --to POD|SERVICE`: explains whether a connection works.

use crate::client::{self, Api, ApiRequest, Discovery};
use crate::out;
use anyhow::{bail, ensure};
use clap::Args;
use serde_json::json;
use std::collections::BTreeSet;
use steersman_application::network::connection::{self, Connection};
use steersman_application::snapshot::Snapshot;
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::{Key, Kind, Object, Protocol, Revision, Stored};

/// The flags of `why` for a connection.
#[derive(Debug, Args)]
pub(super) struct ConnectionFlags {
    /// Explain a connection from the pod to this pod/NAME or service/NAME; exit with 1 unless it works
    #[arg(long, value_name = "RESOURCE", requires = "port")]
    to: Option<String>,
    /// Namespace of --to; by default that of the pod
    #[arg(long, value_name = "NAMESPACE", requires = "to")]
    to_namespace: Option<String>,
    /// Port of --to
    #[arg(long, requires = "to", value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    /// Protocol of the connection; by default tcp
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

    /// Prints the explanation at a revision, and fails unless the connection works.
    pub(super) async fn explain(
        &self,
        api: &Api,
        connection: &Connection,
        revision: &str,
        is_json: bool,
    ) -> anyhow::Result<()> {
        let findings = connection::explain(&load(api, connection, revision).await?, connection);
        let working = findings.iter().filter(|finding| finding.works).count();
        let works = working == findings.len();
        if is_json {
            out::println(serde_json::to_string_pretty(&json!({"works": works, "findings": findings}))?)?;
        } else {
            let Connection { from, to, protocol, port } = connection;
            let verdict = match working {
                0 => "does not work".to_owned(),
                _ if works => "works".to_owned(),
                _ => format!("works with {working} of {} endpoints", findings.len()),
            };
            let kind = to.kind.info().singular;
            let lines: String = findings.iter().map(|one| format!("  {}: {}\n", one.reason, one.message)).collect();
            out::print_escaped(&format!(
                "pod/{} to {kind}/{} on {port}/{protocol}: {verdict}\n{lines}",
                from.name, to.name
            ))?;
        }
        ensure!(works, "the connection can fail");
        Ok(())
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
