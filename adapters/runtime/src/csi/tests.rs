//! The adapter against a driver that speaks gRPC on real sockets, and mounts nothing.

use super::*;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message as _;
use std::convert::Infallible;
use std::fs;
use std::os::fd::AsRawFd as _;
use steersman_network::grpc::framed;
use tokio::net::UnixListener;

/// Returns the response to a call; `None`: the volume does not exist.
fn respond(kubelet: &KubeletDirectory, kind: &str, method: &str, request: &[u8]) -> Option<Vec<u8>> {
    // The handle is the first field of every request for a volume.
    if request.starts_with(b"\x0a\x07missing") {
        return None;
    }
    let on_host = |path: &str| kubelet.on_host(Path::new(path)).unwrap();
    Some(match method {
        "GetInfo" => wire::PluginInfo {
            kind: kind.into(),
            name: "driver".into(),
            endpoint: "/var/lib/kubelet/plugins/csi.sock".into(),
            supported_versions: vec!["1.0.0".into()],
        }
        .encode_to_vec(),
        "NodeGetInfo" => wire::NodeInfo { node_id: "id".into(), ..wire::NodeInfo::default() }.encode_to_vec(),
        "NodeGetCapabilities" => {
            let capabilities = [1, 2, 3, 99].map(|value| wire::NodeCapability { rpc: Some(wire::Choice { value }) });
            wire::NodeCapabilities { capabilities: capabilities.to_vec() }.encode_to_vec()
        }
        "NodePublishVolume" => {
            let request = wire::PublishRequest::decode(request).unwrap();
            let target = on_host(&request.target_path);
            assert!(target.parent().unwrap().is_dir());
            assert!(request.staging_target_path.is_empty() || on_host(&request.staging_target_path).is_dir());
            fs::create_dir_all(target).unwrap();
            Vec::new()
        }
        "NodeGetVolumeStats" => {
            let usage = wire::Usage { available: 1, total: 1 << 30, used: -1, unit: wire::BYTES };
            wire::VolumeStats { usage: vec![usage] }.encode_to_vec()
        }
        _ => Vec::new(),
    })
}

/// Serves the plugin and its driver on a socket below the kubelet's directory.
fn serve(kubelet: &KubeletDirectory, socket: &str, kind: &'static str) {
    let root = fs::File::open(kubelet.root()).unwrap();
    let listener = UnixListener::bind(format!("/proc/self/fd/{}/{socket}", root.as_raw_fd())).unwrap();
    let kubelet = kubelet.clone();
    tokio::spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let kubelet = kubelet.clone();
            let service = service_fn(move |request: Request<Incoming>| {
                let kubelet = kubelet.clone();
                async move {
                    let method = request.uri().path().rsplit('/').next().unwrap().to_owned();
                    let body: Bytes = request.into_body().collect().await.unwrap().to_bytes();
                    let response = respond(&kubelet, kind, &method, &body[5..]);
                    let mut trailers = HeaderMap::new();
                    let status = if response.is_some() { "0" } else { "5" };
                    trailers.insert("grpc-status", HeaderValue::from_static(status));
                    trailers.insert("grpc-message", HeaderValue::from_static("no%20such volume"));
                    let body = Full::new(framed(&response.unwrap_or_default()));
                    Ok::<_, Infallible>(Response::new(body.with_trailers(std::future::ready(Some(Ok(trailers))))))
                }
            });
            let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
            tokio::spawn(server.serve_connection(TokioIo::new(stream), service));
        }
    });
}

/// Returns a node whose paths are too long for the address of a socket, with one plugin.
fn node(directory: &Path, kind: &'static str) -> CsiDrivers {
    let drivers = CsiDrivers::open(&directory.join("x".repeat(110))).unwrap();
    serve(&drivers.kubelet, "plugins_registry/driver.sock", kind);
    serve(&drivers.kubelet, "plugins/csi.sock", kind);
    drivers
}

#[tokio::test]
async fn passes_the_conformance_suite_and_leaves_no_directories() {
    let directory = tempfile::tempdir().unwrap();
    let drivers = node(directory.path(), "CSIPlugin");
    fs::write(drivers.registry().join("no-socket"), "").unwrap();
    steersman_domain::testing::volume_drivers::conformance(&drivers).await;
    for emptied in ["pods", "plugins/kubernetes.io/csi/driver"] {
        assert_eq!(fs::read_dir(drivers.kubelet.root().join(emptied)).unwrap().count(), 0, "{emptied}");
    }
}

#[tokio::test]
async fn files_that_a_driver_leaves_are_not_removed() {
    let directory = tempfile::tempdir().unwrap();
    let drivers = node(directory.path(), "CSIPlugin");
    let driver = drivers.describe(&drivers.sockets().await.unwrap()[0]).await.unwrap();
    let mut volume = Publication { target: "/var/lib/kubelet/pods/p/mount".into(), ..Publication::default() };
    drivers.publish(&driver, &volume, &MountRequest::default()).await.unwrap();
    let data = drivers.on_host(&volume.target).join("data");
    fs::write(&data, "kept").unwrap();
    drivers.unpublish(&driver, &volume).await.unwrap();
    drivers.forget(&volume).await.unwrap();
    assert_eq!(fs::read_to_string(data).unwrap(), "kept");

    volume.handle = "missing".into();
    let error = drivers.publish(&driver, &volume, &MountRequest::default()).await.unwrap_err();
    assert_eq!(error.to_string(), "rpc error: code = NotFound desc = no such volume");
}

#[tokio::test]
async fn other_plugins_are_refused() {
    let directory = tempfile::tempdir().unwrap();
    let drivers = node(directory.path(), "DRAPlugin");
    let error = drivers.describe(&drivers.sockets().await.unwrap()[0]).await.unwrap_err();
    assert!(matches!(&error, DriverError::Unsupported(message) if message.contains("DRAPlugin")), "{error}");
}

#[tokio::test]
async fn a_damaged_record_hides_no_other() {
    let directory = tempfile::tempdir().unwrap();
    let drivers = CsiDrivers::open(directory.path()).unwrap();
    let record = Publication { target: "/a".into(), ..Publication::default() };
    drivers.save(&record).await.unwrap();
    fs::write(drivers.records.join("damaged.json"), "{").unwrap();
    fs::write(drivers.records.join("a.json.7.new"), "{").unwrap();
    assert_eq!(drivers.records().await, Ok(vec![record]));
}
