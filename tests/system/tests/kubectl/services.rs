//! Manual use of services and pods: expose, run, endpoints, environment, events.

use crate::{TIMEOUT, apply, each, has};
use steersman_tests::load::{Phase, fetch};
use steersman_tests::manifests::{Web, example_pod};
use steersman_tests::wait::{eventually, until};

#[test]
fn an_exposed_deployment_responds_at_its_address() {
    each("expose", |k| {
        apply(k, &Web { version: "v5", ..Web::named("web") }.deployment());
        has(&k.ok(&["expose", "deployment", "web", "--name=front", "--port=9090", "--target-port=8080"]), "exposed");
        k.ok(&["rollout", "status", "deployment/web", "--timeout=60s"]);
        let address = k.service_address("front", 9090);
        let body =
            eventually(TIMEOUT, "the service answers", || fetch(address).map_err(|reason| format!("{reason:?}")));
        let pod = body.split_whitespace().next().unwrap_or_default();
        assert!(pod.starts_with("web-") && body.trim_end().ends_with(" v5"), "{body:?}");
        k.ok(&["get", "pod", pod]);
        let addresses = "{.subsets[*].addresses[*].ip}";
        let ready = k.ok(&["get", "endpoints", "front", "--output", &format!("jsonpath={addresses}")]);
        assert_eq!(ready.split_whitespace().count(), 2, "{ready}");
        let slices = ["--selector", "kubernetes.io/service-name=front", "--output"];
        let slices =
            k.ok(&[&["get", "endpointslices"], &slices[..], &["jsonpath={.items[*].endpoints[*].addresses[0]}"]]
                .concat());
        assert_eq!(slices.split_whitespace().count(), 2, "{slices}");
    });
}

#[test]
fn a_node_port_listens_on_every_address_of_the_host() {
    each("node-port", |k| {
        apply(k, &Web { version: "v7", ..Web::named("web") }.deployment());
        k.ok(&["expose", "deployment", "web", "--name=front", "--type=NodePort", "--port=9090", "--target-port=8080"]);
        let port = || k.ok(&["get", "service", "front", "--output", "jsonpath={.spec.ports[0].nodePort}"]);
        let given: u16 = port().parse().expect("a port");
        assert!((30_000..=32_767).contains(&given), "{given}");
        has(&k.ok(&["get", "service", "front"]), &format!("9090:{given}/TCP"));
        has(&k.ok(&["describe", "service", "front"]), "NodePort");
        for host in ["127.0.0.1", "127.0.7.7"] {
            let address = format!("{host}:{given}").parse().expect("an address");
            let body =
                eventually(TIMEOUT, "the node port answers", || fetch(address).map_err(|reason| format!("{reason:?}")));
            assert!(body.trim_end().ends_with(" v7"), "{body:?}");
        }
        let taken = format!("--node-port={given}");
        let same = ["create", "service", "nodeport", "other", "--tcp=80:8080", taken.as_str()];
        k.fails(&same, &["spec.ports[0].nodePort", "provided port is already allocated"]);
        let far = ["create", "service", "nodeport", "far", "--tcp=80:8080", "--node-port=80"];
        k.fails(&far, &["spec.ports[0].nodePort", "must be between 30000 and 32767"]);
        k.ok(&["annotate", "service", "front", "kept=yes"]);
        assert_eq!(port(), given.to_string(), "an update that does not name it keeps it");
        k.ok(&["patch", "service", "front", "--patch", r#"{"spec":{"type":"ClusterIP"}}"#]);
        assert_eq!(port(), "", "given back with the type");
        let address = format!("127.0.0.1:{given}").parse().expect("an address");
        until(TIMEOUT, "the port is closed", || fetch(address).is_err(), || format!("{:?}", fetch(address)));
        k.ok(&same);
        k.ok(&["delete", "service", "other"]);
    });
}

#[test]
fn a_load_balancer_listens_on_the_address_of_the_node() {
    each("balancer", |k| {
        apply(k, &Web { version: "v8", ..Web::named("web") }.deployment());
        let port = steersman_tests::steer::free_port();
        let flag = format!("--port={port}");
        k.ok(&["expose", "deployment", "web", "--type=LoadBalancer", &flag, "--target-port=8080"]);
        let address = eventually(TIMEOUT, "the service has an address", || {
            let ip = k.ok(&["get", "service", "web", "--output", "jsonpath={.status.loadBalancer.ingress[0].ip}"]);
            format!("{ip}:{port}").parse().map_err(|_| ip)
        });
        for address in [address, k.service_address("web", port)] {
            let body = eventually(TIMEOUT, "it answers", || fetch(address).map_err(|reason| format!("{reason:?}")));
            assert!(body.trim_end().ends_with(" v8"), "{body:?}");
        }
        k.ok(&["patch", "service", "web", "--patch", r#"{"spec":{"type":"ClusterIP"}}"#]);
        until(TIMEOUT, "the port is closed", || fetch(address).is_err(), || format!("{:?}", fetch(address)));
    });
}

#[test]
fn a_service_without_endpoints_refuses() {
    each("empty", |k| {
        apply(k, &Web::named("web").service());
        let failure_of = |name| {
            let address = k.service_address(name, 8080);
            eventually(TIMEOUT, "the proxy listens", || match fetch(address).expect_err("no endpoints") {
                (Phase::Connect, reason) if reason.contains("refused") => Err(reason),
                failure => Ok(failure),
            })
        };
        // An HTTP port responds with an HTTP error.
        let (phase, reason) = failure_of("web");
        assert_eq!(phase, Phase::Refused, "{reason}");
        has(&reason, "has no ready endpoints for port 8080");
        // Other ports refuse the connection, or without root close it immediately.
        apply(k, &Web::named("raw").service().replace(", appProtocol: http", ""));
        apply(k, &Web::named("later").service());
        failure_of("later");
        let (phase, reason) = fetch(k.service_address("raw", 8080)).expect_err("no endpoints");
        assert!(phase < Phase::Refused && !reason.contains("no answer"), "{phase:?} {reason}");
    });
}

#[test]
fn run_makes_a_pod_that_serves() {
    each("run", |k| {
        let command = ["--command", "--", "steer", "example", "http", "--port", "8080", "--version", "v9"];
        let made = k.ok(&[&["run", "solo", "--image=none", "--port=8080"][..], &command[..]].concat());
        has(&made, "pod/solo created");
        k.ok(&["wait", "--for=condition=Ready", "pod/solo", "--timeout=30s"]);
        k.ok(&["expose", "pod", "solo", "--port=8080"]);
        let address = k.service_address("solo", 8080);
        let body = eventually(TIMEOUT, "the pod answers", || fetch(address).map_err(|reason| format!("{reason:?}")));
        assert_eq!(body.lines().next(), Some("solo v9"));
        assert_ne!(k.ok(&["get", "pod", "solo", "--output", "jsonpath={.status.podIP}"]), "");
    });
}

#[test]
fn containers_get_service_and_pod_environment_variables() {
    each("environment", |k| {
        apply(k, &Web::named("back-end").service());
        let address = k.service_address("back-end", 8080);
        // The harness sets RUST_BACKTRACE for `steer`; pods must not inherit its environment.
        let script = "echo $BACK_END_SERVICE_HOST:$BACK_END_SERVICE_PORT; echo [$RUST_BACKTRACE]; sleep 600";
        let run = ["run", "env", "--image=none", "--restart=Never", "--command", "--", "sh", "-c", script];
        k.ok(&run);
        k.ok(&["wait", "--for=condition=Ready", "pod/env", "--timeout=30s"]);
        eventually(TIMEOUT, "the pod has printed", || {
            let log = k.ok(&["logs", "env"]);
            if log == format!("{address}\n[]\n") { Ok(()) } else { Err(log) }
        });
    });
}

#[test]
fn a_terminated_container_reports_its_exit_code() {
    each("codes", |k| {
        apply(k, &example_pod("seven", &["crash", "--after", "0", "--code", "7"], "Never"));
        k.wait_for(TIMEOUT, "pod/seven", "{.status.phase}", "Failed");
        k.wait_for(TIMEOUT, "pod/seven", "{.status.containerStatuses[0].state.terminated.exitCode}", "7");
        let absent = example_pod("absent", &[], "Never").replace("[steer, example, ]", "[/nonexistent/program]");
        apply(k, &absent);
        eventually(TIMEOUT, "the pod says that its program is not there", || {
            let pod = k.ok(&["describe", "pod", "absent"]);
            if pod.contains("/nonexistent/program") && pod.to_lowercase().contains("no such file") {
                Ok(())
            } else {
                Err(pod)
            }
        });
    });
}

#[test]
fn a_crashed_container_is_restarted_and_keeps_its_last_state() {
    each("crash", |k| {
        apply(k, &example_pod("crash", &["crash", "--after", "0", "--code", "3"], "Always"));
        eventually(TIMEOUT, "it was restarted", || {
            let restarts = "jsonpath={.status.containerStatuses[0].restartCount}";
            let count = k.ok(&["get", "pod", "crash", "--output", restarts]);
            if count.parse::<u32>().is_ok_and(|count| count >= 1) { Ok(()) } else { Err(count) }
        });
        k.wait_for(TIMEOUT, "pod/crash", "{.status.containerStatuses[0].lastState.terminated.exitCode}", "3");
    });
}

#[test]
fn lifecycle_events_are_recorded() {
    each("events", |k| {
        apply(k, &Web::named("web").deployment());
        k.ok(&["rollout", "status", "deployment/web", "--timeout=60s"]);
        let by_field = ["get", "events", "--field-selector", "involvedObject.kind=Deployment,involvedObject.name=web"];
        eventually(TIMEOUT, "the deployment's event is recorded", || {
            let events = k.ok(&by_field);
            if events.contains("ScalingReplicaSet") { Ok(()) } else { Err(events) }
        });
        // The command exists since 1.26.
        if k.minor() >= 26 {
            has(&k.ok(&["events", "--for", "deployment/web"]), "ScalingReplicaSet");
            has(&k.ok(&["events"]), "Scheduled");
        }
    });
}
