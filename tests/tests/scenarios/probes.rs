//! Propagation of probe results to load balancing, driven by events only, so that no time passes in
//! between.

use std::sync::{Arc, Mutex};
use std::time::Duration;
use steersman::simulation::Simulation;
use steersman_domain::ports::Change;
use steersman_domain::{EndpointSlice, Pod};

/// Time and object of a readiness change, and the new value.
type Flip = (Duration, &'static str, bool);

const WEB: &str = "
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}, annotations: {steersman.io/simulated-unwell-after: 33s}}
spec:
  containers:
  - name: main
    image: web
    readinessProbe: {tcpSocket: {port: 80}, initialDelaySeconds: 4, periodSeconds: 10, failureThreshold: 1}
";

#[test]
fn probe_results_reach_the_endpoints_without_delay() {
    let seen: Arc<Mutex<Vec<Flip>>> = Arc::default();
    let notes = seen.clone();
    let observe = move |at: Duration, change: &Change| {
        let Change::Put { after, .. } = change else { return };
        let pod = after.typed::<Pod>().map(|pod| ("pod", pod.is_ready()));
        let slice = after.typed::<EndpointSlice>().filter(|slice| slice.metadata.name.starts_with("web"));
        let slice = slice.map(|slice| {
            let ready = slice.endpoints.iter().any(|endpoint| endpoint.conditions.ready == Some(true));
            ("endpoints", ready)
        });
        let mut notes = notes.lock().expect("no holder panics");
        for (who, ready) in pod.into_iter().chain(slice) {
            let last = notes.iter().rfind(|(_, of, _)| *of == who).is_some_and(|(.., last)| *last);
            if last != ready {
                notes.push((at, who, ready));
            }
        }
    };
    let mut simulation = Simulation::builder().observe(observe).start().expect("starts");
    let done = simulation.run(async |cluster| {
        cluster.apply(WEB).await.expect("good");
        cluster.sleep(Duration::from_secs(60)).await;
    });
    done.expect("it goes on");
    let secs = Duration::from_secs;
    let expected = [
        // It starts within a second, and is probed after the initial delay and then every ten
        // seconds.
        (secs(5), "pod", true),
        (secs(5), "endpoints", true),
        (secs(35), "pod", false),
        (secs(35), "endpoints", false),
    ];
    assert_eq!(*seen.lock().expect("no holder panics"), expected);
}
