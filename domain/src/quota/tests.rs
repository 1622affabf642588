//! Table tests of the quota rules: resource names, scopes of pods, and messages.

use super::*;
use serde_json::{Value, json};

fn object(kind: Kind, value: Value) -> Object {
    Object::from_value(kind, value).expect("an object")
}

fn pod(spec: Value) -> Object {
    let mut whole = json!({"metadata": {"name": "p", "namespace": "n"}, "spec": {"containers": [{"name": "c"}]}});
    for (name, value) in spec.as_object().into_iter().flatten() {
        whole["spec"][name] = value.clone();
    }
    object(Kind::Pod, whole)
}

fn containers(resources: Value) -> Value {
    json!({"containers": [{"name": "c", "resources": resources}]})
}

fn quota(spec: Value) -> ResourceQuota {
    serde_json::from_value(json!({"metadata": {"name": "q"}, "spec": spec})).expect("a quota")
}

fn ledger(objects: &[Object]) -> QuotaLedger {
    let mut ledger = QuotaLedger { counted: true, ..QuotaLedger::default() };
    objects.iter().for_each(|object| ledger.enter(&charge(object)));
    ledger
}

/// Returns the usage of a single object in a quota with these resources.
fn used(names: &[&str], object: &Object) -> Vec<String> {
    let hard: Map<Quantity> = names.iter().map(|name| (*name, Quantity::from_units(1))).collect();
    let quota = quota(json!({"hard": hard}));
    let status = ledger(std::slice::from_ref(object)).status(&quota);
    names.iter().map(|name| status.used.get(name).expect("every resource is reported").to_string()).collect()
}

#[test]
fn usage_is_charged_to_the_right_resources() {
    let small = json!({"requests": {"cpu": "500m", "memory": "64Mi", "nvidia.com/gpu": "1"},
        "limits": {"cpu": "1", "memory": "128Mi", "nvidia.com/gpu": "1", "ephemeral-storage": "1Gi", "hugepages-2Mi": "4Mi"}});
    let compute = ["cpu", "requests.cpu", "limits.cpu", "memory", "limits.memory", "pods", "count/pods"];
    let running = pod(containers(small.clone()));
    assert_eq!(used(&compute, &running), ["500m", "500m", "1", "64Mi", "128Mi", "1", "1"]);
    let rare = ["requests.nvidia.com/gpu", "ephemeral-storage", "hugepages-2Mi", "requests.hugepages-2Mi", "services"];
    assert_eq!(used(&rare, &running), ["1", "1Gi", "4Mi", "4Mi", "0"]);
    let mut ended = running.clone();
    if let Object::Pod(pod) = &mut ended {
        std::sync::Arc::make_mut(pod).status.phase = crate::PodPhase::Succeeded;
    }
    assert_eq!(used(&compute, &ended), ["0", "0", "0", "0", "0", "0", "1"], "it is still in the list of pods");
    let mut spec = containers(small);
    spec["overhead"] = json!({"cpu": "250m", "memory": "1Mi"});
    assert_eq!(used(&compute[..4], &pod(spec)), ["750m", "750m", "1250m", "65Mi"]);

    let services = ["services", "services.nodeports", "services.loadbalancers", "count/services"];
    let service = |kind: &str, more: Value| {
        let mut spec = json!({"type": kind, "ports": [{"port": 1, "nodePort": 30001}, {"port": 2}]});
        more.as_object().into_iter().flatten().for_each(|(name, value)| spec[name] = value.clone());
        object(Kind::Service, json!({"spec": spec}))
    };
    assert_eq!(used(&services, &service("ClusterIP", json!({}))), ["1", "0", "0", "1"]);
    assert_eq!(used(&services, &service("NodePort", json!({}))), ["1", "2", "0", "1"]);
    assert_eq!(used(&services, &service("LoadBalancer", json!({}))), ["1", "2", "1", "1"]);
    let chosen = service("LoadBalancer", json!({"allocateLoadBalancerNodePorts": false}));
    assert_eq!(used(&services, &chosen), ["1", "1", "1", "1"]);
    let claim = |class: &str| {
        let spec = json!({"storageClassName": class, "resources": {"requests": {"storage": "5Gi"}}});
        object(Kind::PersistentVolumeClaim, json!({"spec": spec}))
    };
    let storage = [
        "persistentvolumeclaims",
        "requests.storage",
        "gold.storageclass.storage.k8s.io/requests.storage",
        "gold.storageclass.storage.k8s.io/persistentvolumeclaims",
    ];
    assert_eq!(used(&storage, &claim("gold")), ["1", "5Gi", "5Gi", "1"]);
    assert_eq!(used(&storage, &claim("")), ["1", "5Gi", "0", "0"]);
    let deployment = object(Kind::Deployment, json!({}));
    assert_eq!(used(&["count/deployments.apps", "count/deployments"], &deployment), ["1", "0"]);
    assert_eq!(used(&["secrets", "configmaps"], &object(Kind::Secret, json!({}))), ["1", "0"]);
}

#[test]
fn scopes_select_pods() {
    let across = json!({"affinity": {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [
        {"weight": 1, "podAffinityTerm": {"topologyKey": "x", "namespaceSelector": {}}}]}}});
    let plain = pod(json!({}));
    let burst = pod(containers(json!({"requests": {"cpu": "1"}})));
    let short = pod(json!({"activeDeadlineSeconds": 5}));
    let high = pod(json!({"priorityClassName": "high"}));
    let class = |operator: &str, values: Value| json!({"scopeSelector": {"matchExpressions": [{"scopeName": "PriorityClass", "operator": operator, "values": values}]}});
    for (spec, expected) in [
        (json!({}), "plain burst short high across"),
        (json!({"scopes": ["Terminating"]}), "short"),
        (json!({"scopes": ["NotTerminating", "NotBestEffort"]}), "burst"),
        (json!({"scopes": ["BestEffort"]}), "plain short high across"),
        (json!({"scopes": ["PriorityClass"]}), "high"),
        (json!({"scopes": ["CrossNamespacePodAffinity"]}), "across"),
        (class("In", json!(["high", "low"])), "high"),
        (class("In", json!(["low"])), ""),
        (class("NotIn", json!(["high"])), "plain burst short across"),
        (class("Exists", json!([])), "high"),
        (class("DoesNotExist", json!([])), "plain burst short across"),
        (json!({"scopeSelector": {"matchExpressions": [{"scopeName": "Terminating", "operator": "Exists"}]}}), "short"),
    ] {
        let quota = quota(spec.clone());
        let all = [
            ("plain", &plain),
            ("burst", &burst),
            ("short", &short),
            ("high", &high),
            ("across", &pod(across.clone())),
        ];
        let covered = all.iter().filter(|(_, pod)| quota.covers(charge(pod).class.as_ref()));
        assert_eq!(covered.map(|(name, _)| *name).collect::<Vec<_>>().join(" "), expected, "{spec}");
        let everything = spec.as_object().is_some_and(serde_json::Map::is_empty);
        assert_eq!(quota.covers(None), everything, "a scope is about pods: {spec}");
    }
}

#[test]
fn scopes_select_claims_by_attributes_class() {
    let claim = |class: Option<&str>| {
        let mut spec = json!({"resources": {"requests": {"storage": "5Gi"}}});
        class.into_iter().for_each(|class| spec["volumeAttributesClassName"] = class.into());
        object(Kind::PersistentVolumeClaim, json!({"spec": spec}))
    };
    let fast = claim(Some("fast"));
    let slow = claim(Some("slow"));
    let plain = claim(None);
    let there = ledger(&[fast.clone(), fast.clone(), slow.clone(), plain.clone(), pod(json!({}))]);
    let class = |operator: &str, values: Value| {
        let expression = json!({"scopeName": "VolumeAttributesClass", "operator": operator, "values": values});
        json!({"scopeSelector": {"matchExpressions": [expression]}})
    };
    for (mut spec, claims, storage) in [
        (json!({}), "4", "20Gi"),
        (json!({"scopes": ["VolumeAttributesClass"]}), "3", "15Gi"),
        (class("In", json!(["fast"])), "2", "10Gi"),
        (class("NotIn", json!(["fast"])), "2", "10Gi"),
        (class("Exists", json!([])), "3", "15Gi"),
        (class("DoesNotExist", json!([])), "1", "5Gi"),
    ] {
        spec["hard"] = json!({"persistentvolumeclaims": "9", "requests.storage": "90Gi"});
        let used = there.status(&quota(spec.clone())).used;
        let actual =
            ["persistentvolumeclaims", "requests.storage"].map(|name| used.get(name).expect("reported").to_string());
        assert_eq!(actual, [claims, storage], "{spec}");
    }
    assert!(!same(&fast, &slow) && !same(&plain, &slow) && same(&slow, &slow));
    let mut rest = there.clone();
    [&fast, &fast, &slow, &plain, &pod(json!({}))].iter().for_each(|object| rest.leave(&charge(object)));
    assert_eq!(rest, ledger(&[]), "nothing is left of what has gone");
}

#[test]
fn rejections_use_kubernetes_messages() {
    let big = pod(containers(json!({"requests": {"cpu": "600m", "memory": "64Mi"}, "limits": {"cpu": "1"}})));
    let there = ledger(std::slice::from_ref(&big));
    let rejection = |hard: Value, old: Option<&Object>, new: &Object| {
        let old = old.map(charge);
        quota(json!({"hard": hard})).exceeded(&there, old.as_ref(), &charge(new)).map(|e| e.to_string())
    };
    assert_eq!(rejection(json!({"requests.cpu": "1200m", "pods": "2"}), None, &big), None, "all of it may be used");
    assert_eq!(
        rejection(json!({"requests.cpu": "1", "pods": "1", "memory": "1Gi"}), None, &big).as_deref(),
        Some(
            "exceeded quota: q, requested: pods=1,requests.cpu=600m, used: pods=1,requests.cpu=600m, limited: pods=1,requests.cpu=1"
        )
    );
    assert_eq!(rejection(json!({"pods": "0"}), Some(&big), &big), None, "usage that does not grow is allowed");
    let bigger = pod(containers(json!({"requests": {"cpu": "1", "memory": "64Mi"}, "limits": {"cpu": "1"}})));
    assert_eq!(
        rejection(json!({"cpu": "900m"}), Some(&big), &bigger).as_deref(),
        Some("exceeded quota: q, requested: cpu=400m, used: cpu=600m, limited: cpu=900m")
    );

    let unsaid = |hard: Value, spec: Value| {
        let Object::Pod(pod) = pod(spec) else { panic!("a pod") };
        quota(json!({"hard": hard})).unsaid(&charge(&Object::Pod(pod.clone())), &pod)
    };
    let two = json!({"containers": [{"name": "b"}, {"name": "a", "resources": {"limits": {"memory": "1Mi"}}}]});
    assert_eq!(
        unsaid(json!({"limits.cpu": "1", "memory": "1", "pods": "3", "ephemeral-storage": "1"}), two.clone())
            .as_deref(),
        Some("failed quota: q: must specify limits.cpu for: a,b; memory for: b")
    );
    assert_eq!(unsaid(json!({"pods": "1", "count/pods": "1"}), two), None);
}

#[test]
fn quota_stays_exceeded_until_it_has_capacity() {
    let full = quota(json!({"hard": {"pods": "1"}}));
    let one = pod(json!({}));
    let mut there = ledger(std::slice::from_ref(&one));
    let exceeded = full.exceeded(&there, None, &charge(&one)).expect("it is full");
    let now = |ledger: &QuotaLedger| ResourceQuota { status: ledger.status(&full), ..full.clone() };
    assert!(exceeded.holds(Some(&now(&there))) && !exceeded.holds(None));
    there.leave(&charge(&one));
    assert_eq!(there, ledger(&[]), "nothing is left of what has gone");
    assert!(!exceeded.holds(Some(&now(&there))));
}

#[test]
fn detects_changes_with_equal_usage() {
    let before = pod(json!({}));
    let mut running = before.clone();
    let mut ended = before.clone();
    for (object, phase) in [(&mut running, crate::PodPhase::Running), (&mut ended, crate::PodPhase::Failed)] {
        if let Object::Pod(pod) = object {
            std::sync::Arc::make_mut(pod).status.phase = phase;
        }
    }
    assert!(same(&before, &running) && !same(&running, &ended));
    assert!(!same(&before, &pod(json!({"activeDeadlineSeconds": 3}))));
}
