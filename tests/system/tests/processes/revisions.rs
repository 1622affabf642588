//! The history with `steer`, before and after a restart.

use std::process::Command;
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp, binary};

/// Returns the output of `steer` on both streams.
fn steer(up: &SteerUp, line: &str) -> String {
    let mut command = Command::new(binary());
    let output = command.args(line.split(' ')).arg("--kubeconfig").arg(up.kubeconfig()).output().expect("it starts");
    String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr)
}

#[track_caller]
fn has(text: &str, parts: &[&str]) {
    let missing: Vec<_> = parts.iter().filter(|part| !text.contains(**part)).collect();
    assert!(missing.is_empty(), "no {missing:?} in:\n{text}");
}

/// Returns the current time in the format of `--at`.
fn now() -> String {
    format!("{:.6}", jiff::Timestamp::now())
}

#[test]
fn the_history_is_readable_before_and_after_a_restart() {
    let mut up = SteerUp::start();
    let kubectl = up.kubectl();
    let revision = |name: &str| kubectl.ok(&["get", "configmap", name, "-o", "jsonpath={.metadata.resourceVersion}"]);
    kubectl.wait_for_output(super::TIMEOUT, &["get", "configmaps"], &["kube-root-ca.crt"]);
    kubectl.ok(&["create", "configmap", "menu", "--from-literal=dish=soup"]);
    let first = revision("menu");
    let soup = now();
    kubectl.ok(&["patch", "configmap", "menu", "-p", r#"{"data":{"dish":"stew"}}"#]);
    let second = revision("menu");
    let stew = now();
    kubectl.ok(&["delete", "configmap", "menu"]);
    kubectl.ok(&["create", "secret", "generic", "key", "--from-literal=a=b"]);
    kubectl.ok(&["patch", "secret", "key", "-p", r#"{"stringData":{"a":"c"}}"#]);
    for _ in 0..2 {
        has(&steer(&up, &format!("get configmaps menu --at {first}")), &["NAME", "DATA", "menu"]);
        has(&steer(&up, &format!("get configmap menu -o yaml --at {first}")), &["dish: soup"]);
        has(&steer(&up, &format!("get configmap menu -o yaml --at {second}")), &["dish: stew"]);
        has(&steer(&up, &format!("get configmap menu -o yaml --at {soup}")), &["dish: soup"]);
        has(&steer(&up, &format!("get configmap menu -o yaml --at {stew}")), &["dish: stew"]);
        has(
            &steer(&up, "get configmaps --at 9h"),
            &["the cluster did not exist at that time: it was created at 2", "s ago)"],
        );
        has(&steer(&up, "get configmap menu"), &["NotFound"]);
        has(&steer(&up, "get configmaps --at 999999"), &["Too large resource version"]);
        let history = steer(&up, "history configmap/menu");
        has(&history, &["BY", "(kubectl", "created", "data.dish: soup -> stew", "deleted"]);
        let words: Vec<_> = ["created", "soup -> stew", "deleted"].map(|word| history.find(word)).into();
        assert!(words.is_sorted(), "newest last:\n{history}");
        let secret = steer(&up, "history secret/key -o wide");
        has(&secret, &["data.a: *** -> ***"]);
        has(
            &steer(&up, &format!("diff --at {first} --to {second}")),
            &["~ configmaps/menu in default", "soup -> stew"],
        );
        let by_time = steer(&up, &format!("diff configmap --at {soup} --to {stew}"));
        has(&by_time, &["~ configmaps/menu in default", "soup -> stew", "1 object differs"]);
        has(&steer(&up, &format!("diff configmap --at {stew}")), &["- configmaps/menu in default"]);
        has(
            &steer(&up, &format!("diff configmap --at {second}")),
            &["- configmaps/menu in default", "1 object differs"],
        );
        let data = up.data();
        up.stop(Signal::TERM);
        up = SteerUp::start_with(Options { data: Some(data), ..Options::default() });
    }
}
