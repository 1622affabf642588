//! The device plugin API. The test plays the plugin, and `/dev/zero` stands in for the hardware.

use crate::{TIMEOUT, apply, cluster, options, pod, shell, start, wait_for_status, wait_until_ready};
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::{Value, json};
use std::convert::Infallible;
use std::fs::{self, File};
use std::os::fd::AsRawFd as _;
use std::sync::{Arc, Mutex};
use steersman_network::grpc::{self, framed};
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp};
use steersman_tests::wait::eventually;
use tokio::net::{UnixListener, UnixStream};
use tokio::runtime::Runtime;

const RESOURCE: &str = "test.example/stick";
/// Some plugins put base64 in the name.
const SOCKET: &str = "c3RpY2s=.sock";
const ALLOCATABLE: &str = r"{.items[0].status.allocatable.test\.example/stick}";

/// Encodes a protobuf field of up to 127 bytes.
fn field(number: u8, content: impl AsRef<[u8]>) -> Vec<u8> {
    let content = content.as_ref();
    [&[number << 3 | 2, content.len().try_into().unwrap()], content].concat()
}

fn pair(number: u8, first: &str, second: &str) -> Vec<u8> {
    field(number, [field(1, first), field(2, second)].concat())
}

fn respond(method: &str, request: &[u8]) -> Vec<u8> {
    match method {
        "ListAndWatch" => [pair(1, "a", "Healthy"), pair(1, "b", "Healthy"), pair(1, "c", "Unhealthy")].concat(),
        "GetDevicePluginOptions" => vec![1 << 3, 1],
        "Allocate" => {
            // The request ends with the ID of its only device.
            let id = str::from_utf8(&request[request.len() - 1..]).unwrap();
            let env = [pair(1, "STICK", id), pair(1, "MODE", "plugin")].concat();
            field(1, [env, pair(3, "/dev/stick", "/dev/zero")].concat())
        }
        _ => Vec::new(),
    }
}

/// The methods that the node has called.
type Calls = Arc<Mutex<Vec<String>>>;

async fn serve(listener: UnixListener, calls: Calls) {
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        let calls = calls.clone();
        let service = service_fn(move |request: Request<Incoming>| {
            let method = request.uri().path().rsplit('/').next().unwrap().to_owned();
            calls.lock().unwrap().push(method.clone());
            async move {
                let body = request.into_body().collect().await.unwrap().to_bytes();
                let response = Full::new(framed(&respond(&method, &body[5..])));
                let trailers = async move {
                    if method == "ListAndWatch" {
                        std::future::pending::<()>().await;
                    }
                    Some(Ok(HeaderMap::from_iter([("grpc-status".parse().unwrap(), HeaderValue::from_static("0"))])))
                };
                Ok::<_, Infallible>(Response::new(response.with_trailers(trailers)))
            }
        });
        let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        tokio::spawn(server.serve_connection(TokioIo::new(stream), service));
    }
}

/// Runs the plugin until the returned runtime is dropped.
fn start_plugin(up: &SteerUp, calls: &Calls) -> Runtime {
    let node = fs::read_dir(up.data().path().join("nodes")).unwrap().next().unwrap().unwrap().path();
    let directory = File::open(node.join("kubelet/device-plugins")).unwrap();
    let socket = |name: &str| format!("/proc/self/fd/{}/{name}", directory.as_raw_fd());
    let runtime = Runtime::new().unwrap();
    let kubelet = eventually(TIMEOUT, "the node listens", || {
        runtime.block_on(UnixStream::connect(socket("kubelet.sock"))).map_err(|error| error.to_string())
    });
    runtime.spawn(serve(runtime.block_on(async { UnixListener::bind(socket(SOCKET)) }).unwrap(), calls.clone()));
    let request = [field(1, "v1beta1"), field(2, SOCKET), field(3, RESOURCE)].concat();
    runtime.block_on(grpc::call(kubelet, "http://localhost/v1beta1.Registration/Register", &request)).unwrap();
    runtime
}

fn requesting(name: &str) -> Value {
    pod(name, json!({}), json!({"env": [{"name": "MODE", "value": "pod"}], "resources": {"limits": {RESOURCE: 1}}}))
}

fn wait_for_allocatable(up: &SteerUp, amount: &str) {
    let output = format!("--output=jsonpath=<{ALLOCATABLE}>");
    up.kubectl().wait_for_output(TIMEOUT, &["get", "nodes", &output], &[&format!("<{amount}>")]);
}

#[test]
#[ignore = "needs root"]
fn containers_get_the_devices_of_a_plugin_and_keep_them_when_the_node_restarts() {
    let (mut up, k) = cluster();
    let plugin = start_plugin(&up, &Calls::default());
    wait_for_allocatable(&up, "2");
    start(&k, &[requesting("first")]);
    assert_eq!(shell(&k, "first", "echo $STICK $MODE; head -c 4 /dev/stick | wc -c"), "a pod\n4");
    let node = k.ok(&["get", "pod", "first", "--output=jsonpath={.spec.nodeName}"]);

    up.stop(Signal::KILL);
    drop(plugin);
    let up = SteerUp::start_with(Options { data: Some(up.data()), ..options(&[]) });
    let k = up.kubectl();
    wait_for_allocatable(&up, "0");
    apply(&k, &[requesting("second")]);
    wait_for_status(&k, "second", |status| status.to_string().contains(RESOURCE));
    k.wait_for_output(TIMEOUT, &["describe", "node", &node], &["its device plugin is not connected"]);

    let _plugin = start_plugin(&up, &Calls::default());
    wait_until_ready(&k, "second");
    assert_eq!(["first", "second"].map(|name| shell(&k, name, "echo $STICK")), ["a", "b"]);
}

#[test]
#[ignore = "needs root"]
fn a_restarted_container_keeps_its_allocation_and_only_repeats_the_pre_start_call() {
    let (up, k) = cluster();
    let calls = Calls::default();
    let _plugin = start_plugin(&up, &calls);
    wait_for_allocatable(&up, "2");
    let mut restarting = requesting("restarting");
    restarting["spec"]["restartPolicy"] = "Always".into();
    restarting["spec"]["volumes"] = json!([{"name": "state", "emptyDir": {}}]);
    let container = &mut restarting["spec"]["containers"][0];
    container["volumeMounts"] = json!([{"name": "state", "mountPath": "/state"}]);
    container["command"] = json!(["sh", "-c", "mkdir /state/ran && exit 1; exec sleep 600"]);
    apply(&k, &[restarting]);
    wait_for_status(&k, "restarting", |status| {
        let container = &status["containerStatuses"][0];
        container["restartCount"] == 1 && container["state"]["running"].is_object()
    });
    assert_eq!(shell(&k, "restarting", "echo $STICK; head -c 4 /dev/stick | wc -c"), "a\n4");
    let count = |method: &str| calls.lock().unwrap().iter().filter(|called| *called == method).count();
    assert_eq!(["Allocate", "PreStartContainer"].map(count), [1, 2]);
}
