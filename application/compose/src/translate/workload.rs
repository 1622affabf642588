//! The workloads of a project: their order, their nodes, and how their pods are restarted and replaced.

use super::pod::{Kind, Pod};
use super::report::Report;
use super::{Object, Options, names, policies};
use crate::model::{Condition, Project, Restart, RestartCondition, Service, UpdateOrder};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::compose::{DEPENDS_ON, IMAGE_ID, RESTART};

/// On a pod template: a checksum of what the container reads only at its start, so that a change replaces the pod.
const CHECKSUM: &str = "steersman.io/checksum";

/// A workload as those that depend on it see it.
struct Earlier {
    /// Such as `deployment/cache`.
    reference: String,
    has_pods: bool,
    template: String,
}

/// Returns the keys of the services, each after those that it depends on.
pub(super) fn in_order_of_dependencies(project: &Project) -> Vec<&str> {
    let mut ordered: Vec<&str> = Vec::new();
    let mut done: BTreeSet<&str> = BTreeSet::new();
    // The loader has refused circles, so each round adds a service.
    for _ in 0..project.services.len() {
        for (key, service) in &project.services {
            if service.depends_on.keys().all(|other| done.contains(other.as_str())) && done.insert(key.as_str()) {
                ordered.push(key.as_str());
            }
        }
        if ordered.len() == project.services.len() {
            break;
        }
    }
    ordered
}

/// Returns the objects of all services. The pods are in the order of their dependencies.
pub(super) fn objects(mut pods: Vec<Pod<'_>>, options: &Options, report: &mut Report) -> Vec<Object> {
    pin_sharers_of_claims(&mut pods);
    let mut earlier: BTreeMap<&str, Earlier> = BTreeMap::new();
    let mut objects = Vec::new();
    for mut pod in pods {
        if pod.is_pinned
            && let Some(node) = &options.node
        {
            pod.spec["nodeSelector"]["kubernetes.io/hostname"] = json!(node);
        }
        if let Some(id) = options.image_ids.get(pod.key) {
            pod.annotate(IMAGE_ID, id);
        }
        add_dependencies(&mut pod, &earlier, report);
        if !pod.inputs.is_empty() {
            let checksum = names::checksum(&pod.inputs);
            pod.annotate(CHECKSUM, checksum);
        }
        let workload = workload(&mut pod, report);
        let seen = Earlier {
            reference: format!("{}/{}", workload.kind().to_ascii_lowercase(), pod.name),
            has_pods: pod.replicas() != Some(0),
            template: workload.manifest["spec"]["template"].to_string(),
        };
        earlier.insert(pod.key, seen);
        for mut object in pod.objects.into_iter().chain([workload]) {
            object.manifest["metadata"]["labels"][names::SERVICE_LABEL] = json!(pod.name);
            objects.push(object);
        }
    }
    objects
}

/// Pins the pods that share a claim with a pinned one. Otherwise one could bind the claim to another node.
fn pin_sharers_of_claims(pods: &mut [Pod<'_>]) {
    loop {
        let pinned = pods.iter().filter(|pod| pod.is_pinned);
        let claims: BTreeSet<String> = pinned.flat_map(|pod| pod.claims.iter().cloned()).collect();
        match pods.iter_mut().find(|pod| !pod.is_pinned && !pod.claims.is_disjoint(&claims)) {
            Some(pod) => pod.is_pinned = true,
            None => return,
        }
    }
}

fn add_dependencies(pod: &mut Pod<'_>, earlier: &BTreeMap<&str, Earlier>, report: &mut Report) {
    let service = pod.service;
    let mut awaited = Vec::new();
    for (key, dependency) in &service.depends_on {
        let Some(other) = earlier.get(key.as_str()).filter(|other| other.has_pods) else { continue };
        let condition = match dependency.condition {
            Condition::Started => "started",
            Condition::Healthy => "healthy",
            Condition::CompletedSuccessfully => "completed",
        };
        awaited.push(format!("{}={condition}", other.reference));
        if dependency.restart {
            pod.inputs += &other.template;
        }
        if !dependency.required && dependency.condition != Condition::Started {
            let message =
                format!("the service waits for {key} even if that fails: remove the dependency to start without");
            report.warn(dependency.keys.of("required"), message);
        }
    }
    if !awaited.is_empty() {
        pod.annotate(DEPENDS_ON, awaited.join(","));
    }
}

fn workload(pod: &mut Pod<'_>, report: &mut Report) -> Object {
    let service = pod.service;
    let deploy = &service.deploy;
    let selector = json!({"matchLabels": names::pod_labels(pod.project, pod.key)});
    let restart = restart(service, report);
    let kind = pod.kind();
    let mut spec = match kind {
        Kind::Deployment => json!({"selector": selector, "strategy": strategy(service)}),
        // Under the default policy, a pod that never gets ready would block the change that mends it.
        Kind::StatefulSet => json!({"selector": selector, "serviceName": pod.name, "podManagementPolicy": "Parallel"}),
        Kind::Job => job(pod, restart),
    };
    if kind != Kind::Job {
        // Without the field, an apply keeps the number that `steer scale` or an autoscaler has set.
        if let Some(replicas) = pod.replicas() {
            spec["replicas"] = json!(replicas);
        }
        match restart {
            Restart::Always | Restart::UnlessStopped => {}
            Restart::No => pod.annotate(RESTART, "no"),
            Restart::OnFailure { max_retries: None | Some(0) } => pod.annotate(RESTART, "on-failure"),
            Restart::OnFailure { max_retries: Some(retries) } => pod.annotate(RESTART, format!("on-failure:{retries}")),
        }
    }
    report_deploy(service, kind, report);

    let mut labels = names::pod_labels(pod.project, pod.key);
    for label in policies::labels(pod.project, service) {
        labels[label] = json!("true");
    }
    spec["template"] = json!({"metadata": {"labels": labels}, "spec": pod.spec});
    if !pod.annotations.is_empty() {
        spec["template"]["metadata"]["annotations"] = json!(pod.annotations);
    }
    let (api_version, kind) = match kind {
        Kind::Deployment => ("apps/v1", "Deployment"),
        Kind::StatefulSet => ("apps/v1", "StatefulSet"),
        Kind::Job => ("batch/v1", "Job"),
    };
    let mut object = Object::new(&service.keys.place, api_version, kind, &pod.name, json!({"spec": spec}));
    object.annotate(&deploy.labels, deploy.keys.of("labels"), report);
    object
}

fn strategy(service: &Service) -> Value {
    let update = &service.deploy.update_config;
    if update.order == Some(UpdateOrder::StopFirst) {
        return json!({"type": "Recreate"});
    }
    let surge = match update.parallelism {
        None => json!(1),
        Some(0) => json!("100%"),
        Some(pods) => json!(pods),
    };
    json!({"type": "RollingUpdate", "rollingUpdate": {"maxSurge": surge, "maxUnavailable": 0}})
}

/// Returns the `spec` of a Job without its template.
fn job(pod: &mut Pod<'_>, restart: Restart) -> Value {
    let mut spec = json!({});
    pod.spec["restartPolicy"] = json!(if restart == Restart::No { "Never" } else { "OnFailure" });
    match restart {
        Restart::No => spec["backoffLimit"] = json!(0),
        Restart::OnFailure { max_retries: Some(retries @ 1..) } => spec["backoffLimit"] = json!(retries),
        Restart::OnFailure { .. } | Restart::Always | Restart::UnlessStopped => {}
    }
    if let Some(replicas) = pod.replicas() {
        spec["completions"] = json!(replicas);
        spec["parallelism"] = json!(replicas);
    }
    spec
}

/// Returns the restart policy. As in Docker, `deploy.restart_policy` precedes `restart`.
fn restart(service: &Service, report: &mut Report) -> Restart {
    let Some(policy) = &service.deploy.restart_policy else {
        return service.restart.unwrap_or(Restart::OnFailure { max_retries: None });
    };
    for (key, is_set) in [("delay", policy.delay.is_some()), ("window", policy.window.is_some())] {
        if is_set {
            report.warn(
                policy.keys.of(key),
                format!("{key} has no effect: the delay grows with each failure: remove it"),
            );
        }
    }
    match policy.condition.unwrap_or(RestartCondition::Any) {
        RestartCondition::None => Restart::No,
        RestartCondition::OnFailure => Restart::OnFailure { max_retries: policy.max_attempts },
        RestartCondition::Any => {
            if policy.max_attempts.is_some() {
                report.warn(policy.keys.of("max_attempts"), "max_attempts has no effect: add `condition: on-failure`");
            }
            Restart::Always
        }
    }
}

/// Reports the keys of `deploy` that the kind of the workload cannot follow.
fn report_deploy(service: &Service, kind: Kind, report: &mut Report) {
    let deploy = &service.deploy;
    if deploy.mode.as_deref().is_some_and(|mode| mode.starts_with("global")) {
        let remedy = "for a pod on each node, print the manifests with `steer convert` and make it a DaemonSet";
        report.warn(deploy.keys.of("mode"), format!("a global service runs once in the cluster: {remedy}"));
    }
    let update = &deploy.update_config;
    let is_concurrent =
        update.order == Some(UpdateOrder::StartFirst) || update.parallelism.is_some_and(|pods| pods != 1);
    if kind == Kind::StatefulSet && is_concurrent {
        let rule = "a service with a host port, a volume or a device stops one pod before it starts the next";
        report.warn(deploy.keys.of("update_config"), format!("update_config has no effect: {rule}: remove it"));
    }
}
