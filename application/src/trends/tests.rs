use super::history::{MAX_RECORDS, MAX_RECORDS_OF_NAMESPACE};
use super::*;
use crate::gateway::Source;
use crate::releases::Count;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_domain::usage::NodeUsage;
use steersman_domain::{Kind, Object, Str, Time, Uid};

const ROUTE: &str = "Ingress/shop/site";

/// Returns a time some seconds after a midnight.
fn at(seconds: i64) -> Time {
    Time::from_secs(20_000 * 86_400 + seconds)
}

fn namespaces(names: &[&str], uid: &str) -> BTreeMap<Str, Uid> {
    names.iter().map(|name| (Str::from(*name), Uid(uid.into()))).collect()
}

fn object(kind: Kind, json: Value) -> Object {
    Object::from_value(kind, json).unwrap()
}

fn pod(namespace: &str, name: &str, owners: Value, restarts: u32) -> Object {
    let metadata = json!({"namespace": namespace, "name": name, "uid": name, "ownerReferences": owners});
    let status = json!({"containerStatuses": [{"name": "main", "restartCount": restarts}]});
    object(Kind::Pod, json!({"metadata": metadata, "spec": {"nodeName": "n"}, "status": status}))
}

/// Returns the objects of `deployment/web` in a revision, with one pod.
fn web(revision: u32, restarts: u32) -> Vec<Object> {
    let owner =
        |kind, uid| json!([{"apiVersion": "apps/v1", "kind": kind, "name": uid, "uid": uid, "controller": true}]);
    let annotations = json!({"deployment.kubernetes.io/revision": revision.to_string(),
        "steersman.io/release": format!("app-{revision}/uid")});
    let labels = json!({"app": "web"});
    let metadata = json!({"namespace": "shop", "name": "web", "annotations": annotations});
    let of_set =
        json!({"namespace": "shop", "name": "set", "uid": "set", "ownerReferences": owner("Deployment", "web")});
    vec![
        object(Kind::Deployment, json!({"metadata": metadata, "spec": {"template": {"metadata": {"labels": labels}}}})),
        object(Kind::ReplicaSet, json!({"metadata": of_set})),
        object(Kind::Service, json!({"metadata": {"namespace": "shop", "name": "web"}, "spec": {"selector": labels}})),
        pod("shop", &format!("web-{revision}"), owner("ReplicaSet", "set"), restarts),
    ]
}

fn usage(pod: &str) -> NodeUsage {
    let pod = json!({"ns": "shop", "name": pod, "uid": pod, "c": [{"name": "main", "cpu": 5_000_000, "mem": 1 << 20}]});
    serde_json::from_value(json!({"at": "2024-01-01T00:00:00.000000Z", "window_ms": 1000, "pods": [pod]})).unwrap()
}

fn reading(requests: u64, failures: u64) -> Reading {
    let total = Count { requests, failures };
    Reading { route: ROUTE.into(), service: "shop/web".into(), node: "n".into(), total, recent: total }
}

fn sample(history: &mut MetricsHistory, second: i64, objects: &[Object], reading: Reading) {
    history.begin_sample(at(second), &namespaces(&["shop"], "first"));
    history.add_readings(at(second), &[reading]);
    history.add_sample(at(second), &ClusterSample::of(&Vec::from_iter(objects), &[usage("web-1"), usage("web-2")]), 60);
}

fn query(span: Duration) -> Query {
    Query { namespace: Str::default(), name: Str::default(), span, steps: 200 }
}

fn read(history: &MetricsHistory, second: i64, span: Duration) -> Trends {
    history.trends(&query(span), &namespaces(&["shop"], "first"), at(second))
}

fn sum(trend: &Trend, figure: fn(&Point) -> u64) -> u64 {
    trend.points.iter().map(figure).sum()
}

#[test]
fn figures_outlast_a_release_and_the_restarts_of_server_and_gateway() {
    let mut history = MetricsHistory::default();
    sample(&mut history, 0, &web(1, 7), reading(10, 0));
    sample(&mut history, 60, &web(1, 8), reading(30, 1));
    let mut history: MetricsHistory = serde_json::from_str(&serde_json::to_string(&history).unwrap()).unwrap();
    sample(&mut history, 120, &web(1, 8), reading(40, 1));
    sample(&mut history, 180, &web(2, 2), reading(5, 5));
    let [trend] = &read(&history, 200, Duration::from_secs(3600)).workloads[..] else { panic!("one workload") };
    assert_eq!(format!("{}/{}", trend.kind, trend.name), "Deployment/web");
    let figures = Vec::from_iter(trend.points.iter().map(|point| [point.requests, point.errors, point.restarts]));
    assert_eq!(figures, [[10, 0, 0], [20, 1, 1], [10, 0, 0], [5, 5, 2]]);
    assert!(trend.points.iter().all(|point| point.cpu_nano_cores == 5_000_000 && point.memory_bytes == 1 << 20));
    assert_eq!(trend.marks, [Mark { time: at(180), revision: "2".into(), release: "app-2".into() }]);
}

#[test]
fn a_week_is_kept_in_a_bounded_size_and_no_request_is_counted_twice() {
    let mut history = MetricsHistory::default();
    let objects = web(1, 0);
    let last = 8 * 24 * 12 - 1;
    for step in 0..=last {
        sample(&mut history, step * 300, &objects, reading(step.cast_unsigned() + 1, 0));
    }
    let now = last * 300;
    for (hours, step_seconds) in [(1, 60), (24, 900), (7 * 24, 3600)] {
        let trends = read(&history, now, Duration::from_secs(hours * 3600));
        assert_eq!((trends.step_seconds, sum(&trends.workloads[0], |it| it.requests)), (step_seconds, hours * 12));
    }
    assert!(serde_json::to_string(&history).unwrap().len() < 2 * 20_000);

    let fresh = [reading(last.cast_unsigned() + 2, 1)];
    let backends = history.failing_backends(&Source::parse(ROUTE).unwrap(), &Uid("first".into()), &fresh, at(now + 1));
    let requests: u64 = backends[0].slices.iter().map(|slice| slice.requests).sum();
    assert_eq!(requests, (7 * 24 + 1) * 12 + 1);

    history.begin_sample(at(now + 8 * 86_400), &namespaces(&["shop"], "first"));
    assert_eq!(history.size(), 0);
}

#[test]
fn the_pod_of_a_deleted_deployment_makes_no_workload_of_its_replica_set() {
    let mut history = MetricsHistory::default();
    let objects = web(1, 0);
    sample(&mut history, 0, &objects, reading(0, 0));
    // The garbage collector deletes the objects in this order.
    for deleted in [1, 2] {
        sample(&mut history, 5 * deleted, &objects[deleted as usize..], reading(0, 0));
    }
    let trends = read(&history, 20, WEEK);
    assert_eq!(Vec::from_iter(trends.workloads.iter().map(|trend| trend.kind.as_str())), ["Deployment"]);
}

#[test]
fn a_later_namespace_of_the_same_name_gets_nothing() {
    let mut history = MetricsHistory::default();
    sample(&mut history, 0, &web(1, 0), reading(10, 10));
    let later = namespaces(&["shop"], "second");
    let route = Source::parse(ROUTE).unwrap();
    assert!(history.trends(&query(WEEK), &later, at(1)).workloads.is_empty());
    assert!(history.failing_backends(&route, &later["shop"], &[reading(10, 10)], at(1)).is_empty());
    // A joined node still reports the counter of the deleted route.
    history.begin_sample(at(5), &later);
    history.add_readings(at(5), &[reading(10, 10)]);
    assert_eq!(history.size(), 0);
}

#[test]
fn a_full_history_evicts_from_the_largest_namespace_only() {
    let names = ["a", "b", "c", "d", "e", "f", "small"];
    let all = namespaces(&names, "first");
    let pods = |namespace, count| (0..count).map(move |index| pod(namespace, &format!("p{index}"), json!([]), 0));
    let mut objects = Vec::from_iter(names[..6].iter().flat_map(|name| pods(*name, MAX_RECORDS_OF_NAMESPACE + 1)));
    let mut history = MetricsHistory::default();
    for second in [0, 5, 10] {
        history.begin_sample(at(second), &all);
        history.add_sample(at(second), &ClusterSample::of(&Vec::from_iter(&objects), &[]), 5);
        assert_eq!(history.size(), MAX_RECORDS);
        objects.extend(pods("small", 12));
    }
    let trends = history.trends(&query(WEEK), &all, at(10));
    let counts = names.map(|name| trends.workloads.iter().filter(|trend| trend.namespace == name).count());
    assert_eq!(counts, [498, 498, 498, 498, 498, 498, 12]);
    assert_eq!(trends.full_namespaces.len(), 6);
}
