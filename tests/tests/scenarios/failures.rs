//! The catalogue of failures in `tests/failures`, and healthy clusters, as the diagnosis sees them.
//!
//! A case is its name, a list of steps in YAML, `----` and the findings. Each runs in a new simulated cluster with the
//! nodes `node-1` and `node-2`, of 2 cores and 4 GiB. `REWRITE=1` updates the findings.
//!
//! | Step | Effect |
//! |---|---|
//! | `apply: KIND/NAME` | creates or changes an object, with the other fields of the step |
//! | `workload: KIND/NAME` | the same, with the label `app=NAME` and one container; `pod`, `container` and `simulated` add to it |
//! | `delete: KIND/NAME`, `lose: NODE`, `run: SPAN` | deletes, powers off, advances the time |
//! | `why: KIND/NAME` | the last step: the subject |
//!
//! Simulated containers have no images, limits or logs. So these steps change only what the diagnosis reads, to what
//! a kubelet or another controller would report. `-30s` stands for a time.
//!
//! | Step | Effect |
//! |---|---|
//! | `seen: KIND/PREFIX` | merges the other fields of the step into the objects whose names start so |
//! | `container: PREFIX` | the same for the status of the first container of pods, which are then not ready |
//! | `event: KIND/PREFIX` | adds a warning with the other fields of the step |
//! | `log: TEXT` | the log of every container, or with `of: PREFIX` of those pods, or with `earlier: true` of the pods before them. See [`stamped`] for times |
//! | `inside: PREFIX` | what the node sees in those pods, with the fields of an `Inspection` |
//! | `requests: {route: …}` | the requests of a route, as `/apis/steersman.io/v1/traffic` has them |
//! | `trend: [POINT, …]` | the last week of every workload |
//! | `usage: {cpu: …}`, `closed: PORT` | what every container uses, and a port on which no pod listens |
//!
//! A case whose name starts with `healthy-` must have no finding, and every other case must have one.

use async_trait::async_trait;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman::Snapshot;
use steersman::simulation::{Order, SimulatedCluster, Simulation, size};
use steersman_application::client::DeleteOptions;
use steersman_application::trends::Trend;
use steersman_diagnosis::{Collection, Diagnosis, Edit, Log, Predecessor, Reader, Subject, Traffic, Usage, examine};
use steersman_domain::dynamic::builtin;
use steersman_domain::inspection::{Inspection, Query};
use steersman_domain::ports::Change;
use steersman_domain::{Key, Kind, Object, Pod, Stored, Time, spans};
use steersman_driver::api::Api;
use steersman_kubernetes::{differences, merge_patch, yaml_documents};

/// A copy of the cluster, with what simulated nodes cannot report.
struct Seen {
    api: Arc<Api>,
    snapshot: Snapshot,
    /// The logs by the prefix of their pods.
    logs: BTreeMap<String, String>,
    earlier_logs: BTreeMap<String, String>,
    usage: Option<Usage>,
    closed: Option<u64>,
    routes: Vec<Value>,
    trend: Option<Trend>,
    /// The answers of the nodes by the prefix of their pods.
    inside: BTreeMap<String, Inspection>,
}

#[async_trait]
impl Reader for Seen {
    async fn list(&self, collection: &Collection) -> Result<Vec<Object>, String> {
        self.snapshot.list(collection).await
    }

    async fn history(&self, key: &Key) -> Vec<Edit> {
        let json = |stored: &Stored| serde_json::from_slice(&stored.object.manifest()).expect("JSON");
        let edit = |(time, change): (Time, Change)| match change {
            Change::Put { before: None, after } => json!({"type": "ADDED", "time": time, "by": after.by}),
            Change::Put { before: Some(before), after } => {
                let fields = differences(&json(&before), &json(&after)).into_iter();
                let fields: Value = fields.map(|it| json!({"path": it.path, "from": it.from, "to": it.to})).collect();
                json!({"type": "MODIFIED", "time": time, "by": after.by, "differences": fields})
            }
            Change::Delete { last, .. } => json!({"type": "DELETED", "time": time, "by": last.by}),
        };
        let changes = self.api.history(key, 1000).await.map(|history| history.changes).unwrap_or_default();
        serde_json::from_value(changes.into_iter().map(edit).collect()).expect("edits")
    }

    async fn changed(&self, collection: &Collection, since: Time) -> Vec<Key> {
        let (oldest, newest) = self.api.retained_range().await.expect("the range");
        let from = self.api.revision_at(since).await.unwrap_or(oldest.revision);
        let changed = self.api.changed(collection.selection().scope, from, newest.revision).await;
        let mut changed = changed.expect("changes");
        changed.sort_by_key(|object| object.last.revision);
        let keys = changed.into_iter().filter_map(|object| Some(object.after.or(object.before)?.key.clone()));
        keys.filter(|key| Collection::of(key) == *collection).collect()
    }

    async fn log(&self, log: &Log) -> Option<String> {
        let text = self.logs.iter().find(|(prefix, _)| log.pod.name.starts_with(prefix.as_str()));
        Some(text.map(|(_, text)| text.clone()).unwrap_or_default())
    }

    async fn earlier_log(&self, predecessor: &Predecessor) -> Option<String> {
        let text = self.earlier_logs.iter().find(|(prefix, _)| predecessor.pod.name.starts_with(prefix.as_str()));
        text.map(|(_, text)| text.clone())
    }

    async fn usage(&self, _: &Key) -> Option<Usage> {
        self.usage.clone()
    }

    async fn trend(&self, _: &Key) -> Option<Trend> {
        self.trend.clone()
    }

    async fn traffic(&self, _: &[Key]) -> Traffic {
        Traffic { routes: serde_json::from_value(json!(self.routes)).expect("routes"), ..Traffic::default() }
    }

    async fn inspect(&self, pod: &Key, _: &Query) -> Option<Inspection> {
        self.inside.iter().find(|(prefix, _)| pod.name.starts_with(prefix.as_str())).map(|(_, answer)| answer.clone())
    }

    async fn is_listening(&self, _: &Key, port: u16) -> Option<bool> {
        self.closed.map(|closed| closed != u64::from(port))
    }
}

/// Returns the key and the API version of `KIND/NAME`. Other kinds than built-in ones are of `example.com`.
fn parse(text: &Value) -> (Key, String) {
    let (kind, name) = text.as_str().and_then(|text| text.split_once('/')).expect("KIND/NAME");
    let namespace = |is_namespaced| if is_namespaced { "default" } else { "" };
    if let Some(typed) = Kind::ALL.iter().find(|known| known.info().kind == kind) {
        return (Key::new(*typed, namespace(typed.info().namespaced), name), typed.info().api_version.into());
    }
    let group = match kind {
        "Release" => "steersman.io",
        _ if kind.ends_with("Route") || kind == "Gateway" => "gateway.networking.k8s.io",
        _ => "example.com",
    };
    let plural = format!("{}s", kind.to_lowercase()).into();
    let custom =
        steersman_domain::dynamic::DynamicKind { group: group.into(), kind: kind.into(), plural, namespaced: true };
    let kind = builtin::ALL.iter().copied().find(|known| known.kind == kind).unwrap_or(&custom);
    (kind.key(namespace(kind.namespaced), name), format!("{}/v1", kind.group))
}

fn merged(base: Value, patch: &Value) -> Value {
    if patch.is_null() { base } else { merge_patch(&base, patch).expect("the patch is a map") }
}

fn manifest(name: &Value, fields: &Value) -> Value {
    let (key, version) = parse(name);
    merged(
        json!({"apiVersion": version, "kind": key.kind_names().kind, "metadata": {"name": key.name.as_str()}}),
        fields,
    )
}

fn workload(name: &Value, mut fields: Value) -> Value {
    let mut take = |field| fields.as_object_mut().and_then(|all| all.remove(field)).unwrap_or_default();
    let (key, _) = parse(name);
    let labels = json!({"app": key.name});
    let simulated = take("simulated").as_object().cloned().unwrap_or_default().into_iter();
    let annotations: Value = simulated.map(|(name, value)| (format!("steersman.io/simulated-{name}"), value)).collect();
    let container = merged(json!({"name": "main", "image": "shop/web:1"}), &take("container"));
    let restarts = if matches!(key.kind, Kind::Job | Kind::CronJob) { "Never" } else { "Always" };
    let pod = merged(json!({"containers": [container], "restartPolicy": restarts}), &take("pod"));
    let template = json!({"metadata": {"labels": labels, "annotations": annotations}, "spec": pod});
    let base = match key.kind {
        Kind::Pod => template,
        Kind::Job => json!({"spec": {"template": template}}),
        Kind::CronJob => json!({"spec": {"jobTemplate": {"spec": {"backoffLimit": 0, "template": template}}}}),
        _ => json!({"spec": {"selector": {"matchLabels": labels}, "template": template}}),
    };
    manifest(name, &merged(base, &fields))
}

/// Replaces each `-30s` by a time.
fn dated(value: &mut Value, now: Time) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| dated(item, now)),
        Value::Object(fields) => fields.values_mut().for_each(|field| dated(field, now)),
        _ => {
            let ago = value.as_str().and_then(|text| spans::read(text.strip_prefix('-')?).ok());
            ago.into_iter().for_each(|ago| *value = json!(Time::from_secs(now.secs() - ago.as_secs() as i64)));
        }
    }
}

/// Repeats each line that starts with a span such as `60..30` once a second, from 60 to 30 seconds ago, with its time.
fn stamped(log: &str, now: Time) -> String {
    let mut lines = Vec::new();
    for line in log.lines() {
        let span = line.split_once(' ').and_then(|(span, text)| {
            let (from, to) = span.split_once("..")?;
            Some((to.parse::<i64>().ok()?..=from.parse().ok()?, text))
        });
        let Some((seconds, text)) = span else { return log.to_owned() };
        lines.extend(seconds.map(|ago| (Time::from_secs(now.secs() - ago), text)));
    }
    lines.sort_by_key(|(time, _)| *time);
    lines.into_iter().map(|(time, text)| format!("{time} {text}\n")).collect()
}

impl Seen {
    fn put(&mut self, like: &Key, json: Value) {
        let object = Collection::of(like).decode(json).expect("a valid object");
        self.snapshot.insert(&object.key(), &object);
    }

    fn matching(&self, key: &Key) -> Vec<Value> {
        let all = Collection::of(key).select(&self.snapshot).into_iter();
        let named = all.filter(|object| object.meta().name.starts_with(key.name.as_str()));
        named.map(|object| serde_json::from_slice(&object.manifest()).expect("JSON")).collect()
    }

    fn amend(&mut self, verb: &str, name: &Value, fields: &Value) {
        let (key, _) = parse(&if verb == "container" {
            json!(format!("Pod/{}", name.as_str().expect("a name")))
        } else {
            name.clone()
        });
        let mut objects = self.matching(&key);
        if objects.is_empty() {
            assert_eq!(verb, "seen", "nothing matches {name}");
            objects.push(manifest(name, &json!({"metadata": {"namespace": key.namespace.as_str(), "uid": key.name}})));
        }
        for mut object in objects {
            let meta = object["metadata"].clone();
            match verb {
                "seen" => self.put(&key, merged(object, fields)),
                "container" => {
                    let list = if fields["name"].is_null() { "containerStatuses" } else { "initContainerStatuses" };
                    let is_running = fields["state"]["running"].is_object();
                    object["status"][list] =
                        json!([merged(json!({"name": "main", "ready": false, "started": is_running}), fields)]);
                    object["status"]["conditions"] = json!([{"type": "Ready", "status": "False"}]);
                    self.put(&key, object);
                }
                _ => {
                    let about = json!({"kind": object["kind"], "name": meta["name"], "uid": meta["uid"], "fieldPath": "spec.containers{main}"});
                    let own = json!({"name": format!("{}.{}", meta["name"], fields["reason"]), "namespace": "default"});
                    let event = json!({"metadata": own, "type": "Warning", "involvedObject": about, "count": 9});
                    self.put(&Key::new(Kind::Event, "default", ""), merged(event, fields));
                }
            }
        }
    }
}

async fn act(cluster: &SimulatedCluster, verb: &str, argument: &Value, fields: Value) {
    let text = argument.as_str().unwrap_or_default();
    let apply = async |manifest: Value| {
        _ = cluster.apply(&manifest.to_string()).await.unwrap_or_else(|error| panic!("{text}: {error}"))
    };
    match verb {
        "apply" => apply(manifest(argument, &fields)).await,
        "workload" => apply(workload(argument, fields)).await,
        "delete" => {
            _ = cluster.client().delete(&parse(argument).0, &DeleteOptions::default()).await.expect("it exists")
        }
        "lose" => cluster.lose_node(text).expect("a node"),
        _ => cluster.sleep(spans::read(text).expect("a span")).await,
    }
}

/// Returns the verb, the argument and the other fields of each step.
fn steps(yaml: &str) -> Vec<(&'static str, Value, Value)> {
    const VERBS: [&str; 15] = [
        "apply",
        "workload",
        "delete",
        "lose",
        "run",
        "why",
        "seen",
        "container",
        "event",
        "log",
        "inside",
        "usage",
        "closed",
        "requests",
        "trend",
    ];
    let split = |mut step: Value| {
        let fields = step.as_object_mut().expect("a step is a map");
        let (verb, argument) = VERBS.into_iter().find_map(|verb| Some((verb, fields.remove(verb)?))).expect("a verb");
        (verb, argument, step)
    };
    let list = yaml_documents(&format!("steps:\n{yaml}")).expect("YAML").remove(0)["steps"].take();
    serde_json::from_value::<Vec<Value>>(list).expect("a list").into_iter().map(split).collect()
}

pub(crate) fn simulation() -> Simulation {
    Simulation::builder().order(Order::Arrival).nodes(2, size(2, 4)).start().expect("it starts")
}

/// Returns the diagnosis of a case's subject, and how that of the whole cluster differs.
pub(crate) async fn play(cluster: &SimulatedCluster, yaml: &str) -> String {
    let mut seen: Option<Seen> = None;
    for (verb, argument, mut fields) in steps(yaml) {
        if matches!(verb, "apply" | "workload" | "delete" | "lose" | "run") {
            act(cluster, verb, &argument, fields).await;
            continue;
        }
        let now = cluster.clock().now();
        dated(&mut fields, now);
        let seen = seen.get_or_insert_with(|| Seen {
            api: cluster.api().clone(),
            snapshot: cluster.snapshot(),
            logs: BTreeMap::new(),
            earlier_logs: BTreeMap::new(),
            usage: None,
            closed: None,
            routes: Vec::new(),
            trend: None,
            inside: BTreeMap::new(),
        });
        match verb {
            "log" => {
                let prefix = fields["of"].as_str().unwrap_or_default();
                let logs = if fields["earlier"] == true { &mut seen.earlier_logs } else { &mut seen.logs };
                logs.insert(prefix.into(), stamped(argument.as_str().expect("a text"), now));
            }
            "usage" => {
                let metrics = json!({"containers": [{"name": "main", "usage": argument}]});
                seen.usage = Some(serde_json::from_value(metrics).expect("quantities"));
            }
            "inside" => {
                let answer = serde_json::from_value(fields).expect("an inspection");
                seen.inside.insert(argument.as_str().expect("a prefix").into(), answer);
            }
            "requests" => {
                let mut route = argument;
                dated(&mut route, now);
                seen.routes.push(route);
            }
            "trend" => {
                let mut trend = json!({"points": argument});
                dated(&mut trend, now);
                seen.trend = Some(serde_json::from_value(trend).expect("points"));
            }
            "closed" => seen.closed = argument.as_u64(),
            "why" => {
                let subject = seen.snapshot.object(&parse(&argument).0).expect("the subject exists").clone();
                let named = examine(seen, &Subject::Object(subject), now).await;
                return report(&named, &examine(seen, &Subject::Cluster, now).await);
            }
            _ => seen.amend(verb, &argument, &fields),
        }
    }
    panic!("the last step must be `why`")
}

fn report(named: &Diagnosis, whole: &Diagnosis) -> String {
    let mut text: String = named.findings.iter().map(ToString::to_string).collect();
    for (title, lines) in [
        ("Pending", named.pending()),
        ("Accepted", named.accepted()),
        ("Note", named.notes()),
        ("Not checked", &named.unseen),
    ] {
        text.extend(lines.iter().map(|line| format!("{title}: {line}\n")));
    }
    for (one, other, title) in [(named, whole, "Only by name"), (whole, named, "Only in the cluster")] {
        let own = one.findings.iter().filter(|it| other.findings.iter().all(|same| same.cause != it.cause));
        text.extend(own.map(|finding| format!("{title}: {} of {}\n", finding.reason, finding.object)));
    }
    text
}

#[test]
#[cfg_attr(not(optimised), ignore = "slow")]
fn each_failure_of_the_catalogue_is_named() {
    let mut cases = 0;
    let mut unexplained = Vec::new();
    datadriven::walk(concat!(env!("CARGO_MANIFEST_DIR"), "/failures"), |file| {
        file.run(|case| {
            cases += 1;
            let mut simulation = simulation();
            let text = simulation.run(async |cluster| play(cluster, &case.input).await).expect("it runs");
            let is_right = if case.directive.starts_with("healthy-") {
                !text.starts_with(['E', 'W']) && !text.contains("Only in the cluster")
            } else {
                text.starts_with(['E', 'W'])
            };
            // Every password in the catalogue that must stay hidden contains this word.
            assert!(!text.contains("sesame"), "{} shows a password:\n{text}", case.directive);
            if !is_right {
                unexplained.push(case.directive.clone());
            }
            simulation.trace().counted(&text)
        });
    });
    assert!(unexplained.is_empty(), "a finding is missing or unwanted: {unexplained:?}");
    assert!(cases >= 50 || std::env::var_os("RUN").is_some(), "{cases} cases");
}

#[test]
fn an_object_that_is_set_aside_is_named_while_it_is_too_large() {
    let case = |finalizers: usize, event: &str| {
        let names = json!(Vec::from_iter((0..finalizers).map(|number| format!("example.com/f{number}"))));
        format!(
            "- {{workload: Deployment/web}}\n- run: 5s\n- {{seen: Deployment/web, metadata: {{finalizers: {names}}}}}\n\
             - {{event: Deployment/web, reason: {event}}}\n- why: Deployment/web"
        )
    };
    let report = |yaml: String| simulation().run(async |cluster| play(cluster, &yaml).await).expect("it runs");
    let text = report(case(1001, "ObjectTooLarge"));
    let cause = "Error deployment/web: the object is too large, so controllers ignore it\n  Detail:  metadata.finalizers: it has 1001";
    assert!(text.starts_with(cause) && !text.contains("Only"), "{text}");
    assert_eq!(report(case(1000, "ObjectTooLarge")), "", "it was corrected");
    assert_eq!(report(case(1001, "Other")), "", "Kubernetes has no such limit");
}

#[test]
fn a_warning_about_the_use_of_a_claim_ends() {
    let report = |events: &str| {
        let yaml = format!(
            "- {{apply: PersistentVolumeClaim/data, metadata: {{annotations: {{volume.kubernetes.io/selected-node: node-1}}}}, \
             spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 1Gi}}}}}}}}\n\
             - run: 5s\n{events}- why: PersistentVolumeClaim/data"
        );
        simulation().run(async |cluster| play(cluster, &yaml).await).expect("it runs")
    };
    let event = |reason: &str, ago: &str| {
        format!("- {{event: PersistentVolumeClaim/data, reason: {reason}, message: figures, lastTimestamp: -{ago}}}\n")
    };
    let warning = event("VolumeOverRequest", "5m");
    assert!(report(&warning).starts_with("Warning persistentvolumeclaim/data: figures"));
    assert_eq!(report(&format!("{warning}{}", event("VolumeUsageNormal", "1m"))), "", "the node has ended it");
    assert_eq!(report(&event("VolumeOverRequest", "20m")), "", "the node has not repeated it");
}

#[test]
fn the_pods_of_a_clone_run_on_the_node_of_its_source() {
    let yaml = "
- {apply: PersistentVolumeClaim/copy, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}},
   dataSource: {kind: PersistentVolumeClaim, name: data}}}
- {workload: Pod/test, pod: {volumes: [{name: data, persistentVolumeClaim: {claimName: copy}}]},
   container: {volumeMounts: [{name: data, mountPath: /data}]}}
- run: 10s
- {apply: PersistentVolumeClaim/data, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
- {workload: Pod/db, pod: {nodeName: node-2, volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]},
   container: {volumeMounts: [{name: data, mountPath: /data}]}}
- run: 90s
- why: Pod/test";
    let played = simulation().run(async |cluster| (play(cluster, yaml).await, cluster.snapshot()));
    let (findings, snapshot) = played.expect("it runs");
    assert_eq!(findings, "");
    let pod = snapshot.get::<Pod>("default", "test").expect("it exists");
    assert!(pod.is_ready() && pod.spec.node_name == "node-2", "{:?}", pod.status);
}

const HEALTHY: &str = "
- {apply: Service/web, spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}}
- {apply: Service/db, spec: {clusterIP: None, selector: {app: db}}}
- {workload: Deployment/web, spec: {replicas: 3}, simulated: {ready-after: 25s, stop-after: 8s, cpu: 50m},
   container: {image: 'shop/web:VERSION', resources: {requests: {cpu: 900m}}, readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 2}, ports: [{containerPort: 8080}]}}
- {workload: StatefulSet/db, spec: {replicas: 2, serviceName: db}, container: {image: 'db:VERSION'}, simulated: {stop-after: 5s}}
- {workload: DaemonSet/agent, container: {image: 'agent:VERSION'}}
- {workload: Job/migrate-VERSION, simulated: {run-for: 20s}}
- {workload: CronJob/report, spec: {schedule: '* * * * *'}, simulated: {run-for: 10s}}
- {apply: PodDisruptionBudget/web, spec: {maxUnavailable: 1, selector: {matchLabels: {app: web}}}}
- {apply: Ingress/shop, spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}}
";

#[test]
fn a_healthy_cluster_has_no_finding_during_its_start_and_its_rollouts() {
    let watch = async |cluster: &SimulatedCluster| {
        for version in ["1", "2"] {
            for (verb, argument, fields) in steps(&HEALTHY.replace("VERSION", version)) {
                act(cluster, verb, &argument, fields).await;
            }
            for second in 0..150 {
                let diagnosis = cluster.diagnose().await;
                assert_eq!(diagnosis, Diagnosis::default(), "version {version}, second {second}:\n{diagnosis:#}");
                cluster.sleep(Duration::from_secs(1)).await;
            }
        }
        let web = cluster.get::<steersman_domain::Deployment>("default", "web").await.expect("it exists");
        assert_eq!((web.status.updated_replicas, web.status.available_replicas), (3, 3));
    };
    simulation().run(watch).expect("it runs");
}
