//! Containers of an ordinary user. The cluster runs in a mount namespace in which that user exists and
//! `/dev/net/tun` is open to all, as on common distributions.

use crate::catalog::{packaged, publish_applications};
use crate::{applications, apply, fields, has, isolation, network, options, pod, pods, routed, waiting_message};
use serde_json::json;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::process::write_script;
use steersman_tests::steer::{Options, SteerUp, binary};

/// Returns a directory with a program `steer` that drops root, after a shell command in its mount namespace.
pub(crate) fn wrapper(setup: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().display();
    let steer = binary().display();
    let programs =
        ["newuidmap", "newgidmap"].map(|name| packaged(&format!("usr/bin/{name}")).display().to_string()).join(" ");
    let script = format!(
        r#"#!/bin/sh
set -e
[ -n "$INSIDE" ] || INSIDE=1 exec unshare --mount "$0" "$@"
mkdir -p {root}/$$/etc {root}/$$/work
mount -t overlay overlay -o lowerdir=/etc,upperdir={root}/$$/etc,workdir={root}/$$/work /etc
echo ada:x:4242:4242::/:/bin/sh >> /etc/passwd
mount -t tmpfs -o mode=755 none /dev/net && mknod -m 666 /dev/net/tun c 10 200
mount -t tmpfs -o mode=755 none /usr/local/bin && install -m 4755 {programs} /usr/local/bin
touch /usr/local/bin/steer && mount --bind {steer} /usr/local/bin/steer
{setup}
chown 4242:4242 "$HOME"
cd "${{CHECKOUT:-/}}"
exec setpriv --reuid 4242 --regid 4242 --clear-groups /usr/local/bin/steer "$@"
"#
    );
    write_script(&dir.path().join("steer"), &script);
    dir
}

pub(crate) fn cluster(setup: &str) -> (SteerUp, Kubectl, tempfile::TempDir) {
    let dir = wrapper(setup);
    // Clusters of root that restart in another address block route their earlier ClusterIPs away from the listeners of
    // this one. They use the low blocks.
    let data = tempfile::tempdir().unwrap();
    let block = data.path().join("addresses");
    std::fs::write(&block, "48").unwrap();
    std::os::unix::fs::chown(block, Some(4242), Some(4242)).unwrap();
    let up = SteerUp::start_binary(&dir.path().join("steer"), Options { data: Some(data.into()), ..options(&[]) });
    let kubectl = up.kubectl();
    (up, kubectl, dir)
}

pub(crate) const RANGES: &str = "echo ada:700000:65536 | tee /etc/subuid > /etc/subgid";

fn condition(k: &Kubectl, kind: &str) -> String {
    let path = format!(r#"jsonpath={{.items[0].status.conditions[?(@.type=="{kind}")]}}"#);
    steersman_tests::wait::eventually(crate::TIMEOUT, kind, || {
        Some(k.run(&["get", "nodes", "--output", &path]).stdout).filter(|text| !text.is_empty()).ok_or(String::new())
    })
}

#[test]
#[ignore = "needs root"]
fn with_subordinate_ids_pods_are_whole() {
    let (up, k, _dir) = cluster(RANGES);
    has(&condition(&k, "ContainerUsers"), r#""status":"True""#);
    isolation::check_defaults(&k);
    pods::check_layers(&k);
    pods::check_volumes(&k);
    crate::image_volumes::check_files(&k);
    pods::check_sharing(&k);
    crate::collectors::check_collector(&k);
    fields::check_identity(&k);
    fields::check_devices(&k);
    pods::check_oom_scores(&k);
    crate::pressure::check_storage_limits(&k);
    k.ok(&["delete", "pods", "--all"]);
    let node = std::fs::read_dir(up.data().path().join("nodes")).unwrap().next().unwrap().unwrap().path();
    let is_empty = || std::fs::read_dir(node.join("containers/pods")).unwrap().count() == 0;
    steersman_tests::wait::until(crate::TIMEOUT, "the files of the pods are removed", is_empty, || up.output());
}

#[test]
#[ignore = "needs root"]
fn with_subordinate_ids_applications_are_served() {
    publish_applications();
    let (up, k, dir) = cluster(RANGES);
    network::check_cluster_network(&k, 1001);
    network::check_egress(&k);
    applications::check_postgres(&k);
    crate::start(&k, &[pod("host", json!({"hostNetwork": true, "hostPID": true, "hostIPC": true}), json!({}))]);
    crate::shell(&k, "host", "nc $KUBERNETES_SERVICE_HOST $KUBERNETES_SERVICE_PORT -e true");
    crate::backups::check_restore_on_a_new_machine(&dir.path().join("steer"), up);
}

#[test]
#[ignore = "needs root"]
fn a_routed_network_needs_no_root() {
    let (up, k, _dir) =
        cluster(&format!(r#"{RANGES}; set -- "$@" --host-services default/one,default/sticky,default/late"#));
    has(&condition(&k, "PodNetwork"), r#""status":"True""#);
    network::check_cluster_network(&k, 1001);
    network::check_egress(&k);
    routed::check_policies(&k);
    // The proxy applies Services in order, and only the second may listen.
    let ports = json!([{"port": 8084, "targetPort": 80}]);
    let of_one = |name| routed::with_spec(network::service(name, ports.clone()), json!({"selector": {"app": "one"}}));
    apply(&k, &[of_one("early"), of_one("late")]);
    crate::get_until(k.service_address("late", 8084), "one");
    crate::shell_until(&k, "client", "wget -qO- early:8084", "one");
    std::net::TcpListener::bind(k.service_address("early", 8084)).expect("the host keeps its port");
    crate::compose::check_application(&up);
}

#[test]
#[ignore = "needs root"]
fn two_hosts_need_no_root() {
    let dir = wrapper(RANGES);
    routed::on_two_hosts_with(&dir.path().join("steer"), "rootless", |hosts, up, _agent| {
        crate::gateway::check_without_root(hosts, &up.kubectl());
        routed::check_two_hosts(hosts, &up.kubectl());
    });
}

#[test]
#[ignore = "needs root"]
fn down_deletes_the_files_of_subordinate_ids() {
    let (mut up, k, dir) = cluster(RANGES);
    let volumes = json!({"terminationGracePeriodSeconds": 0, "volumes": [{"name": "v", "emptyDir": {}}]});
    let mounts = json!({"securityContext": {"runAsUser": 1001}, "volumeMounts": [{"name": "v", "mountPath": "/v"}]});
    crate::start(&k, &[pod("writer", volumes, mounts)]);
    crate::shell(&k, "writer", "mkdir -m 700 /v/private && touch /v/private/file");
    // The pod keeps running, and keeps its volume.
    up.stop(steersman_tests::process::Signal::KILL);
    let data = up.data();
    let home = tempfile::tempdir().unwrap();
    let mut down = std::process::Command::new(dir.path().join("steer"));
    down.args(["down", "--delete-data", "--grace=0s", "--data-dir"]).arg(data.path()).env("HOME", home.path());
    let output = down.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(!data.path().exists());
}

#[test]
#[ignore = "needs root"]
fn with_one_id_containers_run_as_root_only() {
    let (_up, k, _dir) = cluster(r#"set -- "$@" --pod-network shim"#);
    has(&condition(&k, "ContainerUsers"), "/etc/subuid");
    network::check_cluster_network(&k, 0);
    apply(&k, &[pod("user", json!({}), json!({"securityContext": {"runAsUser": 1001}}))]);
    has(&waiting_message(&k, "user", "CreateContainerConfigError"), "newuidmap");
}

#[test]
#[ignore = "needs root"]
fn the_node_says_what_the_host_lacks() {
    let (_up, k, _dir) = cluster("chmod 600 /dev/net/tun");
    has(&condition(&k, "ContainerNetwork"), "only pods with hostNetwork");
    // As in a container without privileges.
    let covered = "mount --bind -o ro /proc/sys /proc/sys";
    let (_up, k, _dir) = cluster(covered);
    has(&condition(&k, "Containers"), "cannot mount /proc");
    let (_up, k, _dir) = cluster(&format!(r#"{covered}; exec /usr/local/bin/steer "$@""#));
    has(&condition(&k, "ContainerNetwork"), "/proc/sys/net is read-only");
    let (_up, k, _dir) = cluster(&format!(
        "{RANGES}; for name in u g; do cp /bin/false /usr/local/bin/new${{name}}idmap; [ ! -e /usr/bin/newuidmap ] || mount --bind /bin/false /usr/bin/new${{name}}idmap; done"
    ));
    has(&condition(&k, "Containers"), "cannot create a user namespace");
    apply(&k, &[pod("p", json!({}), json!({}))]);
    crate::wait_for_status(&k, "p", |status| status.to_string().contains("Containers condition"));
}
