//! A service for several hosts, with a task that runs on one of them at a time.

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;
use serde::Deserialize;
use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;
use steersman::domain::Pod;
use steersman::functions::{Context, Registry};
use steersman::http::{TokenTable, User};
use steersman::{Cluster, Handle, Healing, Settings};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

/// The content of `service.toml`.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
struct Config {
    listen: SocketAddr,
    admin_token: String,
    node_grace_seconds: u64,
    cluster: Settings,
}

/// A pod of a StatefulSet is replaced only after it has certainly ended.
const MANIFEST: &str = "
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: billing}
spec:
  serviceName: billing
  replicas: 1
  selector: {matchLabels: {app: billing}}
  template:
    metadata: {labels: {app: billing}}
    spec: {containers: [{name: main, image: shop/billing}]}
";

async fn billing(ctx: Context, (): ()) {
    println!("billing {} starts", ctx.pod().uid);
    ctx.stopping().await;
    println!("billing {} has finished", ctx.pod().uid);
}

/// A route of the service itself.
async fn billing_node(State(cluster): State<Handle>) -> Result<String, (StatusCode, String)> {
    match cluster.get::<Pod>("default", "billing-0").await {
        Ok(pod) => Ok(pod.spec.node_name.to_string()),
        Err(error) => Err((StatusCode::SERVICE_UNAVAILABLE, error.to_string())),
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error + Send + Sync>> {
    let config: Config = toml::from_str(&std::fs::read_to_string("service.toml")?)?;
    let mut terminate = signal(SignalKind::terminate())?;
    let listener = TcpListener::bind(config.listen).await?;

    // Before the start, since the database may already have pods for this host.
    let functions = Registry::new();
    functions.register("shop/billing", billing)?;
    let node_grace = Duration::from_secs(config.node_grace_seconds);
    let cluster = Cluster::builder()
        .settings(config.cluster)
        .functions(functions)
        .healing(Healing::default().node_grace(node_grace).evacuate_after(Duration::ZERO))
        .tokens(TokenTable::new([(config.admin_token, User::master("admin"))]))
        .start()
        .await?;
    cluster.apply(MANIFEST).await?;

    let api = cluster.http();
    let router = Router::new()
        .route("/billing", get(billing_node))
        .nest_service("/cluster", api.clone())
        .with_state(cluster.handle().clone());
    let shutdown = async move {
        terminate.recv().await;
        // axum waits for every response, and a watch does not end by itself.
        api.end_streams();
    };
    println!("listening on {}", listener.local_addr()?);
    axum::serve(listener, router).with_graceful_shutdown(shutdown).await?;

    // After the last request, which may still need the cluster.
    cluster.stop().await;
    Ok(())
}
