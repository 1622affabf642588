//! The time from the first failed request of a site to its alert, with the server's own loops and default intervals.

use crate::fixture::{TestEnv, pod};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use steersman_application::client::{Client as _, WriteOptions};
use steersman_application::gateway::{Entry, Rule, Source};
use steersman_application::releases::Count;
use steersman_domain::ports::{Clock as _, Family, Meter, Page, Value as Figure};
use steersman_domain::{Kind, Resource as _, Secret};
use steersman_http::{ApiService, FindingsSettings, ServiceConfig, record_trends};
use steersman_store::SingleMemberGroup;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::TcpListener;

/// The seconds within which the documents promise an alert.
const PROMISE: u64 = 60;
/// The seconds between two reports of a joined node, whose counts are the latest to arrive.
const REPORT_INTERVAL: u64 = 10;
/// The seconds for which the site works. Its pod counts as settled after them.
const HEALTHY: u64 = 60;
/// The real time in which a request that has been sent must arrive.
const DEADLINE: Duration = Duration::from_secs(30);
/// More than the number of times that one step of the loops passes between the runtime and its blocking thread.
const HANDOVERS: usize = 8;

/// The last report of a gateway with one route.
#[derive(Default)]
struct Gateway(Mutex<Count>);

impl Meter for Gateway {
    fn read(&self, page: &mut dyn Page) {
        let Count { requests, failures } = *self.0.lock().expect("no holder panics");
        let route = [("kind", "Ingress"), ("namespace", "default"), ("name", "shop")];
        let service = [("service_namespace", "default"), ("service", "web")];
        for name in ["requests", "recent_requests", "service_requests"] {
            page.family(&Family::counter(&format!("steersman_gateway_{name}"), ""), &mut |series| {
                for (code, count) in [("2xx", requests - failures), ("5xx", failures)] {
                    series.put(&[&route[..], &service[..], &[("code", code)]].concat(), Figure::Count(count));
                }
            });
        }
    }
}

async fn set_status(env: &TestEnv, object: &str, status: Value) {
    let body = json!({"status": status}).to_string().into_bytes();
    let headers = [("content-type", "application/merge-patch+json")];
    let response = env.send("PATCH", &format!("{object}/status"), &headers, body).await;
    assert!(response.code.is_success(), "{response:?}");
}

/// Creates a site whose objects are healthy, with all that controllers and its node would write.
async fn create_site(env: &TestEnv) {
    env.node("n1", 1000).await;
    set_status(env, "/api/v1/nodes/n1", json!({"conditions": [{"type": "Ready", "status": "True"}]})).await;
    let labels = json!({"app": "web"});
    let mut web = pod("web", 100);
    web["metadata"]["labels"] = labels.clone();
    web["spec"]["nodeName"] = "n1".into();
    env.create(Kind::Pod, web).await;
    let ready = json!([{"type": "Ready", "status": "True", "lastTransitionTime": env.clock.now()}]);
    let status = json!({"phase": "Running", "podIP": "192.0.2.2", "conditions": ready});
    set_status(env, "/api/v1/namespaces/default/pods/web", status).await;
    let spec = json!({"selector": labels, "ports": [{"port": 80}]});
    env.create(Kind::Service, json!({"metadata": {"name": "web"}, "spec": spec})).await;

    let ingresses = "/apis/networking.k8s.io/v1/namespaces/default/ingresses";
    let spec = json!({"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}});
    env.request("POST", ingresses, json!({"metadata": {"name": "shop"}, "spec": spec})).await;
    set_status(env, &format!("{ingresses}/shop"), json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}})).await;
    let source = Source::parse("Ingress/default/shop").expect("a source");
    let entry = Entry { source, rules: vec![Rule::default()], ..Entry::default() }.encode(&[]);
    env.api.create(Secret::into_object(Arc::new(entry)), &WriteOptions::default()).await.expect("it is valid");
}

/// Waits until the loops sleep again. The runtime has one blocking thread, so a job waits there for all earlier ones.
async fn settle() {
    for _ in 0..HANDOVERS {
        tokio::task::yield_now().await;
        tokio::task::spawn_blocking(|| ()).await.expect("it does nothing");
    }
}

/// Plays one request a second, which fail after some second, and stops the clock when the promised time is over.
/// Returns the first request to the webhook.
async fn first_alert(last_success: u64) -> Option<String> {
    let env = TestEnv::new().await;
    create_site(&env).await;
    let webhook = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let mut settings = FindingsSettings::default();
    settings.webhooks.push(format!("http://{}", webhook.local_addr().expect("bound")).parse().expect("a webhook"));
    let gateway = Arc::new(Gateway::default());
    let config = ServiceConfig::default();
    config.meters.add_of_node("n1", gateway.clone());
    let service = ApiService::builder(env.api.clone(), config).findings(settings).build();
    tokio::spawn(service.send_findings(Arc::new(SingleMemberGroup::new("a", env.clock.clone()))));
    tokio::spawn(record_trends(service, None));
    settle().await;
    for second in 1..=last_success + PROMISE {
        // Each report comes just after a sample of the server, so that it waits as long as it can.
        if second % REPORT_INTERVAL == 1 {
            let count = Count { requests: second, failures: second.saturating_sub(last_success) };
            *gateway.0.lock().expect("no holder panics") = count;
        }
        env.clock.advance(Duration::from_secs(1));
        settle().await;
    }
    let receive = async {
        let mut request = Vec::new();
        let (stream, _) = webhook.accept().await.expect("a connection");
        // The first brace that closes is that of the labels or of the annotations, which both name the finding.
        BufReader::new(stream).read_until(b'}', &mut request).await.expect("a request");
        String::from_utf8_lossy(&request).into_owned()
    };
    tokio::time::timeout(DEADLINE, receive).await.ok()
}

#[test]
#[cfg_attr(not(optimised), ignore = "slow")]
fn a_site_that_responds_with_500_is_an_alert_within_a_minute() {
    // The outage begins in each second between two diagnoses.
    for last_success in HEALTHY..HEALTHY + FindingsSettings::default().interval.as_secs() {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().max_blocking_threads(1).build().expect("a runtime");
        let alert = runtime.block_on(first_alert(last_success));
        let alert = alert.unwrap_or_else(|| panic!("no alert for an outage after second {last_success}"));
        assert!(alert.contains("RequestsFail") || alert.contains("got a 5xx status"), "{last_success}: {alert}");
    }
}
