//! The commands that wait for a project also wait until a host has reported on its published ports.

use super::project::Project;
use crate::{cluster, has};
use std::net::{Ipv4Addr, TcpListener};
use steersman_tests::steer::free_port;

/// The port of `one` is a host port of its pod, and the port of `two` belongs to a load balancer.
fn compose_file(one: u16, two: u16) -> String {
    let server = "image: 'busybox:1', command: httpd -f, stop_grace_period: 0s";
    format!(
        "name: ports
services:
  one: {{{server}, ports: ['127.0.0.1:{one}:80']}}
  two: {{{server}, ports: ['{two}:80'], deploy: {{replicas: 2}}}}
"
    )
}

#[test]
#[ignore = "needs root"]
fn a_free_port_is_confirmed_and_a_taken_one_fails_the_wait() {
    let (up, _) = cluster();
    let [one, two, taken] = [(); 3].map(|()| free_port());
    let project = Project::new(&up, &compose_file(one, two));
    let applied = project.run("apply -f . --wait", &[], "");
    let is_confirmed = !String::from_utf8_lossy(&applied.stderr).contains("no host has confirmed");
    assert!(applied.status.success() && is_confirmed, "{applied:?}");

    // No pod changes, so the services are ready at once, and the load balancer still has the report on its former port.
    let _squatter = TcpListener::bind((Ipv4Addr::UNSPECIFIED, taken)).unwrap();
    project.write("compose.yaml", &compose_file(one, taken));
    has(&project.error("apply -f . --wait"), "service two: a port is not published");

    project.write("compose.yaml", &compose_file(taken, two));
    has(&project.error("compose up --detach"), "service one cannot start");
}

#[test]
#[ignore = "needs root"]
fn a_taken_port_fails_a_scaled_service_and_a_plain_pod() {
    let (up, _) = cluster();
    let [one, two, free] = [(); 3].map(|()| free_port());
    let _squatters = [one, two].map(|port| TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).unwrap());
    let project = Project::new(&up, &compose_file(one, two));
    let error = project.error("compose up --detach --wait two");
    has(&error, "service two: a port is not published");
    has(&error, &two.to_string());

    let write_pod = |port: u16| {
        let container = format!(
            "{{name: a, image: 'busybox:1', command: [httpd, -f], ports: [{{containerPort: 80, hostPort: {port}}}]}}"
        );
        let spec = format!("{{terminationGracePeriodSeconds: 0, containers: [{container}]}}");
        project
            .write("pod.yaml", &format!("{{apiVersion: v1, kind: Pod, metadata: {{name: at-{port}}}, spec: {spec}}}"));
    };
    write_pod(one);
    let error = project.error("apply -f pod.yaml --wait");
    has(&error, &format!("pod/at-{one}: a port is not published"));
    write_pod(free);
    let applied = project.run("apply -f pod.yaml --wait", &[], "");
    assert!(applied.status.success() && !String::from_utf8_lossy(&applied.stderr).contains("no host"), "{applied:?}");
}
