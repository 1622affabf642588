//! Volumes of a CSI driver in real containers. The test serves the driver's socket, and a privileged pod mounts for it.

use crate::own_host::OwnHost;
use crate::{TIMEOUT, apply, has, pod, shell, start, try_shell, waiting_message};
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::{Value, json};
use std::convert::Infallible;
use std::fs::{self, File};
use std::os::fd::AsRawFd as _;
use std::sync::Arc;
use steersman_network::grpc::framed;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::wait::eventually;
use tokio::net::UnixListener;

/// Creates the volumes in the pod of the driver. Linux leaves the number 240 to local use, so no device has it.
const VOLUMES: &str = "mkdir -p /v; mount -t tmpfs none /v; mkdir /v/files; mknod /v/disk b 240 0";

/// Returns a text field of a message. All requests have only fields with a length before the last one that is read.
fn text(mut message: &[u8], number: u8) -> String {
    loop {
        let (length, start) = match message[1] {
            short @ 0..0x80 => (usize::from(short), 2),
            low => (usize::from(low & 0x7f) | (usize::from(message[2]) << 7), 3),
        };
        if message[0] >> 3 == number {
            return String::from_utf8(message[start..start + length].to_vec()).unwrap();
        }
        message = &message[start + length..];
    }
}

/// Answers for a driver `test` that only publishes.
fn respond(k: &Kubectl, method: &str, request: &[u8]) -> &'static [u8] {
    match method {
        "GetInfo" => return b"\x0a\x09CSIPlugin\x12\x04test\x22\x051.0.0",
        "NodeGetInfo" => return b"\x0a\x02id",
        "NodePublishVolume" => {
            let volume = text(request, 1);
            let target = text(request, 4);
            let create = if volume == "disk" { "touch" } else { "mkdir" };
            shell(
                k,
                "driver",
                &format!("[ -e {target} ] || {{ {create} {target}; mount --bind /v/{volume} {target}; }}"),
            );
        }
        "NodeUnpublishVolume" => _ = try_shell(k, "driver", &format!("umount {}", text(request, 2))),
        _ => {}
    }
    &[]
}

async fn serve(listener: UnixListener, k: Arc<Kubectl>) {
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        let k = Arc::clone(&k);
        let service = service_fn(move |request: Request<Incoming>| {
            let k = Arc::clone(&k);
            async move {
                let method = request.uri().path().rsplit('/').next().unwrap().to_owned();
                let body = request.into_body().collect().await.unwrap().to_bytes();
                let response = tokio::task::spawn_blocking(move || respond(&k, &method, &body[5..])).await.unwrap();
                let mut trailers = HeaderMap::new();
                trailers.insert("grpc-status", HeaderValue::from_static("0"));
                let body = Full::new(framed(response)).with_trailers(std::future::ready(Some(Ok(trailers))));
                Ok::<_, Infallible>(Response::new(body))
            }
        });
        let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        tokio::spawn(server.serve_connection(TokioIo::new(stream), service));
    }
}

/// Returns a volume of the driver, and its claim.
fn claim(name: &str, mode: &str) -> [Value; 2] {
    let size = json!({"storage": "1Gi"});
    let volume = json!({"accessModes": ["ReadWriteOnce"], "volumeMode": mode, "capacity": size,
        "csi": {"driver": "test", "volumeHandle": name}});
    let claim = json!({"accessModes": ["ReadWriteOnce"], "volumeMode": mode, "resources": {"requests": size},
        "storageClassName": "", "volumeName": name});
    [("PersistentVolume", volume), ("PersistentVolumeClaim", claim)]
        .map(|(kind, spec)| json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "spec": spec}))
}

#[test]
#[ignore = "needs root"]
fn containers_get_the_file_systems_and_block_devices_of_a_driver() {
    let host = OwnHost::start("", &["--nodes", "1"]);
    let k = &host.k;
    let kubelet = json!([{"name": "k", "hostPath": {"path": "/var/lib/kubelet"}}]);
    let mounts = json!([{"name": "k", "mountPath": "/var/lib/kubelet", "mountPropagation": "Bidirectional"}]);
    let container = json!({"volumeMounts": mounts, "securityContext": {"privileged": true}});
    let driver = json!({"apiVersion": "storage.k8s.io/v1", "kind": "CSIDriver", "metadata": {"name": "test"},
        "spec": {"attachRequired": false, "fsGroupPolicy": "File"}});
    start(k, &[driver, pod("driver", json!({"volumes": kubelet}), container)]);
    shell(k, "driver", VOLUMES);

    let node = fs::read_dir(host.up.data().path().join("nodes")).unwrap().next().unwrap().unwrap().path();
    let registry = File::open(node.join("kubelet/plugins_registry")).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let socket = format!("/proc/self/fd/{}/test.sock", registry.as_raw_fd());
    let listener = runtime.block_on(async { UnixListener::bind(socket) }).unwrap();
    runtime.spawn(serve(listener, Arc::new(host.up.kubectl())));

    apply(k, &[claim("files", "Filesystem"), claim("disk", "Block")].concat());
    let volumes = ["files", "disk"].map(|name| json!({"name": name, "persistentVolumeClaim": {"claimName": name}}));
    let spec = json!({"terminationGracePeriodSeconds": 1, "volumes": volumes, "securityContext": {"fsGroup": 7}});
    let devices = json!([{"name": "disk", "devicePath": "/dev/disk"}]);
    let container = json!({"volumeMounts": [{"name": "files", "mountPath": "/files"}], "volumeDevices": devices});
    start(k, &[pod("user", spec, container)]);
    shell(k, "user", "echo kept > /files/f");
    assert_eq!(shell(k, "driver", "stat -c %g /v/files/f"), "7");
    assert_eq!(shell(k, "user", "stat -c '%F %t' /dev/disk"), "block special file f0");
    let opened = shell(k, "user", "cat /dev/disk 2>&1 || true");
    assert!(!opened.contains("Permission denied"), "the mount allows no devices: {opened}");

    let target = shell(k, "driver", "echo /var/lib/kubelet/plugins/kubernetes.io/csi/volumeDevices/publish/disk/*");
    let stolen = json!({"volumes": [{"name": "disk", "hostPath": {"path": target}}]});
    apply(k, &[pod("stranger", stolen, json!({"volumeDevices": devices}))]);
    has(&waiting_message(k, "stranger", "CreateContainerConfigError"), "not a CSI block device");

    k.ok(&["delete", "pod", "user", "stranger"]);
    eventually(TIMEOUT, "the removal of the records", || match fs::read_dir(node.join("csi")).unwrap().count() {
        0 => Ok(()),
        left => Err(left.to_string()),
    });
    assert_eq!(shell(k, "driver", "cat /v/files/f; ls /var/lib/kubelet/pods"), "kept");
}
