//! Time from a failed readiness probe to the removal of the pod from its services.

use crate::client::Target;
use crate::{median, steer};
use parking_lot::Mutex;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const ROUNDS: usize = 15;

/// Responds to probes as configured, and records the time of the first failure.
#[derive(Default)]
struct ProbeTarget {
    unhealthy: AtomicBool,
    failed_at: Mutex<Option<Instant>>,
}

impl ProbeTarget {
    fn open(self: &Arc<Self>) -> u16 {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let port = listener.local_addr().expect("bound").port();
        let probed = self.clone();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let _head = stream.read(&mut [0; 1024]);
                let unhealthy = probed.unhealthy.load(Ordering::SeqCst);
                if unhealthy {
                    probed.failed_at.lock().get_or_insert_with(Instant::now);
                }
                let status = if unhealthy { "503 Unwell" } else { "200 OK" };
                let _sent = write!(stream, "HTTP/1.1 {status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
            }
        });
        port
    }

    fn set(&self, unhealthy: bool) {
        *self.failed_at.lock() = None;
        self.unhealthy.store(unhealthy, Ordering::SeqCst);
    }

    fn failed_at(&self) -> Instant {
        self.failed_at.lock().expect("a probe has failed")
    }
}

/// Returns whether the service responds to a request.
fn responds(service: SocketAddr) -> bool {
    let ask = || {
        let mut stream = TcpStream::connect(service)?;
        stream.write_all(b"GET / HTTP/1.1\r\nhost: web\r\nconnection: close\r\n\r\n")?;
        let mut response = Vec::new();
        stream.read_to_end(&mut response)?;
        std::io::Result::Ok(response.starts_with(b"HTTP/1.1 200"))
    };
    ask().unwrap_or(false)
}

fn until(description: &str, holds: impl Fn() -> bool) -> Instant {
    let begin = Instant::now();
    while !holds() {
        assert!(begin.elapsed() < Duration::from_secs(30), "not within 30 s: {description}");
    }
    Instant::now()
}

/// Prints the delay between the failed probe and the removal of the pod from the proxy and the
/// EndpointSlice.
pub(crate) fn unready() {
    let probed = Arc::new(ProbeTarget::default());
    let port = probed.open();
    let steer = steer(&["--default-runtime", "process"]);
    let kubectl = steer.kubectl();
    let manifest = format!(
        r#"
apiVersion: v1
kind: Pod
metadata: {{name: web, labels: {{app: web}}}}
spec:
  containers:
  - name: c
    command: [steer, example, http, --port, "8080"]
    ports: [{{containerPort: 8080}}]
    readinessProbe: {{httpGet: {{host: 127.0.0.1, port: {port}}}, periodSeconds: 1, failureThreshold: 1}}
---
apiVersion: v1
kind: Service
metadata: {{name: web}}
spec: {{selector: {{app: web}}, ports: [{{port: 8080}}]}}
"#
    );
    kubectl.ok_with(&["apply", "-f", "-"], &manifest);
    let service = kubectl.service_address("web", 8080);
    let target = Target::new(steer.kubeconfig());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let mut proxy = Vec::new();
    let mut slice = Vec::new();
    for _ in 0..ROUNDS {
        until("the service answers", || responds(service));
        let mut watch = runtime.block_on(async { target.connect().await });
        runtime.block_on(watch.start_request("/apis/discovery.k8s.io/v1/endpointslices?watch=1"));
        runtime.block_on(watch.read_until("\"ready\":true"));
        probed.set(true);
        let refused = std::thread::spawn(move || until("the service refuses", || !responds(service)));
        runtime.block_on(watch.read_until("\"ready\":false"));
        let written = Instant::now();
        let refused = refused.join().expect("it refuses");
        proxy.push((refused - probed.failed_at()).as_secs_f64() * 1000.0);
        slice.push((written - probed.failed_at()).as_secs_f64() * 1000.0);
        probed.set(false);
    }
    let max = |times: &[f64]| times.iter().copied().fold(0.0, f64::max);
    println!(
        "unready: after the failing answer of a probe the proxy leaves the pod out within {:.1} ms ({:.1} at most of \
         {ROUNDS}), a watch delivers its EndpointSlice after {:.1} ms ({:.1} at most)",
        median(proxy.clone()),
        max(&proxy),
        median(slice.clone()),
        max(&slice)
    );
}
