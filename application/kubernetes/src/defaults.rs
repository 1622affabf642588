//! Defaulting, as in Kubernetes. Constants come from the field table. The few values that depend on
//! other fields are computed here, like in Kubernetes' own defaulting functions. Pods and Jobs have
//! more defaults that templates do not get. The server sets those when it creates the objects
//! (`Pod::set_defaults` and `Job::set_defaults` of the domain), since controllers create them too.

mod dynamic;
mod fields;

use crate::canonical::{canonicalize, restore};
use crate::complete::trim;
use crate::schema::{Base, Field, Gvk, Kind, Shape, TypeId, kind_of, schema};
use fields::{set_if_absent, text};
use serde_json::{Map, Value, json};

/// Converts an object to its stored form, in place: drops unknown fields, normalizes values, and
/// sets defaults. Kinds outside the table stay unchanged. Values of the wrong type are left for
/// validation.
pub fn apply_defaults(gvk: Gvk<'_>, object: &mut Value) {
    let Some(id) = schema().of_kind(gvk) else { return };
    canonicalize(id, object, !kind_of(gvk).is_some_and(Kind::is_dynamic));
    default_object(id, object);
    if schema().get(id).name == "core.v1.Namespace" {
        default_namespace(object);
    }
    // Last, since empty objects can get defaults.
    trim(gvk, object);
}

/// Like [`apply_defaults`], for an object that replaces a `stored` one. Equivalent values keep
/// their stored notation. An object from an earlier release thus does not change by notation alone,
/// which would replace its pods.
pub fn apply_defaults_over(gvk: Gvk<'_>, stored: &Value, object: &mut Value) {
    apply_defaults(gvk, object);
    let (Some(before), Some(spec)) = (stored.get("spec"), object.get_mut("spec")) else { return };
    let mut canonical = stored.clone();
    apply_defaults(gvk, &mut canonical);
    if canonical["spec"] != *before {
        restore(before, &canonical["spec"], spec);
    }
}

/// Returns whether a value counts as absent: Kubernetes cannot distinguish the zero of a
/// non-pointer field from its absence.
fn is_unset(field: &Field, value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty() && field.default.as_ref() != Some(&json!("")),
        Value::Number(number) => !field.pointer && number.as_i64() == Some(0),
        Value::Bool(_) | Value::Array(_) | Value::Object(_) => false,
    }
}

fn default_object(id: TypeId, value: &mut Value) {
    let Value::Object(map) = value else { return };
    let ty = schema().get(id);
    computed_defaults(ty.name, map);
    for field in &ty.fields {
        if let Some(default) = &field.default
            && map.get(field.name).is_none_or(|v| is_unset(field, v))
        {
            map.insert(field.name.to_owned(), default.clone());
        }
        let Base::Object(inner) = field.base else { continue };
        let Some(value) = map.get_mut(field.name) else { continue };
        match (field.shape, value) {
            (Shape::One, value) => default_object(inner, value),
            (Shape::List(_), Value::Array(list)) => list.iter_mut().for_each(|v| default_object(inner, v)),
            (Shape::Map, Value::Object(map)) => map.values_mut().for_each(|v| default_object(inner, v)),
            _ => {}
        }
    }
}

/// Sets the computed defaults of one object, before its constants and before the defaults of nested
/// objects.
fn computed_defaults(type_name: &str, map: &mut Map<String, Value>) {
    match type_name {
        "apps.v1.DeploymentStrategy" | "apps.v1.DaemonSetUpdateStrategy" | "apps.v1.StatefulSetUpdateStrategy" => {
            default_strategy(map);
        }
        "apps.v1.StatefulSetSpec" => default_claim_templates(map),
        "autoscaling.v2.HorizontalPodAutoscalerSpec" => default_metrics(map),
        "autoscaling.v2.HorizontalPodAutoscalerBehavior" => default_behavior(map),
        "core.v1.Container" | "core.v1.EphemeralContainer" => default_container(map),
        "core.v1.ImageVolumeSource" => default_image_volume(map),
        "core.v1.LimitRangeItem" => default_limits(map),
        "core.v1.LoadBalancerIngress" if !text(map, "ip").is_empty() => set_if_absent(map, "ipMode", json!("VIP")),
        "core.v1.NodeStatus" => default_allocatable(map),
        "core.v1.PodSpec" => default_account(map),
        "core.v1.PodStatus" => default_pod_ips(map),
        "core.v1.Probe" | "core.v1.LifecycleHandler" => default_grpc(map),
        "core.v1.ServiceSpec" => default_service(map),
        "core.v1.ServicePort" => default_target_port(map),
        "core.v1.Volume" => default_volume(map),
        _ => dynamic::computed_defaults(type_name, map),
    }
}

/// Sets the parameters of a rolling update. `Recreate` has none.
fn default_strategy(map: &mut Map<String, Value>) {
    if matches!(text(map, "type"), "" | "RollingUpdate") {
        set_if_absent(map, "rollingUpdate", json!({}));
    }
}

/// Without metrics, the target is 80% of the requested CPU.
fn default_metrics(map: &mut Map<String, Value>) {
    if map.get("metrics").and_then(Value::as_array).is_none_or(Vec::is_empty) {
        let target = json!({"type": "Utilization", "averageUtilization": 80});
        map.insert("metrics".to_owned(), json!([{"type": "Resource", "resource": {"name": "cpu", "target": target}}]));
    }
}

/// If some of the scaling behavior is set, the rest gets its defaults.
fn default_behavior(map: &mut Map<String, Value>) {
    let fast = json!([{"type": "Pods", "value": 4, "periodSeconds": 15}, {"type": "Percent", "value": 100, "periodSeconds": 15}]);
    let all = json!([{"type": "Percent", "value": 100, "periodSeconds": 15}]);
    for (direction, policies) in [("scaleUp", fast), ("scaleDown", all)] {
        set_if_absent(map, direction, json!({}));
        if let Some(Value::Object(rules)) = map.get_mut(direction) {
            set_if_absent(rules, "selectPolicy", json!("Max"));
            if rules.get("policies").and_then(Value::as_array).is_none_or(Vec::is_empty) {
                rules.insert("policies".to_owned(), policies);
            }
            if direction == "scaleUp" {
                set_if_absent(rules, "stabilizationWindowSeconds", json!(0));
            }
        }
    }
}

/// A container without an image runs a program of the host, and gets no pull policy.
fn default_container(map: &mut Map<String, Value>) {
    let image = text(map, "image");
    if !image.is_empty() {
        let policy = pull_policy(image);
        set_if_absent(map, "imagePullPolicy", json!(policy));
    }
}

fn default_image_volume(map: &mut Map<String, Value>) {
    let policy = pull_policy(text(map, "reference"));
    set_if_absent(map, "pullPolicy", json!(policy));
}

/// Images without a tag, or with `latest`, are always pulled. Others are pulled if they are not
/// present.
fn pull_policy(image: &str) -> &'static str {
    let name = image.rsplit('/').next().unwrap_or_default();
    let tag = name.split_once(':').map(|(_, tag)| tag.split('@').next().unwrap_or_default());
    let is_latest = !image.contains('@') && matches!(tag, None | Some("latest")) || tag == Some("latest");
    if is_latest && !image.is_empty() { "Always" } else { "IfNotPresent" }
}

/// `podIP` is the first of `podIPs`, and wins if they differ.
fn default_pod_ips(map: &mut Map<String, Value>) {
    let first = map.get("podIPs").and_then(|all| all[0]["ip"].as_str()).unwrap_or_default().to_owned();
    match text(map, "podIP").to_owned() {
        ip if ip == first => {}
        ip if ip.is_empty() => drop(map.insert("podIP".to_owned(), first.into())),
        ip => drop(map.insert("podIPs".to_owned(), json!([{"ip": ip}]))),
    }
}

/// The allocatable resources of a node default to its capacity.
fn default_allocatable(map: &mut Map<String, Value>) {
    if let Some(capacity) = map.get("capacity").filter(|c| c.is_object()).cloned() {
        set_if_absent(map, "allocatable", capacity);
    }
}

/// A container's limit defaults to the maximum, and its request to the limit or the minimum.
fn default_limits(map: &mut Map<String, Value>) {
    if text(map, "type") != "Container" {
        return;
    }
    for (from, to) in [("max", "default"), ("default", "defaultRequest"), ("min", "defaultRequest")] {
        let Some(Value::Object(given)) = map.get(from).cloned() else { continue };
        set_if_absent(map, to, json!({}));
        if let Some(Value::Object(defaults)) = map.get_mut(to) {
            for (name, value) in given {
                defaults.entry(name).or_insert(value);
            }
        }
    }
}

/// `serviceAccount` is the deprecated name of `serviceAccountName`, which takes precedence.
fn default_account(map: &mut Map<String, Value>) {
    if let Some(account) = map.remove("serviceAccount").filter(|account| account.is_string() && account != "") {
        set_if_absent(map, "serviceAccountName", account);
    }
    if let Some(account) = map.get("serviceAccountName").filter(|account| *account != "") {
        map.insert("serviceAccount".to_owned(), account.clone());
    }
}

fn default_claim_templates(map: &mut Map<String, Value>) {
    let templates = map.get_mut("volumeClaimTemplates").and_then(Value::as_array_mut).into_iter().flatten();
    for template in templates.filter_map(Value::as_object_mut) {
        if let Value::Object(status) = template.entry("status").or_insert_with(|| json!({})) {
            set_if_absent(status, "phase", json!("Pending"));
        }
    }
}

fn default_grpc(map: &mut Map<String, Value>) {
    if let Some(Value::Object(grpc)) = map.get_mut("grpc") {
        set_if_absent(grpc, "service", json!(""));
    }
}

fn default_service(map: &mut Map<String, Value>) {
    match text(map, "sessionAffinity") {
        "ClientIP" => {
            let config = map.entry("sessionAffinityConfig").or_insert_with(|| json!({}));
            if config.is_null() {
                *config = json!({});
            }
            if let Value::Object(config) = config {
                set_if_absent(config, "clientIP", json!({}));
            }
        }
        "" | "None" => {
            map.remove("sessionAffinityConfig");
        }
        _ => {}
    }
    let kind = match text(map, "type") {
        "" => "ClusterIP",
        other => other,
    }
    .to_owned();
    let is_external = matches!(kind.as_str(), "NodePort" | "LoadBalancer")
        || kind == "ClusterIP" && map.get("externalIPs").and_then(Value::as_array).is_some_and(|a| !a.is_empty());
    if is_external {
        set_if_absent(map, "externalTrafficPolicy", json!("Cluster"));
    }
    if matches!(kind.as_str(), "ClusterIP" | "NodePort" | "LoadBalancer") {
        set_if_absent(map, "internalTrafficPolicy", json!("Cluster"));
    }
    if kind == "LoadBalancer" {
        set_if_absent(map, "allocateLoadBalancerNodePorts", json!(true));
    }
}

/// The target port defaults to the port of the service.
fn default_target_port(map: &mut Map<String, Value>) {
    let unset = match map.get("targetPort") {
        None | Some(Value::Null) => true,
        Some(value) => value == "" || value.as_i64() == Some(0),
    };
    if unset && let Some(port) = map.get("port").filter(|p| p.is_number()).cloned() {
        map.insert("targetPort".to_owned(), port);
    }
}

/// A volume without a source is an `emptyDir`.
fn default_volume(map: &mut Map<String, Value>) {
    if map.iter().all(|(name, value)| name == "name" || value.is_null()) {
        map.insert("emptyDir".to_owned(), json!({}));
    }
}

/// Adds the label with the namespace's name, so that selectors can match it.
fn default_namespace(namespace: &mut Value) {
    let name = namespace.pointer("/metadata/name").and_then(Value::as_str).unwrap_or_default().to_owned();
    let Value::Object(map) = namespace else { return };
    if let Value::Object(status) = map.entry("status").or_insert_with(|| json!({})) {
        set_if_absent(status, "phase", json!("Active"));
    }
    if name.is_empty() {
        return;
    }
    let Some(Value::Object(metadata)) = map.get_mut("metadata") else { return };
    let labels = metadata.entry("labels").or_insert_with(|| json!({}));
    if labels.is_null() {
        *labels = json!({});
    }
    if let Value::Object(labels) = labels {
        labels.entry("kubernetes.io/metadata.name").or_insert_with(|| json!(name));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn defaulted(group: &str, kind: &str, mut object: Value) -> Value {
        apply_defaults(Gvk::new(group, "v1", kind), &mut object);
        let once = object.clone();
        apply_defaults(Gvk::new(group, "v1", kind), &mut object);
        assert_eq!(object, once, "defaulting twice changes nothing");
        object
    }

    #[test]
    fn a_deployment_gets_its_defaults() {
        let object =
            json!({"spec": {"selector": {}, "template": {"spec": {"containers": [{"name": "a", "image": "x:1"}]}}}});
        let spec = &defaulted("apps", "Deployment", object)["spec"];
        assert_eq!(spec["replicas"], 1);
        assert_eq!(spec["revisionHistoryLimit"], 10);
        assert_eq!(spec["progressDeadlineSeconds"], 600);
        let rolling = json!({"type": "RollingUpdate", "rollingUpdate": {"maxSurge": "25%", "maxUnavailable": "25%"}});
        assert_eq!(spec["strategy"], rolling);
        let pod = &spec["template"]["spec"];
        assert_eq!(pod["restartPolicy"], "Always");
        assert_eq!(pod["terminationGracePeriodSeconds"], 30);
        assert_eq!(pod["containers"][0]["imagePullPolicy"], "IfNotPresent");
        assert!(pod.get("enableServiceLinks").is_none());
    }

    #[test]
    fn explicit_zeros_are_preserved() {
        let spec =
            &defaulted("apps", "Deployment", json!({"spec": {"replicas": 0, "revisionHistoryLimit": 0}}))["spec"];
        assert_eq!((&spec["replicas"], &spec["revisionHistoryLimit"]), (&json!(0), &json!(0)));
        let rolling = json!({"spec": {"strategy": {"rollingUpdate": {"maxUnavailable": 0}}}});
        let rolling = &defaulted("apps", "Deployment", rolling)["spec"]["strategy"]["rollingUpdate"];
        assert_eq!(*rolling, json!({"maxUnavailable": 0, "maxSurge": "25%"}));
        let pod = json!({"spec": {"terminationGracePeriodSeconds": 0, "containers": [{"name": "a", "livenessProbe": {"timeoutSeconds": 0}}]}});
        let spec = &defaulted("", "Pod", pod)["spec"];
        assert_eq!(spec["terminationGracePeriodSeconds"], 0);
        assert_eq!(spec["containers"][0]["livenessProbe"]["timeoutSeconds"], 1);
    }

    #[test]
    fn recreate_has_no_rolling_update_defaults() {
        let object = json!({"spec": {"strategy": {"type": "Recreate"}}});
        assert_eq!(defaulted("apps", "Deployment", object)["spec"]["strategy"], json!({"type": "Recreate"}));
    }

    #[test]
    fn pull_policy_follows_the_tag() {
        for (image, policy) in [
            ("nginx", "Always"),
            ("nginx:latest", "Always"),
            ("host:5000/nginx", "Always"),
            ("host:5000/nginx:1.2", "IfNotPresent"),
            ("nginx@sha256:abc", "IfNotPresent"),
            ("nginx:1.2@sha256:abc", "IfNotPresent"),
        ] {
            let volumes = json!([{"name": "v", "image": {"reference": image, "pullPolicy": ""}}]);
            let spec = json!({"containers": [{"name": "a", "image": image}], "volumes": volumes});
            let pod = defaulted("", "Pod", json!({"spec": spec}));
            assert_eq!(pod["spec"]["containers"][0]["imagePullPolicy"], policy, "{image}");
            assert_eq!(pod["spec"]["volumes"][0]["image"]["pullPolicy"], policy, "{image}");
        }
        let pod = defaulted("", "Pod", json!({"spec": {"containers": [{"name": "a"}]}}));
        assert!(pod["spec"]["containers"][0].get("imagePullPolicy").is_none());
    }

    #[test]
    fn the_template_of_a_cron_job_has_the_defaults_of_pods_and_none_of_jobs() {
        let template = json!({"spec": {"containers": [{"name": "a"}]}});
        let cron = json!({"spec": {"jobTemplate": {"spec": {"parallelism": 3, "template": template}}}});
        let spec = &defaulted("batch", "CronJob", cron)["spec"]["jobTemplate"]["spec"];
        assert_eq!(spec["template"]["spec"]["terminationGracePeriodSeconds"], 30);
        let names: Vec<&String> = spec.as_object().expect("an object").keys().collect();
        assert_eq!(names, ["parallelism", "template"]);
    }

    #[test]
    fn sets_do_not_inherit_template_labels() {
        for kind in ["DaemonSet", "StatefulSet"] {
            let set = json!({"metadata": {"name": "s"}, "spec": {"template": {"metadata": {"labels": {"app": "s"}}}}});
            assert_eq!(defaulted("apps", kind, set)["metadata"], json!({"name": "s"}));
        }
    }

    #[test]
    fn an_equivalent_template_preserves_the_stored_notation() {
        let gvk = Gvk::new("apps", "v1", "Deployment");
        let template = |cpu: &str, image: &str, more: Value| {
            let mut container = json!({"name": "a", "image": image, "resources": {"requests": {"cpu": cpu}}});
            container.as_object_mut().expect("fields").extend(more.as_object().cloned().expect("fields"));
            json!({"spec": {"replicas": 1, "template": {"spec": {"containers": [container]}}}})
        };
        let mut stored = template("0.1", "x:1", json!({"tty": false, "bogus": 1}));
        stored["spec"]["template"]["spec"]["imagePullSecrets"] = json!([]);
        let mut same = template("100m", "x:1", json!({}));
        same["spec"]["replicas"] = json!(2);
        apply_defaults_over(gvk, &stored, &mut same);
        assert_eq!(same["spec"]["template"], stored["spec"]["template"]);
        assert_eq!(same["spec"]["replicas"], 2);
        let mut other = template("100m", "x:2", json!({}));
        apply_defaults_over(gvk, &stored, &mut other);
        assert_eq!(other["spec"]["template"]["spec"]["containers"][0]["image"], "x:2");
    }

    #[test]
    fn a_service_gets_its_target_port_and_policies() {
        let service = json!({"spec": {"ports": [{"port": 80}, {"port": 81, "targetPort": "web"}], "sessionAffinity": "ClientIP"}});
        let spec = &defaulted("", "Service", service)["spec"];
        assert_eq!(spec["ports"][0], json!({"port": 80, "protocol": "TCP", "targetPort": 80}));
        assert_eq!(spec["ports"][1]["targetPort"], "web");
        assert_eq!((&spec["type"], &spec["internalTrafficPolicy"]), (&json!("ClusterIP"), &json!("Cluster")));
        assert!(spec.get("externalTrafficPolicy").is_none());
        assert_eq!(spec["sessionAffinityConfig"]["clientIP"]["timeoutSeconds"], 10800);
        let named = &defaulted("", "Service", json!({"spec": {"type": "ExternalName"}}))["spec"];
        assert!(named.get("internalTrafficPolicy").is_none());
    }

    #[test]
    fn other_kinds_get_their_defaults() {
        assert_eq!(defaulted("", "Secret", json!({}))["type"], "Opaque");
        let namespace = defaulted("", "Namespace", json!({"metadata": {"name": "a"}}));
        assert_eq!(namespace["metadata"]["labels"]["kubernetes.io/metadata.name"], "a");
        assert_eq!(namespace["status"]["phase"], "Active");
        let node = defaulted("", "Node", json!({"status": {"capacity": {"cpu": "4"}}}));
        assert_eq!(node["status"]["allocatable"], json!({"cpu": "4"}));
        let pod = defaulted(
            "",
            "Pod",
            json!({"spec": {"containers": [], "volumes": [{"name": "v"}, {"name": "w", "secret": {"secretName": "s"}}]}}),
        );
        assert_eq!(pod["spec"]["volumes"][0]["emptyDir"], json!({}));
        assert_eq!(pod["spec"]["volumes"][1]["secret"]["defaultMode"], 420);
    }

    #[test]
    fn a_limit_range_derives_default_limits_and_requests() {
        let limits = |item: Value| {
            let range = defaulted("", "LimitRange", json!({"spec": {"limits": [item]}}));
            let item = &range["spec"]["limits"][0];
            (item["default"].clone(), item["defaultRequest"].clone())
        };
        let given = json!({"cpu": "2"});
        let none = Value::Null;
        assert_eq!(limits(json!({"type": "Container", "max": given})), (given.clone(), given.clone()));
        let min = json!({"type": "Container", "min": {"cpu": "1", "memory": "1Mi"}, "default": given});
        assert_eq!(limits(min), (given.clone(), json!({"cpu": "2", "memory": "1Mi"})));
        assert_eq!(limits(json!({"type": "Pod", "max": given})), (none.clone(), none));
    }

    #[test]
    fn the_deprecated_service_account_field_is_accepted() {
        let spec = |spec: Value| defaulted("", "Pod", json!({"spec": spec}))["spec"]["serviceAccountName"].clone();
        assert_eq!(spec(json!({"serviceAccount": "a"})), "a");
        assert_eq!(spec(json!({"serviceAccount": "a", "serviceAccountName": "b"})), "b");
    }

    #[test]
    fn values_of_the_wrong_type_are_tolerated() {
        let object = json!({"spec": {"template": 7, "strategy": "x"}});
        assert_eq!(defaulted("apps", "Deployment", object)["spec"]["template"], 7);
        assert_eq!(defaulted("", "Pod", json!([1])), json!([1]));
    }
}
