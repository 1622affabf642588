//! A real Prometheus scrapes `/metrics`, with a client certificate and with a bearer token.

use super::{Options, SteerUp, TIMEOUT, Web, fetch, serve, version};
use base64::Engine as _;
use serde_json::{Value, json};
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use steersman_tests::agent::Agent;
use steersman_tests::prometheus::{Prometheus, program};

/// Writes the certificates of a kubeconfig to files and returns Prometheus' `tls_config`.
fn tls(kubeconfig: &Path, dir: &Path) -> Value {
    let text = std::fs::read_to_string(kubeconfig).expect("a kubeconfig");
    let file = |field: &str| {
        let line = text.lines().find_map(|line| line.trim().trim_start_matches("- ").strip_prefix(field));
        let data = line.unwrap_or_else(|| panic!("no {field} in {text}")).trim_matches([':', ' ', '"']);
        let path = dir.join(field);
        std::fs::write(&path, base64::engine::general_purpose::STANDARD.decode(data).expect("base64"))
            .expect("written");
        path
    };
    json!({"ca_file": file("certificate-authority-data"), "cert_file": file("client-certificate-data"),
        "key_file": file("client-key-data")})
}

/// Checks a text with Debian's `promtool`.
fn check(args: &[&str], text: &str) {
    let mut command = Command::new(program("promtool"));
    command.arg("check").args(args).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("promtool starts");
    child.stdin.take().expect("piped").write_all(text.as_bytes()).expect("it reads");
    let output = child.wait_with_output().expect("it ends");
    let printed = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&printed));
}

/// Returns the code blocks of a language in the guide.
fn guide_blocks(form: &str) -> Vec<&'static str> {
    let guide = include_str!("../../../../docs/guides/metrics.md");
    let blocks = guide.split("```").skip(1).step_by(2);
    blocks.filter_map(|block| block.strip_prefix(form)?.strip_prefix('\n')).collect()
}

#[test]
fn prometheus_scrapes_the_metrics_of_every_node() {
    let dir = tempfile::tempdir().expect("a folder");
    let tokens = dir.path().join("tokens.csv");
    std::fs::write(&tokens, "watcher-secret,prometheus,1,system:monitoring\n").expect("written");
    let tokens = tokens.to_str().expect("a text");
    let words = ["--default-runtime", "process", "--usage-window", "1", "--token-auth-file", tokens];
    let up = SteerUp::start_with(Options::with(&words));
    let k = up.kubectl();
    let address = serve(&k, &Web { version: &version("read"), ..Web::named("web") });
    let _far = Agent::join(&up, "far");

    let target = up.url().trim_start_matches("https://");
    let tls = tls(up.kubeconfig(), dir.path());
    let job = |name: &str, how: Value| {
        let mut job = json!({"job_name": name, "scheme": "https", "static_configs": [{"targets": [target]}]});
        job.as_object_mut().expect("an object").extend(how.as_object().expect("an object").clone());
        job
    };
    let token = json!({"authorization": {"credentials": "watcher-secret"}, "tls_config": {"ca_file": tls["ca_file"]}});
    let prometheus = Prometheus::start(&json!([job("certificate", json!({"tls_config": tls})), job("token", token)]));
    prometheus.wait_for(TIMEOUT, "up{job='token'}", |up| up == 1.0);
    prometheus.wait_for(TIMEOUT, "up{job='certificate'}", |up| up == 1.0);
    let query = |expression: &str| expression.replace("{", "{job='token',");
    let becomes = |expression: &str, wanted: fn(f64) -> bool| prometheus.wait_for(TIMEOUT, &query(expression), wanted);
    becomes("sum(apiserver_request_total{resource='pods',code='200'})", |count| count > 0.0);
    becomes("sum(apiserver_request_duration_seconds_count{verb='GET'})", |count| count > 0.0);
    becomes("sum(scheduler_schedule_attempts_total{result='scheduled'})", |pods| pods >= 1.0);
    becomes("sum(workqueue_work_duration_seconds_count{name='deployment-controller'})", |looks| looks >= 1.0);
    becomes("apiserver_storage_objects{resource='deployments.apps'}", |count| count == 1.0);
    becomes("sum(kube_node_status_condition{condition='Ready',status='true'})", |ready| ready == 2.0);
    becomes("steersman_pods{phase='Running'}", |pods| pods >= 1.0);
    becomes("sum(container_memory_working_set_bytes{pod=~'web-.*'})", |bytes| bytes > 100_000.0);
    becomes("sum(container_cpu_usage_seconds_total{pod=~'web-.*'})", |seconds| seconds > 0.0);
    becomes("steersman_build_info{node='far'}", |one| one == 1.0);
    let before = prometheus
        .query(&query("sum(steersman_service_connections_total{service='web'})"))
        .expect("the query succeeds");
    fetch(address).expect("it answers");
    let before = before.first().map_or(0.0, |(_, count)| *count);
    prometheus.wait_for(TIMEOUT, &query("sum(steersman_service_connections_total{service='web'})"), |now| now > before);

    check(&["metrics"], &k.ok(&["get", "--raw", "/metrics"]));
    let rules = guide_blocks("yaml").into_iter().find(|block| block.starts_with("groups:")).expect("alerts");
    let file = dir.path().join("rules.yaml");
    std::fs::write(&file, rules).expect("written");
    check(&["rules", file.to_str().expect("a text")], "");
    let alerts = rules.lines().filter_map(|line| line.trim().strip_prefix("expr: "));
    for expression in guide_blocks("promql").into_iter().flat_map(str::lines).chain(alerts) {
        prometheus.query(expression).unwrap_or_else(|reason| panic!("{expression}: {reason}"));
    }
}
