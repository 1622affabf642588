//! `kubectl exec`, `cp`, `attach`, `debug` and `port-forward`, and the proxy. kubectl 1.20 speaks
//! SPDY, and newer ones speak WebSocket.

use crate::{TIMEOUT, apply, cluster, each, has};
use serde_json::json;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use steersman_tests::agent::Agent;
use steersman_tests::kubectl::{Kubectl, Running};
use steersman_tests::manifests::example_pod;
use steersman_tests::process::find_by_args;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::{eventually, until};

/// Starts the pod `web`, which serves HTTP on port 8080 and has a volume at `/data`.
fn start_web(k: &Kubectl) {
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web", "labels": {"app": "web"}}, "spec": {
        "runtimeClassName": "process", "terminationGracePeriodSeconds": 1, "volumes": [{"name": "v", "emptyDir": {}}],
        "containers": [{"name": "main", "image": "none", "ports": [{"name": "http", "containerPort": 8080}],
            "command": ["steer", "example", "http", "--port", "8080", "--version", "v1"], "workingDir": "/data",
            "env": [{"name": "COLOUR", "value": "green"}], "volumeMounts": [{"name": "v", "mountPath": "/data"}]}]}});
    apply(k, &pod.to_string());
    k.ok(&["wait", "--for=condition=Ready", "pod/web", "--timeout=30s"]);
}

fn shell(script: &str) -> [&str; 7] {
    ["exec", "--stdin", "web", "--", "sh", "-c", script]
}

/// Checks output, exit codes, input with its end, and more data than all buffers hold.
fn check_exec(k: &Kubectl) {
    let output = k.run_with(&shell("cat; echo \"$COLOUR $PWD\"; echo oops >&2; exit 7"), "input\n", &[]);
    assert_eq!((output.stdout.as_str(), output.status), ("input\ngreen /data\n", Some(7)), "{output}");
    has(&output.stderr, "oops\n");
    let large: String = (0..400_000).map(|line| format!("{line}\n")).collect();
    assert!(k.ok_with(&shell("cat"), &large) == large, "the data has changed");
    k.fails(&["exec", "web", "--", "no-such-program"], &["no-such-program", "not found"]);
}

/// Checks that a command and its children end with their client.
fn check_command_ends_with_client(k: &Kubectl, marker: u32) {
    let seconds = format!("9{}{marker}.{}", std::process::id(), k.minor());
    let sleepers = || find_by_args(|args| args.len() == 2 && args[1] == seconds).len();
    let client = k.start(&["exec", "web", "--", "sh", "-c", &format!("sleep {seconds} & sleep {seconds}")]);
    until(TIMEOUT, "both run", || sleepers() == 2, || client.stdout());
    drop(client);
    until(TIMEOUT, "both have ended", || sleepers() == 0, String::new);
}

fn check_terminal(k: &Kubectl) {
    // kubectl needs a terminal itself, which the outer script resizes.
    let until_size = |size: &str| format!("until [ \"$(stty size)\" = '{size}' ]; do sleep 0.05; done");
    let inner = format!("{}; touch sized; {}; echo $TERM $(tty); exit 3", until_size("30 100"), until_size("40 120"));
    let resize = "until kubectl exec web -- test -e sized; do sleep 0.05; done; stty rows 40 cols 120 < /dev/tty";
    let outer =
        format!("stty rows 30 cols 100; ({resize}) > /dev/null 2>&1 & kubectl exec -it web -- sh -c \"$INNER\"");
    let output = k.in_terminal(&outer, &[("INNER", &inner)]);
    assert!(output.stdout.contains("xterm /dev/pts/") && output.status == Some(3), "{output}");
}

/// Starts to forward a port, and returns the local one.
fn forward(k: &Kubectl, port: u16) -> (Running, u16) {
    let client = k.start(&["port-forward", "--address", "127.0.0.1", "pod/web", &format!(":{port}")]);
    let local = local_port(&client);
    (client, local)
}

fn local_port(client: &Running) -> u16 {
    client.wait_for_output(TIMEOUT, " -> ");
    client.stdout().split([':', ' ']).find_map(|word| word.parse().ok()).expect("a port")
}

fn check_port_forward(k: &Kubectl) {
    let (_client, port) = forward(k, 8080);
    let connect = |_| TcpStream::connect(("127.0.0.1", port)).expect("kubectl listens");
    // The last connection is served while the others are open.
    for mut connection in (0..5).map(connect).collect::<Vec<_>>().into_iter().rev() {
        connection.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        connection.write_all(b"GET / HTTP/1.0\r\n\r\n").expect("sent");
        let mut response = String::new();
        connection.read_to_string(&mut response).expect("a response with an end");
        has(&response, "web v1");
    }
}

fn proxy_path(k: &Kubectl, target: &str) -> String {
    format!("/api/v1/namespaces/{}/{target}", k.namespace())
}

#[test]
fn exec_and_cp_work_inside_the_container() {
    each("exec", |k| {
        start_web(k);
        check_exec(k);
        check_command_ends_with_client(k, 1);
        let dir = tempfile::tempdir().expect("a folder");
        let there = dir.path().join("there");
        let back = dir.path().join("back");
        let bytes: Vec<u8> = (0..=255).cycle().take(300_000).collect();
        std::fs::write(&there, &bytes).expect("written");
        k.ok(&["cp", there.to_str().expect("text"), "web:/data/file"]);
        k.ok(&["cp", "web:file", back.to_str().expect("text")]);
        assert!(std::fs::read(back).expect("copied") == bytes, "the file has changed");
    });
}

#[test]
fn exec_has_a_terminal_that_follows_the_size_of_the_clients() {
    each("terminal", |k| {
        start_web(k);
        check_terminal(k);
    });
}

#[test]
fn ports_are_reached_by_port_forward_and_proxy() {
    each("ports", |k| {
        start_web(k);
        check_port_forward(k);
        k.ok(&["expose", "pod", "web", "--port", "80", "--target-port", "http"]);
        for target in ["pods/web/proxy/", "pods/http:web:8080/proxy/a//b?watch=maybe", "services/web:80/proxy"] {
            eventually(TIMEOUT, target, || {
                let output = k.run(&["get", "--raw", &proxy_path(k, target)]);
                if output.stdout == "web v1\n" { Ok(()) } else { Err(output.to_string()) }
            });
        }
        k.fails(&["get", "--raw", &proxy_path(k, "services/web:81/proxy/")], &["no service port 81 found"]);

        let (client, port) = forward(k, 8081);
        let mut connection = TcpStream::connect(("127.0.0.1", port)).expect("kubectl listens");
        connection.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        assert_eq!(connection.read(&mut [0]).ok(), Some(0), "a closed port ends the connection");
        drop(client);

        // It also accepts connections to the pod's address.
        let host = TcpListener::bind("0.0.0.0:0").expect("a port");
        let target = format!("pods/web:{}/proxy/", host.local_addr().expect("an address").port());
        k.fails(&["get", "--raw", &proxy_path(k, &target)], &["listens on all addresses of the host"]);
    });
}

#[test]
fn attach_connects_to_the_main_process() {
    each("attach", |k| {
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": {
            "runtimeClassName": "process", "restartPolicy": "Never", "containers": [{"name": "c", "image": "none",
                "stdin": true, "command": ["sh", "-c", "read a; read b; echo $a $b"]}]}});
        let created = k.run_with(&["apply", "--filename", "-"], &pod.to_string(), &[]);
        assert_eq!((created.stderr.as_str(), created.status), ("", Some(0)));
        k.wait_for(TIMEOUT, "pod/p", "{.status.phase}", "Running");
        // Without `stdinOnce`, the input outlasts a client.
        for line in ["one\n", "two\n"] {
            k.ok_with(&["attach", "--stdin", "p"], line);
        }
        k.wait_for(TIMEOUT, "pod/p", "{.status.phase}", "Succeeded");
        assert_eq!(k.ok(&["logs", "p"]), "one two\n");

        let overrides = r#"--overrides={"apiVersion": "v1", "spec": {"runtimeClassName": "process"}}"#;
        let run = ["run", "once", "--stdin", "--restart=Never", "--image=none", overrides, "--command", "--"];
        let output = k.run_with(&[&run[..], &["sh", "-c", "sort; exit 4"]].concat(), "b\na\n", &[]);
        assert!(output.stdout.contains("a\nb\n") && output.status == Some(4), "{output}");
    });
}

#[test]
fn debug_adds_a_process_to_the_pod() {
    each("debug", |k| {
        // Older ones use an API that Kubernetes has removed.
        if k.minor() < 23 {
            return;
        }
        apply(k, &example_pod("web", &["http", "--port", "8080", "--version", "v1"], "Always"));
        k.ok(&["wait", "--for=condition=Ready", "pod/web", "--timeout=30s"]);
        let debug = |name, rest: &[&'static str]| {
            [&["debug", "web", "--profile=baseline", "--image=none", "--container", name][..], rest].concat()
        };
        k.ok(&debug("once", &["--", "sh", "-c", "echo looked; exit 5"]));
        k.wait_for(TIMEOUT, "pod/web", "{.status.ephemeralContainerStatuses[0].state.terminated.exitCode}", "5");
        assert_eq!(k.ok(&["logs", "web", "--container", "once"]), "looked\n");

        k.ok_with(&debug("shell", &["--stdin", "--", "sh"]), "trap '' TERM; echo from-input\n");
        let log = || k.run(&["logs", "web", "--container", "shell"]).stdout;
        until(TIMEOUT, "the shell runs its input", || log() == "from-input\n", log);
        assert_eq!(k.ok(&["exec", "web", "--container", "shell", "--", "echo", "beside"]), "beside\n");
        let pod = k.json(&["get", "pod", "web"]);
        assert_eq!(pod["status"]["ephemeralContainerStatuses"][0]["restartCount"], 0, "{pod}");
        assert_eq!(pod["status"]["containerStatuses"][0]["ready"], true, "{pod}");
        // The shell ignores SIGTERM, and does not get the pod's 30 seconds.
        k.ok(&["delete", "pod", "web", "--timeout=25s"]);
    });
}

#[test]
fn steer_has_its_own_exec_and_port_forward() {
    let k = cluster().kubectl().in_new_namespace("own-streams");
    start_web(&k);
    k.ok(&["expose", "pod", "web", "--port", "80", "--target-port", "http"]);
    let steer = k.with_program(binary());
    check_exec(&steer);
    check_terminal(&steer);
    let client = steer.start(&["port-forward", "service/web", ":80"]);
    let mut connection = TcpStream::connect(("127.0.0.1", local_port(&client))).expect("steer listens");
    connection.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    // The server would keep the connection open, but sees the end of the input.
    connection.write_all(b"GET / HTTP/1.1\r\n\r\n").expect("sent");
    connection.shutdown(Shutdown::Write).expect("half closed");
    let mut response = String::new();
    connection.read_to_string(&mut response).expect("a response with an end");
    has(&response, "web v1");
    k.ok(&["delete", "namespace", k.namespace(), "--wait=false"]);
}

#[test]
fn streams_reach_the_pods_of_joined_nodes() {
    let up = SteerUp::start_with(Options::with(&["--nodes", "0"]));
    let _agent = Agent::join(&up, "second");
    start_web(&up.kubectl());
    for k in &up.kubectls() {
        check_exec(k);
        check_port_forward(k);
    }
    let k = &up.kubectl();
    check_command_ends_with_client(k, 2);
    assert_eq!(k.ok(&["get", "--raw", &proxy_path(k, "pods/web/proxy/")]), "web v1\n");
}
