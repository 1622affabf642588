//! `steer port-forward`: forwards local ports to a pod, with one WebSocket for each connection.

use crate::client::{Api, ApiRequest, TargetFlags, has_status};
use crate::out;
use crate::pods::pod_of;
use anyhow::{Context as _, bail};
use clap::Args;
use futures_util::future::select_all;
use serde::Deserialize;
use std::net::IpAddr;
use std::sync::Arc;
use steersman_domain::views::{Verbatim, decode, if_valid};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

const DATA: u8 = 0;
const ERROR: u8 = 1;

/// The arguments of `port-forward`.
#[derive(Debug, Args)]
pub struct PortForward {
    /// POD, or TYPE/NAME to use one of that object's pods
    #[arg(value_name = "RESOURCE")]
    what: String,
    /// PORT, LOCAL:PORT, or :PORT to pick a free local port. PORT can be a number or a name
    #[arg(value_name = "PORTS", required = true)]
    ports: Vec<String>,
    #[command(flatten)]
    target: TargetFlags,
    /// Local address to listen on
    #[arg(long, value_name = "IP", default_value = "127.0.0.1")]
    address: IpAddr,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Pod {
    metadata: Metadata,
    spec: PodSpec,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Metadata {
    name: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PodSpec {
    containers: Vec<Container>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Container {
    ports: Vec<ContainerPort>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ContainerPort {
    name: Verbatim,
    #[serde(deserialize_with = "if_valid")]
    container_port: Option<u16>,
}

/// The object that the user named. Its spec is only read if it is a Service.
#[derive(Default, Deserialize)]
#[serde(default)]
struct NamedObject {
    kind: String,
    spec: ServiceSpec,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ServiceSpec {
    ports: Vec<ServicePort>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ServicePort {
    name: Verbatim,
    #[serde(deserialize_with = "if_valid")]
    port: Option<u16>,
    target_port: Verbatim,
}

/// Runs `port-forward` until it is interrupted.
///
/// # Errors
/// When a port cannot be opened, the user has no access, or the pod is gone.
pub async fn run(args: PortForward) -> anyhow::Result<()> {
    let api = Arc::new(Api::new(&args.target.client)?);
    let namespace = args.target.namespace(&api.namespace);
    let (pod, named) = pod_of(&api, &namespace, &args.what).await?;
    let pod: Pod = decode(&pod);
    let named: NamedObject = decode(&named);
    let name = &pod.metadata.name;
    let mut listeners = Vec::new();
    for ports in &args.ports {
        let (local, remote) = ports.split_once(':').map_or((None, ports.as_str()), |(l, r)| (Some(l), r));
        let (number, target) = resolve_port(&pod, &named, remote)?;
        let local = match local {
            None => number,
            Some("") => 0,
            Some(local) => local.parse().with_context(|| format!("invalid local port {local:?}"))?,
        };
        let listener = TcpListener::bind((args.address, local)).await;
        let listener = listener.with_context(|| format!("cannot listen on port {local} of {}", args.address))?;
        out::println(format!("Forwarding from {} -> {target}", listener.local_addr()?))?;
        let call = ApiRequest::get(format!("/api/v1/namespaces/{namespace}/pods/{name}/portforward"));
        listeners.push(Box::pin(serve(api.clone(), listener, call.query("ports", target.to_string()))));
    }
    select_all(listeners).await.0
}

/// Returns the number of a port, and the pod's port behind it. They differ for the port of a service.
fn resolve_port(pod: &Pod, named: &NamedObject, port: &str) -> anyhow::Result<(u16, u16)> {
    if named.kind != "Service" {
        return pod_port(pod, port).map(|number| (number, number));
    }
    let number: Option<u16> = port.parse().ok();
    let found =
        named.spec.ports.iter().find(|it| it.name.as_str() == Some(port) || number.is_some() && it.port == number);
    let found = found.with_context(|| format!("the service has no port {port:?}"))?;
    let own = found.port.unwrap_or_default();
    match found.target_port.as_str() {
        Some(name) => Ok((own, pod_port(pod, name)?)),
        None => Ok((own, found.target_port.as_number().unwrap_or(own))),
    }
}

/// Resolves a port number, or the name of a container port.
fn pod_port(pod: &Pod, port: &str) -> anyhow::Result<u16> {
    let mut declared = pod.spec.containers.iter().flat_map(|container| &container.ports);
    let found = port.parse().ok().or_else(|| declared.find(|it| it.name.as_str() == Some(port))?.container_port);
    found.filter(|number| *number > 0).with_context(|| format!("the pod has no port {port:?}"))
}

async fn serve(api: Arc<Api>, listener: TcpListener, call: ApiRequest) -> anyhow::Result<()> {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => drop(connections.spawn(forward(api.clone(), call.clone(), accepted?.0))),
            Some(ended) = connections.join_next() => match ended? {
                // No later connection would succeed.
                Err(error) if [401, 403, 404].into_iter().any(|code| has_status(&error, code)) => return Err(error),
                Err(error) => out::eprintln(format!("error: {error:#}")),
                Ok(()) => {}
            },
        }
    }
}

async fn forward(api: Arc<Api>, call: ApiRequest, mut local: TcpStream) -> anyhow::Result<()> {
    local.set_nodelay(true)?;
    let (mut sender, mut receiver) = api.channels(&call, "v4.channel.k8s.io").await?;
    let (mut reader, mut writer) = local.split();
    let to_pod = async {
        let mut buffer = vec![0; 32 * 1024];
        while let Ok(length @ 1..) = reader.read(&mut buffer).await {
            sender.send(DATA, &buffer[..length]).await;
        }
        sender.end(DATA).await;
        std::future::pending().await
    };
    let from_pod = async {
        // Both channels start with the number of the port.
        for _ in [DATA, ERROR] {
            receiver.next().await?;
        }
        while let Some((channel, data)) = receiver.next().await? {
            if channel == ERROR {
                bail!("{}", String::from_utf8_lossy(&data));
            }
            if writer.write_all(&data).await.is_err() {
                break;
            }
        }
        Ok(())
    };
    tokio::select! {
        never = to_pod => never,
        result = from_pod => result,
    }
}
