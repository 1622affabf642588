//! Functions as pods: `kubectl` shows them like other pods, and `steer ask` and `steer send`
//! communicate with them.

use crate::{TIMEOUT, apply, cluster, each, has};
use std::process::{Command, Output};
use steersman_tests::kubectl::Kubectl;
use steersman_tests::steer::binary;
use steersman_tests::wait::eventually;

fn steer(k: &Kubectl, args: &[&str]) -> Output {
    let mut command = Command::new(binary());
    command.args(args).arg("--kubeconfig").arg(cluster().kubeconfig()).args(["--namespace", k.namespace()]);
    command.output().expect("steer runs")
}

fn steer_ok(k: &Kubectl, args: &[&str]) -> String {
    let output = steer(k, args);
    assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

fn steer_fails(k: &Kubectl, args: &[&str]) -> String {
    let output = steer(k, args);
    assert!(!output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stdout));
    String::from_utf8_lossy(&output.stderr).trim().to_owned()
}

fn pod(name: &str, function: &str, parameters: &str) -> String {
    format!(
        "apiVersion: v1\nkind: Pod\nmetadata: {{name: {name}, labels: {{app: {name}}}}}\nspec:\n  runtimeClassName: task\n  \
         containers: [{{name: main, image: {function}, args: ['{parameters}']}}]\n"
    )
}

#[test]
fn functions_handle_requests_log_and_terminate() {
    each("functions", |k| {
        apply(k, &pod("echo", "workers/echo_worker", "{\"prefix\": \"HI\"}"));
        apply(k, &pod("loud", "workers/processor_worker", "{\"operation\": \"uppercase\", \"forward_to\": \"five\"}"));
        apply(k, &pod("five", "workers/aggregator_worker", "{\"window_size\": 2}"));
        apply(k, &pod("sums", "workers/calculator_worker", "null"));
        k.ok(&["wait", "--for=condition=Ready", "pod", "--all", "--timeout=60s"]);
        assert_eq!(steer_ok(k, &["ask", "echo", "there"]), "HI: there");
        assert_eq!(steer_ok(k, &["ask", "pod/sums", r#"{"operation": "average", "operands": [1, 2, 6]}"#]), "3.0");
        assert_eq!(steer_ok(k, &["ask", "sums", r#"{"operation": "root", "operands": [4]}"#]), "null");
        assert_eq!(steer_ok(k, &["ask", "loud", "one"]), "ONE");
        assert_eq!(steer_ok(k, &["send", "loud", "two"]), "sent to loud");
        eventually_logs(k, "five", r#"{"count":2,"messages":["ONE","TWO"],"sample":"ONE"}"#);
        apply(
            k,
            "apiVersion: v1\nkind: Service\nmetadata: {name: echo}\nspec: {selector: {app: echo}, ports: [{port: 80}]}\n",
        );
        k.wait_for(TIMEOUT, "endpoints/echo", "{.subsets[0].addresses[0].targetRef.name}", "echo");
        eventually(TIMEOUT, "the service answers", || {
            let output = steer(k, &["ask", "service/echo", "7"]);
            (String::from_utf8_lossy(&output.stdout).trim() == "HI: 7")
                .then_some(())
                .ok_or_else(|| format!("{output:?}"))
        });
        let form = steer_fails(k, &["ask", "sums", "nonsense"]);
        has(&form, "the message is not a valid Calculation: ");
        has(&steer_fails(k, &["ask", "nobody", "x"]), "pods \"nobody\" not found");
        has(&steer_fails(k, &["ask", "deployment/x"]), "use NAME, pod/NAME or service/NAME");
        k.ok(&["delete", "pod", "echo", "--timeout=30s"]);
        has(&steer_fails(k, &["ask", "service/echo", "x"]), "has no ready worker");
    });
}

fn eventually_logs(k: &Kubectl, pod: &str, words: &str) {
    eventually(TIMEOUT, words, || {
        let logs = k.ok(&["logs", pod]);
        logs.contains(words).then_some(()).ok_or(logs)
    });
}

#[test]
fn a_function_that_cannot_start_says_why() {
    each("functions-bad", |k| {
        apply(k, &pod("typo", "workers/echo_wroker", "{}"));
        apply(k, &pod("odd", "workers/echo_worker", "{\"prefx\": \"HI\"}"));
        for (pod, words) in [("typo", "did you mean"), ("odd", "unknown field `prefx`")] {
            eventually(TIMEOUT, words, || {
                let text = k.ok(&["get", "pod", pod, "--output", "json"]);
                text.contains(words).then_some(()).ok_or(text)
            });
        }
    });
}
