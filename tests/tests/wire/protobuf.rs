//! Lists and watches in protobuf. Unit tests cover the fields of all kinds, and `cargo xtask bench informer` Go's client.

use crate::fixture::{CONFIG_MAPS, TestEnv, TestResponse};
use http::{Method, header};
use http_body_util::BodyExt as _;
use serde_json::{Value, json};
use steersman_kubernetes::protobuf::{MEDIA_TYPE, decode};

const ACCEPT: &str = "application/vnd.kubernetes.protobuf, */*";

/// Returns the fields with a number, of a message whose numbers are all below 16.
fn fields(mut message: &[u8], number: u8) -> Vec<&[u8]> {
    let mut found = Vec::new();
    while let [key, rest @ ..] = message {
        let (digits, rest) = rest.split_at(rest.iter().position(|byte| *byte < 0x80).expect("a number") + 1);
        let value = digits.iter().rfold(0, |value, byte| value << 7 | usize::from(byte & 0x7f));
        let (content, rest) = if key & 7 == 2 { rest.split_at(value) } else { (digits, rest) };
        found.extend(Some(content).filter(|_| key >> 3 == number));
        message = rest;
    }
    found
}

fn field<'a>(message: &'a [u8], path: &[u8]) -> &'a [u8] {
    path.iter().fold(message, |message, number| fields(message, *number)[0])
}

async fn get(env: &TestEnv, path: &str) -> TestResponse {
    env.request(Method::GET, path).header(header::ACCEPT, ACCEPT).send().await
}

#[tokio::test]
async fn a_list_is_whole_beyond_what_is_kept_in_memory() {
    let env = TestEnv::new().await;
    let names: Vec<String> = (0..150).map(|number| format!("c{number:03}")).collect();
    for name in &names {
        env.post(CONFIG_MAPS, &json!({"metadata": {"name": name}, "data": {"k": "x".repeat(40_000)}}))
            .await
            .expect(201);
    }
    let response = get(&env, CONFIG_MAPS).await;
    assert_eq!(response.headers[header::CONTENT_TYPE], MEDIA_TYPE);
    let envelope = response.bytes.strip_prefix(b"k8s\0").expect("the magic bytes");
    assert_eq!(field(envelope, &[1, 2]), b"ConfigMapList");
    let items = fields(field(envelope, &[2]), 2);
    assert!(items.iter().map(|item| field(item, &[1, 1])).eq(names.iter().map(String::as_bytes)));

    let page = get(&env, &format!("{CONFIG_MAPS}?limit=100")).await;
    let plain = env.get(&format!("{CONFIG_MAPS}?limit=100")).await.expect(200);
    let token = plain["metadata"]["continue"].as_str().expect("there is more");
    let metadata = field(&page.bytes[4..], &[2, 1]);
    assert_eq!((field(metadata, &[3]), field(metadata, &[4])), (token.as_bytes(), &[50][..]));
}

#[tokio::test]
async fn events_are_frames_with_their_length() {
    let env = TestEnv::new().await;
    let created = env.config_map("a", "x").await;
    let query = "watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true";
    let watch = env.request(Method::GET, &format!("{CONFIG_MAPS}?{query}")).header(header::ACCEPT, ACCEPT).open().await;
    assert_eq!(watch.headers()[header::CONTENT_TYPE], format!("{MEDIA_TYPE};stream=watch"));
    let mut body = watch.into_body();
    let mut next = async |kind: &str| -> Value {
        let frame = body.frame().await.expect("a frame").expect("no error").into_data().expect("data");
        let (length, event) = frame.split_first_chunk().expect("a length");
        assert_eq!((u32::from_be_bytes(*length) as usize, field(event, &[1])), (event.len(), kind.as_bytes()));
        decode(field(event, &[2, 1])).expect("an object")
    };
    assert_eq!(next("ADDED").await, created);
    assert_eq!(next("BOOKMARK").await["metadata"]["annotations"], json!({"k8s.io/initial-events-end": "true"}));
    env.delete(&format!("{CONFIG_MAPS}/a")).await.expect(200);
    assert_eq!(next("DELETED").await["data"], created["data"]);
}

/// A server built on Kubernetes' library `apiserver` is ready only when its informers have synced. Each informer waits for
/// a bookmark of its own kind and version.
#[tokio::test]
async fn the_informers_of_an_aggregated_server_sync() {
    const ADMISSION: &str = "admissionregistration.k8s.io/v1";
    const FLOW_CONTROL: &str = "flowcontrol.apiserver.k8s.io/v1";
    const QUERY: &str = "watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true";
    let env = TestEnv::new().await;
    for (version, plural, kind) in [
        ("v1", "namespaces", "Namespace"),
        (ADMISSION, "mutatingadmissionpolicies", "MutatingAdmissionPolicy"),
        (ADMISSION, "mutatingadmissionpolicybindings", "MutatingAdmissionPolicyBinding"),
        (ADMISSION, "mutatingwebhookconfigurations", "MutatingWebhookConfiguration"),
        (ADMISSION, "validatingadmissionpolicies", "ValidatingAdmissionPolicy"),
        (ADMISSION, "validatingadmissionpolicybindings", "ValidatingAdmissionPolicyBinding"),
        (ADMISSION, "validatingwebhookconfigurations", "ValidatingWebhookConfiguration"),
        (FLOW_CONTROL, "flowschemas", "FlowSchema"),
        (FLOW_CONTROL, "prioritylevelconfigurations", "PriorityLevelConfiguration"),
    ] {
        let root = if version == "v1" { "api" } else { "apis" };
        // No object has the label, so the bookmark is the first event.
        let path = format!("/{root}/{version}/{plural}?{QUERY}&labelSelector=absent");
        let watch = env.request(Method::GET, &path).header(header::ACCEPT, ACCEPT).open().await;
        assert_eq!(watch.status(), 200, "{path}");
        let frame = watch.into_body().frame().await.expect("a frame").expect("no error").into_data().expect("data");
        let bookmark = decode(field(&frame[4..], &[2, 1])).expect("an object");
        assert_eq!((&bookmark["apiVersion"], &bookmark["kind"]), (&json!(version), &json!(kind)));
        assert_eq!(bookmark["metadata"]["annotations"]["k8s.io/initial-events-end"], "true", "{path}");
    }
}

#[tokio::test]
async fn definitions_stay_json_with_items_that_have_no_kind() {
    let env = TestEnv::new().await;
    let definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    let version =
        json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}});
    let names = json!({"kind": "Widget", "plural": "widgets"});
    let spec = json!({"group": "example.com", "scope": "Cluster", "names": names, "versions": [version]});
    let mut item =
        env.post(definitions, &json!({"metadata": {"name": "widgets.example.com"}, "spec": spec})).await.expect(201);
    item.as_object_mut().expect("an object").retain(|name, _| name != "apiVersion" && name != "kind");
    assert_eq!(get(&env, definitions).await.expect(200)["items"], json!([item]));
    assert_eq!(get(&env, "/apis/example.com/v1/widgets").await.expect(200)["kind"], "WidgetList");
}
