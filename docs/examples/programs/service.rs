//! A shop for several hosts. It sends a receipt for each order, and has a task that runs on one host at a time.

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use serde::Deserialize;
use sqlx::PgPool;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use steersman::domain::Pod;
use steersman::functions::{BoxError, Context, RegisterError, Registry};
use steersman::http::{TokenTable, User};
use steersman::jobs::{JobType, Producer};
use steersman::{Cluster, Handle, Healing, Settings};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

/// The content of `service.toml`.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
struct Config {
    listen: SocketAddr,
    admin_token: String,
    database: String,
    node_grace_seconds: u64,
    cluster: Settings,
}

/// Sends the receipt for the order with this ID.
const RECEIPT: JobType<i64> = JobType::new("receipt").timeout(Duration::from_secs(30));

#[cfg_attr(test, mockall::automock)]
trait Mailer: Send + Sync {
    /// A job can run twice, so the mail provider gets a key by which it drops duplicates.
    fn send_receipt(&self, order: i64, idempotency_key: &str) -> Result<(), BoxError>;
}

struct PrintingMailer;

impl Mailer for PrintingMailer {
    fn send_receipt(&self, order: i64, idempotency_key: &str) -> Result<(), BoxError> {
        println!("receipt for order {order} sent as {idempotency_key}");
        Ok(())
    }
}

fn register_jobs(functions: &Registry, mailer: Arc<dyn Mailer>) -> Result<(), RegisterError> {
    functions.register_blocking_job(RECEIPT, move |job, order| Ok(mailer.send_receipt(order, job.id())?))
}

/// The order and its job are committed together, so there is never one without the other.
async fn insert_order(database: &PgPool, item: &str) -> Result<i64, BoxError> {
    let mut transaction = database.begin().await?;
    let insert = sqlx::query_scalar("INSERT INTO orders (item) VALUES ($1) RETURNING id").bind(item);
    let order = insert.fetch_one(&mut *transaction).await?;
    Producer::new(RECEIPT).submit(&mut transaction, order).await?;
    transaction.commit().await?;
    Ok(order)
}

async fn place_order(State(database): State<PgPool>, Path(item): Path<String>) -> Result<String, (StatusCode, String)> {
    match insert_order(&database, &item).await {
        Ok(order) => Ok(order.to_string()),
        Err(error) => Err((StatusCode::SERVICE_UNAVAILABLE, error.to_string())),
    }
}

/// A StatefulSet's pod is replaced only after it has certainly ended.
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

async fn billing_node(State(cluster): State<Handle>) -> Result<String, (StatusCode, String)> {
    match cluster.get::<Pod>("default", "billing-0").await {
        Ok(pod) => Ok(pod.spec.node_name.to_string()),
        Err(error) => Err((StatusCode::SERVICE_UNAVAILABLE, error.to_string())),
    }
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), BoxError> {
    let config: Config = toml::from_str(&std::fs::read_to_string("service.toml")?)?;
    let mut terminate = signal(SignalKind::terminate())?;
    let listener = TcpListener::bind(config.listen).await?;

    let database = PgPool::connect(&config.database).await?;

    // Register first, because the database may already have work for this host.
    let functions = Registry::new();
    register_jobs(&functions, Arc::new(PrintingMailer))?;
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
        .route("/orders/{item}", post(place_order).with_state(database))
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

    // This comes last, because requests may still need the cluster.
    cluster.shutdown(Duration::from_secs(25)).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receipt_survives_a_failure_and_a_crash() -> Result<(), BoxError> {
        let mut mailer = MockMailer::new();
        mailer.expect_send_receipt().times(1).returning(|_, _| Err("the mail server is down".into()));
        mailer.expect_send_receipt().times(1).withf(|order, _| *order == 7).returning(|_, _| Ok(()));
        let functions = Registry::new();
        register_jobs(&functions, Arc::new(mailer))?;

        let mut simulation = Cluster::builder().functions(functions).simulated_time(1).start()?;
        simulation.run(async |cluster| {
            let job = cluster.jobs(RECEIPT).submit(7).await?;
            cluster.sleep(Duration::from_millis(500)).await;
            cluster.lose_node("node-1")?;
            cluster.add_node("node-2", steersman::simulation::size(4, 8));
            Ok(job.result().await?)
        })?
    }
}
