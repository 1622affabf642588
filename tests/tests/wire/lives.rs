//! The life of an object of each built-in kind: the responses, the reviews that webhooks receive, and the events that a
//! watch delivers, in order. `cargo xtask suite compare` records those of a real kube-apiserver in `tests/compare/lives`.
//!
//! A line of the recording lists the fields that differ from the previous object, or from the previous review.

use crate::fixture::{RECORDED, TOKEN, TestEnv};
use crate::tls_server::TlsServer;
use http::header;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex};
use steersman_tests::control_plane::ControlPlane;
use steersman_tests::exchanges::Request;
use steersman_tests::tree::root;

enum Server {
    Kubernetes(ControlPlane),
    Steersman(TestEnv),
}

impl Server {
    async fn send(&self, method: &'static str, uri: &str, body: &Value) -> (u16, Value) {
        let media_type = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
        let body = body.to_string();
        match self {
            Server::Kubernetes(real) => real.send(&Request { line: 0, method, uri: uri.into(), media_type, body }),
            Server::Steersman(env) => {
                let request = env.anonymous(method.parse().expect("a method"), uri).body(media_type, body);
                let request = request.header(header::AUTHORIZATION, &format!("Bearer {TOKEN}"));
                let response = request.header(header::USER_AGENT, "curl").send().await;
                (response.code.as_u16(), response.json())
            }
        }
    }

    async fn revision(&self, collection: &str) -> u64 {
        revision_of(&self.send("GET", collection, &Value::Null).await.1)
    }

    /// Returns the events of a watch that have already happened.
    async fn events(&self, uri: &str) -> Vec<Value> {
        match self {
            Server::Kubernetes(real) => real.watch(uri),
            Server::Steersman(env) => {
                let mut frames = env.watch(uri).await;
                tokio::task::yield_now().await;
                std::iter::from_fn(|| frames.poll().flatten()).collect()
            }
        }
    }

    async fn collection_of(&self, object: &Value) -> String {
        let version = text(&object["apiVersion"]);
        let base = format!("/{}/{version}", if version.contains('/') { "apis" } else { "api" });
        let (_, list) = self.send("GET", &base, &Value::Null).await;
        let is_main = |one: &&Value| one["kind"] == object["kind"] && !text(&one["name"]).contains('/');
        let resource = items(&list["resources"]).find(is_main).expect("the kind is served");
        let namespace = if resource["namespaced"] == true { "/namespaces/default" } else { "" };
        format!("{base}{namespace}/{}", text(&resource["name"]))
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn revision_of(object: &Value) -> u64 {
    text(&object["metadata"]["resourceVersion"]).parse().expect("a revision")
}

/// Values by path.
type Fields = BTreeMap<String, String>;

/// Adds the fields of a value, with placeholders for those that each server chooses.
fn flatten(path: &str, value: &Value, fields: &mut Fields) {
    let mut below = |name: &str, value| flatten(format!("{path}.{name}").trim_start_matches('.'), value, fields);
    let shown = match value {
        Value::Null => return,
        Value::Array(entries) if path.ends_with("managedFields") => {
            let owners =
                entries.iter().map(|entry| format!("{}/{}", text(&entry["manager"]), text(&entry["subresource"])));
            Vec::from_iter(owners.collect::<BTreeSet<_>>()).join(",")
        }
        Value::Array(list) => return list.iter().zip(0..).for_each(|(item, index)| below(&index.to_string(), item)),
        Value::Object(map) if !map.is_empty() => return map.iter().for_each(|(name, item)| below(name, item)),
        Value::String(time) if time.parse::<jiff::Timestamp>().is_ok() && !time.starts_with("2020") => "TIME".into(),
        Value::String(uid) if uid.len() == 36 && uid.matches('-').count() == 4 => "UID".into(),
        Value::String(name) if name == "token-bearer" => json!("admin").to_string(),
        _ if path.ends_with("resourceVersion") || path.starts_with("spec.clusterIP") => "ANY".into(),
        _ => value.to_string(),
    };
    fields.insert(path.into(), shown);
}

/// The lines of one life.
#[derive(Default)]
struct Transcript {
    /// Prefixes of `LABEL PATH` or of `PATH`.
    ignored: Vec<String>,
    /// The previous object and the previous review.
    previous: [Fields; 2],
    lines: String,
}

impl Transcript {
    fn ignores(&self, what: &str) -> bool {
        self.ignored.iter().any(|prefix| what.starts_with(prefix))
    }

    fn add(&mut self, label: &str, value: &Value) {
        let mut fields = Fields::new();
        flatten("", value, &mut fields);
        let word = label.split(' ').next().unwrap_or_default();
        fields.retain(|path, _| !self.ignores(path) && !self.ignores(&format!("{word} {path}")));
        let previous = &mut self.previous[usize::from(fields.contains_key("operation"))];
        let removed = previous.keys().filter(|path| !fields.contains_key(*path)).map(|path| format!("\t-{path}"));
        let changed = fields.iter().filter(|(path, value)| previous.get(*path) != Some(value));
        let changes: String = removed.chain(changed.map(|(path, value)| format!("\t{path}={value}"))).collect();
        self.lines += &format!("  {label}{changes}\n");
        *previous = fields;
    }
}

/// Returns the method, the subresource and the body of each request. The object is deleted with a finalizer, in the
/// foreground, and at once.
fn requests<'a>(object: &Value, steps: &'a Value) -> Vec<(&'static str, &'a str, Value)> {
    let mut held = object.clone();
    held["metadata"]["finalizers"] =
        items(&object["metadata"]["finalizers"]).cloned().chain([json!("example.com/a")]).collect();
    let mut all = vec![("POST", "", held), ("PATCH", "", json!({"metadata": {"labels": {"x": "y"}}}))];
    let method = |body: &Value| if body["kind"].is_null() { "PATCH" } else { "POST" };
    all.extend(items(steps).map(|step| (method(&step[1]), text(&step[0]), step[1].clone())));
    let release = ("PATCH", "", json!({"metadata": {"finalizers": null}}));
    let create = ("POST", "", object.clone());
    let delete = |options| ("DELETE", "", options);
    all.extend([delete(json!({})), create.clone(), release.clone(), create.clone()]);
    all.extend([delete(json!({"propagationPolicy": "Foreground"})), release, create, delete(json!({}))]);
    all
}

/// The paths and requests of the reviews that have arrived.
type Reviews = Arc<Mutex<Vec<(String, Value)>>>;

async fn life(server: &Server, reviews: &Reviews, mut object: Value) -> String {
    let [steps, ignored] =
        ["steps", "ignored"].map(|name| object.as_object_mut().and_then(|map| map.remove(name)).unwrap_or_default());
    let name = object["metadata"]["name"].as_str().unwrap_or("life").to_owned();
    object["metadata"]["name"] = json!(name);
    let collection = server.collection_of(&object).await;
    let start = server.revision(&collection).await;
    let mut done = Vec::new();
    for (method, subresource, body) in requests(&object, &steps) {
        let own = format!("{collection}/{name}/{subresource}");
        let uri = if method == "POST" && subresource.is_empty() { &collection } else { own.trim_end_matches('/') };
        reviews.lock().expect("not poisoned").clear();
        let response = server.send(method, uri, &body).await;
        let received = std::mem::take(&mut *reviews.lock().expect("not poisoned"));
        done.push((format!("{method} /{subresource}"), received, response, server.revision(&collection).await));
    }
    let watch = format!("{collection}?watch=1&resourceVersion={start}&fieldSelector=metadata.name={name}");
    let mut events = server.events(&watch).await.into_iter().peekable();
    let ignored = ignored.as_object().into_iter().flatten().map(|(prefix, _reason)| prefix.clone()).collect();
    let mut transcript = Transcript { ignored, ..Transcript::default() };
    for (number, (request, received, (code, response), revision)) in done.into_iter().enumerate() {
        transcript.lines += &format!("{} {number}: {request}\n", text(&object["kind"]));
        for (stage, mut review) in received {
            let [_, old, new] = ["uid", "oldObject", "object"].map(|field| review[field].take());
            transcript.add(&stage, &review);
            for (label, object) in [("old", old), ("new", new)].iter().filter(|(_, object)| !object.is_null()) {
                transcript.add(&format!("{stage} {label}"), object);
            }
        }
        let mut own =
            Vec::from_iter(std::iter::from_fn(|| events.next_if(|it| revision_of(&it["object"]) <= revision)));
        if transcript.ignores(&format!("first event of {request}")) {
            own.drain(..own.len().saturating_sub(1));
        }
        own.iter().for_each(|event| transcript.add(text(&event["type"]), &event["object"]));
        transcript.add(&code.to_string(), &response);
    }
    transcript.lines
}

async fn lives(server: &Server, objects: &str) -> String {
    let reviews = Reviews::default();
    let received = reviews.clone();
    let webhook = TlsServer::start(move |parts, review| {
        let request = &review["request"];
        if !text(&request["userInfo"]["username"]).starts_with("system:") {
            received.lock().expect("not poisoned").push((parts.uri.path()[1..].to_owned(), request.clone()));
        }
        json!({"apiVersion": review["apiVersion"], "kind": review["kind"], "response": {"uid": request["uid"], "allowed": true}})
    })
    .await;
    for stage in ["mutating", "validating"] {
        let rule = json!({"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": ["*/*"]});
        let hook = json!({"name": "a.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"],
            "clientConfig": webhook.client_config(&format!("/{stage}")), "rules": [rule]});
        let collection = format!("/apis/admissionregistration.k8s.io/v1/{stage}webhookconfigurations");
        let (code, body) =
            server.send("POST", &collection, &json!({"metadata": {"name": "all"}, "webhooks": [hook]})).await;
        assert_eq!(code, 201, "{body}");
    }
    // Kubernetes reads its configurations with a delay.
    while !reviews.lock().expect("not poisoned").iter().any(|(stage, _)| stage == "validating") {
        let (code, body) =
            server.send("POST", "/api/v1/namespaces?dryRun=All", &json!({"metadata": {"name": "a"}})).await;
        assert_eq!(code, 201, "{body}");
    }
    let mut all = String::new();
    for object in serde_saphyr::from_multiple(objects).expect("YAML") {
        all += &life(server, &reviews, object).await;
    }
    all
}

/// Returns each request of a transcript with the changes of all its lines.
fn by_request(transcript: &str) -> Vec<(&str, Vec<String>)> {
    let mut requests: Vec<(&str, Vec<String>)> = Vec::new();
    for line in transcript.lines() {
        match (line.strip_prefix("  "), requests.last_mut()) {
            (Some(line), Some((_, changes))) => {
                let label = line.split('\t').next().unwrap_or_default();
                changes.extend(line.split('\t').map(|change| format!("{label}: {change}")));
            }
            _ => requests.push((line, Vec::new())),
        }
    }
    requests
}

#[tokio::test(flavor = "multi_thread")]
async fn webhooks_and_watches_see_what_they_see_in_kubernetes() {
    let folder = root().join("tests/compare/lives");
    let objects = std::fs::read_to_string(folder.join("objects.yaml")).expect("the objects");
    let recording = folder.join("kubernetes.txt");
    if let Some(programs) = std::env::var_os("STEERSMAN_RECORD_LIVES") {
        let server = Server::Kubernetes(ControlPlane::start(Path::new(&programs)));
        std::fs::write(&recording, lives(&server, &objects).await).expect("the recording is writable");
    }
    let env = TestEnv::with_api("", |api| {
        api.kubernetes_version(RECORDED).strict(true).node_admission(false).service_account_admission(false)
    })
    .await;
    let found = lives(&Server::Steersman(env), &objects).await;
    let expected = std::fs::read_to_string(recording).expect("the recording");
    let mut report = String::new();
    for ((request, theirs), (_, ours)) in by_request(&expected).into_iter().zip(by_request(&found)) {
        let only =
            |one: &[String], other: &[String]| Vec::from_iter(one.iter().filter(|it| !other.contains(it)).cloned());
        if ours != theirs {
            report += &format!(
                "{request}\n  Kubernetes {:?}\n  Steersman {:?}\n",
                only(&theirs, &ours),
                only(&ours, &theirs)
            );
        }
    }
    assert!(found == expected, "differences, or an outdated recording:\n{report}");
}
