//! `steer port-forward`: forwards local ports to a pod, with one WebSocket for each connection.

use crate::client::{Api, ApiRequest, TargetFlags, has_status};
use crate::out;
use crate::pods::pod_of;
use anyhow::{Context as _, bail};
use clap::Args;
use futures_util::future::select_all;
use serde_json::Value;
use std::net::IpAddr;
use std::sync::Arc;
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

/// Runs `port-forward` until it is interrupted.
///
/// # Errors
/// When a port cannot be opened, the user has no access, or the pod is gone.
pub async fn run(args: PortForward) -> anyhow::Result<()> {
    let api = Arc::new(Api::new(&args.target.client)?);
    let namespace = args.target.namespace(&api.namespace);
    let (pod, named) = pod_of(&api, &namespace, &args.what).await?;
    let name = pod["metadata"]["name"].as_str().unwrap_or_default();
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
fn resolve_port(pod: &Value, named: &Value, port: &str) -> anyhow::Result<(u16, u16)> {
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let number = |value: &Value| value.as_u64().and_then(|number| u16::try_from(number).ok());
    let in_pod = |port: &str| {
        let mut declared = list(&pod["spec"]["containers"]).into_iter().flat_map(|container| list(&container["ports"]));
        let found = port.parse().ok().or_else(|| number(&declared.find(|p| p["name"] == port)?["containerPort"]));
        found.filter(|number| *number > 0).with_context(|| format!("the pod has no port {port:?}"))
    };
    if named["kind"] != "Service" {
        return in_pod(port).map(|number| (number, number));
    }
    let is_wanted = |p: &Value| p["name"] == port || port.parse().is_ok_and(|n| number(&p["port"]) == Some(n));
    let found = list(&named["spec"]["ports"]).into_iter().find(is_wanted);
    let found = found.with_context(|| format!("the service has no port {port:?}"))?;
    let own = number(&found["port"]).unwrap_or_default();
    match &found["targetPort"] {
        Value::String(name) => Ok((own, in_pod(name)?)),
        target => Ok((own, number(target).unwrap_or(own))),
    }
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
