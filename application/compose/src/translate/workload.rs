//! The workloads of a project: their nodes, and how their pods are restarted and replaced.

use super::object::{named, template_text};
use super::pod::{Kind, Pod};
use super::report::Report;
use super::{Object, names, policies, schedules, variables};
use crate::model::{Condition, Restart, RestartCondition, Service, UpdateOrder};
use std::collections::BTreeMap;
use steersman_domain::compose::{DEPENDS_ON, KEEP_CONTAINERS, RESTART};
use steersman_domain::{
    Deployment, DeploymentStrategy, IntOrString, Job, LabelSelector, PodTemplateSpec, RestartPolicy,
    RollingUpdateDeployment, Shared, StatefulSet,
};

/// On a workload: how many seconds a container has to become ready after it starts. After that it counts as unhealthy,
/// and waiting for the workload fails.
pub const HEALTHY_WITHIN: &str = steersman_domain::compose::HEALTHY_WITHIN;
/// On a workload: the name of its service in the Compose file, if that differs from its own.
pub const SERVICE_KEY: &str = steersman_domain::compose::SERVICE_KEY;
/// On a workload: its Compose service's `container_name`.
pub const CONTAINER_NAME: &str = "steersman.io/container-name";

/// On a pod template: a checksum of the data that the container reads only at startup, so that changing the data
/// replaces the pod.
pub const CHECKSUM: &str = "steersman.io/checksum";

/// A workload as the target of `depends_on`.
struct DependencyTarget {
    /// Such as `deployment/cache`.
    reference: String,
    has_pods: bool,
    template: String,
}

/// Returns the objects of all services. The pods are in the order of their dependencies.
pub(super) fn objects(mut pods: Vec<Pod<'_>>, report: &mut Report) -> Vec<Object> {
    pin_sharers_of_claims(&mut pods);
    let mut earlier: BTreeMap<&str, DependencyTarget> = BTreeMap::new();
    let mut objects = Vec::new();
    for mut pod in pods {
        if pod.is_pinned
            && let Some(node) = &pod.options.node
        {
            pod.spec.node_selector.insert("kubernetes.io/hostname", node.into());
        }
        add_dependencies(&mut pod, &earlier, report);
        if !pod.inputs.is_empty() {
            let checksum = names::checksum(&pod.inputs);
            pod.annotate(CHECKSUM, &checksum);
        }
        let restart = limit_if_awaited(&pod, restart(&pod, report), report);
        let template = Shared::new(template(&mut pod, restart));
        let workload = workload(&pod, &template, restart, report);
        let seen = DependencyTarget {
            reference: format!("{}/{}", workload.kind().to_ascii_lowercase(), pod.name),
            has_pods: pod.replicas() != Some(0),
            template: template_text(&template),
        };
        earlier.insert(pod.key, seen);
        let cron_jobs = schedules::cron_jobs(&pod, &template, report);
        for mut object in pod.objects.into_iter().chain([workload]).chain(cron_jobs) {
            object.label(names::SERVICE_LABEL, &pod.name);
            objects.push(object);
        }
    }
    objects
}

/// Pins the pods that share a claim with a pinned one. Otherwise one could bind the claim to another node.
fn pin_sharers_of_claims(pods: &mut [Pod<'_>]) {
    let mut users: BTreeMap<String, Vec<usize>> = BTreeMap::new();
    for (index, pod) in pods.iter().enumerate() {
        for claim in &pod.claims {
            users.entry(claim.clone()).or_default().push(index);
        }
    }
    let mut pinned: Vec<usize> = (0..pods.len()).filter(|index| pods[*index].is_pinned).collect();
    while let Some(index) = pinned.pop() {
        pods[index].is_pinned = true;
        pinned.extend(pods[index].claims.iter().filter_map(|claim| users.remove(claim)).flatten());
    }
}

fn add_dependencies(pod: &mut Pod<'_>, earlier: &BTreeMap<&str, DependencyTarget>, report: &mut Report) {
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
            let message = format!(
                "the service waits for {key} even if that dependency fails: remove it to start without waiting"
            );
            report.warn(dependency.keys.of("required"), message);
        }
    }
    if !awaited.is_empty() {
        pod.annotate(DEPENDS_ON, &awaited.join(","));
    }
}

/// Takes the template from a pod that is complete but for its restart policy.
fn template(pod: &mut Pod<'_>, restart: Restart) -> PodTemplateSpec {
    match (pod.kind(), restart) {
        (Kind::Job, Restart::No) => pod.spec.restart_policy = RestartPolicy::Never,
        (Kind::Job, _) => pod.spec.restart_policy = RestartPolicy::OnFailure,
        (_, Restart::Always | Restart::UnlessStopped) => {}
        (_, Restart::No) => pod.annotate(RESTART, "no"),
        (_, Restart::OnFailure { max_retries: None | Some(0) }) => pod.annotate(RESTART, "on-failure"),
        (_, Restart::OnFailure { max_retries: Some(retries) }) => {
            pod.annotate(RESTART, &format!("on-failure:{retries}"))
        }
    }
    if pod.kind() != Kind::Job {
        pod.annotate(KEEP_CONTAINERS, "true");
    }
    let mut template = PodTemplateSpec { spec: std::mem::take(&mut pod.spec), ..PodTemplateSpec::default() };
    template.metadata.labels = names::pod_labels(pod.project, pod.key);
    for label in policies::labels(pod.project, pod.service) {
        template.metadata.labels.insert(label, "true".into());
    }
    template.metadata.annotations = pod.annotations.iter().map(|(key, value)| (key, value.into())).collect();
    template
}

fn workload(pod: &Pod<'_>, template: &Shared<PodTemplateSpec>, restart: Restart, report: &mut Report) -> Object {
    let service = pod.service;
    let place = &service.keys.place;
    let metadata = named(&pod.name);
    let selector = LabelSelector { match_labels: names::pod_labels(pod.project, pod.key), ..LabelSelector::default() };
    let template = Shared::clone(template);
    // Without the field, an apply keeps the number that `steer scale` or an autoscaler has set.
    let replicas = pod.replicas().map(count);
    let mut object = match pod.kind() {
        Kind::Deployment => {
            let mut deployment = Deployment { metadata, ..Deployment::default() };
            deployment.spec.replicas = replicas;
            deployment.spec.selector = selector;
            deployment.spec.template = template;
            deployment.spec.strategy = strategy(service);
            Object::new(place, &deployment)
        }
        Kind::StatefulSet => {
            let mut set = StatefulSet { metadata, ..StatefulSet::default() };
            set.spec.replicas = replicas;
            set.spec.selector = selector;
            set.spec.template = template;
            set.spec.service_name = pod.name.as_str().into();
            // Under the default policy, a pod that never gets ready would block the change that mends it.
            set.spec.pod_management_policy = "Parallel".into();
            Object::new(place, &set)
        }
        Kind::Job => {
            let mut job = Job { metadata, ..Job::default() };
            job.spec.completions = replicas;
            job.spec.parallelism = replicas;
            job.spec.template = template;
            job.spec.backoff_limit = match restart {
                Restart::No => Some(0),
                Restart::OnFailure { max_retries: Some(retries @ 1..) } => Some(count(retries)),
                Restart::OnFailure { .. } | Restart::Always | Restart::UnlessStopped => None,
            };
            Object::new(place, &job)
        }
    };
    report_deploy(service, pod.kind(), report);
    object.add_labels(&variables::deploy_labels(pod.project, service), service.deploy.keys.of("labels"), report);
    if pod.key != pod.name {
        object.annotate(SERVICE_KEY, pod.key);
    }
    if let Some(name) = &service.container_name {
        object.annotate(CONTAINER_NAME, name);
    }
    if let Some(limit) = pod.healthy_within {
        object.annotate(HEALTHY_WITHIN, &limit.as_secs().to_string());
    }
    object
}

fn count(number: u32) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}

fn strategy(service: &Service) -> DeploymentStrategy {
    let update = &service.deploy.update_config;
    if update.order == Some(UpdateOrder::StopFirst) {
        return DeploymentStrategy { kind: "Recreate".into(), ..DeploymentStrategy::default() };
    }
    let surge = match update.parallelism {
        None => IntOrString::Int(1),
        Some(0) => IntOrString::Text("100%".into()),
        Some(pods) => IntOrString::Int(count(pods)),
    };
    let rolling = RollingUpdateDeployment {
        max_surge: Some(surge),
        max_unavailable: Some(IntOrString::Int(0)),
        ..RollingUpdateDeployment::default()
    };
    DeploymentStrategy { kind: "RollingUpdate".into(), rolling_update: Some(rolling), ..DeploymentStrategy::default() }
}

/// Returns the restart policy. As in Docker, `deploy.restart_policy` precedes `restart`.
fn restart(pod: &Pod<'_>, report: &mut Report) -> Restart {
    let service = pod.service;
    let Some(policy) = &service.deploy.restart_policy else {
        return service.restart.unwrap_or(Restart::No);
    };
    for (key, is_set) in [("delay", policy.delay.is_some()), ("window", policy.window.is_some())] {
        if is_set {
            report.warn(
                policy.keys.of(key),
                format!("{key} has no effect because the delay grows with each failure: remove it"),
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

/// Lets a migration run once although it has the `restart: always` of its application, as by an anchor. Its retries would
/// delay the failure of an apply by minutes, and end without a log.
fn limit_if_awaited(pod: &Pod<'_>, restart: Restart, report: &mut Report) -> Restart {
    let is_endless = matches!(restart, Restart::Always | Restart::UnlessStopped);
    if !is_endless || !pod.is_awaited() {
        return restart;
    }
    let service = pod.service;
    let place = service.deploy.restart_policy.as_ref().map_or(service.keys.of("restart"), |policy| &policy.keys.place);
    let remedy = "write `restart: \"no\"`, or `on-failure:N` for retries";
    report.warn(
        place,
        format!("another service waits for {} to complete, so it cannot always restart: {remedy}", pod.key),
    );
    Restart::No
}

/// Reports the keys of `deploy` that the kind of the workload cannot follow.
fn report_deploy(service: &Service, kind: Kind, report: &mut Report) {
    let deploy = &service.deploy;
    if deploy.mode.as_deref().is_some_and(|mode| mode.starts_with("global")) {
        let remedy = "for a pod on each node, print the manifests with `steer convert` and make it a DaemonSet";
        report.warn(deploy.keys.of("mode"), format!("a global service runs only one replica in the cluster: {remedy}"));
    }
    let update = &deploy.update_config;
    let is_concurrent =
        update.order == Some(UpdateOrder::StartFirst) || update.parallelism.is_some_and(|pods| pods != 1);
    if kind == Kind::StatefulSet && is_concurrent {
        let rule = if update.order == Some(UpdateOrder::StartFirst) {
            "a database, or a service with a host port or a device, stops one pod before it starts the next"
        } else {
            "a service with a host port, a volume or a device stops one pod before it starts the next"
        };
        report.warn(deploy.keys.of("update_config"), format!("update_config has no effect: {rule}: remove it"));
    }
}
