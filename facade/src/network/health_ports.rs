//! The `healthCheckNodePort` of Services, at which a load balancer asks whether this host has endpoints.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;
use steersman_network::proxy::ServiceKey;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Delay after a failed bind or accept. Another network process of this host may have the port.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// Time for one request.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Concurrent requests of one port. Further ones wait in the backlog.
const MAX_REQUESTS: usize = 16;

/// For each Service its port, and the number of its ready endpoints on this host.
#[derive(Debug, Default)]
pub(super) struct HealthPorts(BTreeMap<ServiceKey, (u16, watch::Sender<usize>)>);

impl HealthPorts {
    /// Sets the port of a Service, which is 0 if it has none.
    pub(super) fn set(&mut self, key: &ServiceKey, port: u16, endpoints: usize) {
        let before = self.0.remove(key).filter(|(before, _)| *before == port);
        if port == 0 {
            return;
        }
        let (_, count) = before.unwrap_or_else(|| {
            let (count, mut counted) = watch::channel(endpoints);
            let serving = serve(key.clone(), port, counted.clone());
            crate::live::spawn(async move {
                tokio::select! {
                    () = serving => {}
                    _removed = async { counted.wait_for(|_| false).await.is_err() } => {}
                }
            });
            (port, count)
        });
        count.send_replace(endpoints);
        self.0.insert(key.clone(), (port, count));
    }
}

async fn serve(key: ServiceKey, port: u16, endpoints: watch::Receiver<usize>) {
    let mut requests = JoinSet::new();
    loop {
        if let Ok(listener) = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await {
            while let Ok((client, _)) = listener.accept().await {
                requests.spawn(tokio::time::timeout(TIMEOUT, respond(client, key.clone(), *endpoints.borrow())));
                if requests.len() >= MAX_REQUESTS {
                    requests.join_next().await;
                }
            }
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Responds to any request as kube-proxy does.
async fn respond(mut client: TcpStream, key: ServiceKey, endpoints: usize) -> std::io::Result<()> {
    let mut request = [0; 1024];
    let _length = client.read(&mut request).await?;
    let status = if endpoints > 0 { "200 OK" } else { "503 Service Unavailable" };
    let service = serde_json::json!({"namespace": &*key.namespace, "name": &*key.name});
    let body =
        serde_json::json!({"service": service, "localEndpoints": endpoints, "serviceProxyHealthy": true}).to_string();
    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Type: application/json\r\nX-Load-Balancing-Endpoint-Weight: {endpoints}\r\n\
         Content-Length: {}\r\nConnection: close\r\n\r\n",
        body.len()
    );
    client.write_all((head + &body).as_bytes()).await?;
    client.shutdown().await?;
    // Closing with unread bytes would reset the connection.
    while client.read(&mut request).await? > 0 {}
    Ok(())
}
