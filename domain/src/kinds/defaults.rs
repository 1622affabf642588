//! Defaults for pods and Jobs, applied when a client, a controller or the host program creates one.
//!
//! Templates are left as written. Defaults that templates share with pods belong to the wire format, and are applied
//! during decoding.

use crate::{Container, Job, Pod, ResourceRequirements, Shared, Str};
use serde_json::value::to_raw_value;

impl Pod {
    /// Fills in a pod's defaults: requests from limits, host ports on the host network, service links, and the
    /// deprecated service account field.
    pub fn set_defaults(&mut self) {
        let spec = &mut self.spec;
        let on_host = spec.host_network();
        for container in spec.containers.iter_mut().chain(&mut spec.init_containers) {
            // Containers are shared with the template and with other pods, so they are only copied
            // if they change.
            if lacks_requests(&container.resources) {
                let resources = &mut Shared::make_mut(container).resources;
                for (name, limit) in resources.limits.iter() {
                    if !resources.requests.contains_key(name) {
                        resources.requests.insert(name.clone(), limit.clone());
                    }
                }
            }
            if on_host && lacks_host_ports(container) {
                let ports = &mut Shared::make_mut(container).ports;
                ports
                    .iter_mut()
                    .filter(|port| port.host_port == 0)
                    .for_each(|port| port.host_port = port.container_port);
            }
        }
        if spec.termination_grace_period_seconds.is_some_and(i64::is_negative) {
            spec.termination_grace_period_seconds = Some(1);
        }
        spec.enable_service_links.get_or_insert(true);
        let account = &spec.service_account_name;
        if !account.is_empty()
            && let Ok(raw) = to_raw_value(account)
            && spec.extra.get("serviceAccount") != Some(raw.get())
        {
            spec.extra.insert("serviceAccount", raw);
        }
    }
}

fn lacks_requests(resources: &ResourceRequirements) -> bool {
    resources.limits.iter().any(|(name, _)| !resources.requests.contains_key(name))
}

fn lacks_host_ports(container: &Container) -> bool {
    container.ports.iter().any(|port| port.host_port == 0)
}

impl Job {
    /// Fills in a Job's defaults, including its completions and its backoff limit. A Job without labels gets the labels
    /// of its pod template.
    pub fn set_defaults(&mut self) {
        let spec = &mut self.spec;
        if spec.completions.is_none() && spec.parallelism.is_none() {
            spec.completions = Some(1);
        }
        spec.parallelism.get_or_insert(1);
        spec.backoff_limit.get_or_insert(if spec.backoff_limit_per_index.is_some() { i32::MAX } else { 6 });
        spec.suspend.get_or_insert(false);
        spec.manual_selector.get_or_insert(false);
        let replaced = if spec.pod_failure_policy.is_some() { "Failed" } else { "TerminatingOrFailed" };
        for (field, default) in
            [(&mut spec.completion_mode, "NonIndexed"), (&mut spec.pod_replacement_policy, replaced)]
        {
            if field.is_empty() {
                *field = Str::new_static(default);
            }
        }
        if self.metadata.labels.is_empty() {
            self.metadata.labels = spec.template.metadata.labels.clone();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn pod(spec: Value) -> Value {
        let mut pod: Pod = serde_json::from_value(json!({ "spec": spec })).expect("a pod");
        pod.set_defaults();
        let once = pod.clone();
        pod.set_defaults();
        assert_eq!(pod, once, "defaulting twice changes nothing");
        serde_json::to_value(&pod).expect("JSON")["spec"].clone()
    }

    fn job(spec: Value) -> Value {
        let mut job: Job = serde_json::from_value(json!({ "spec": spec })).expect("a job");
        job.set_defaults();
        serde_json::to_value(&job).expect("JSON")
    }

    #[test]
    fn a_pod_requests_its_limits() {
        let container = |name: &str| {
            json!({"name": name, "ports": [{"containerPort": 80}],
                "resources": {"limits": {"cpu": "2", "memory": "1Gi"}, "requests": {"cpu": "1"}}})
        };
        let given =
            json!({"serviceAccountName": "a", "containers": [container("c")], "initContainers": [container("i")]});
        let spec = pod(given);
        for list in ["containers", "initContainers"] {
            assert_eq!(spec[list][0]["resources"]["requests"], json!({"cpu": "1", "memory": "1Gi"}));
            assert_eq!(spec[list][0]["ports"][0].get("hostPort"), None);
        }
        assert_eq!((&spec["enableServiceLinks"], &spec["serviceAccount"]), (&json!(true), &json!("a")));
    }

    #[test]
    fn host_network_ports_default_to_host_ports() {
        let ports = json!([{"containerPort": 80}, {"containerPort": 81, "hostPort": 8081}]);
        let spec = pod(json!({"hostNetwork": true, "containers": [{"name": "c", "ports": ports}]}));
        let host: Vec<&Value> = (0..2).map(|at| &spec["containers"][0]["ports"][at]["hostPort"]).collect();
        assert_eq!(host, [80, 8081]);
    }

    #[test]
    fn a_pod_that_lacks_nothing_shares_its_containers_with_the_template() {
        let container = Shared::new(Container::default());
        let mut pod = Pod::default();
        pod.spec.containers = vec![container.clone()];
        pod.set_defaults();
        assert!(Shared::ptr_eq(&container, &pod.spec.containers[0]));
    }

    #[test]
    fn job_runs_one_pod_unless_parallelism_is_set() {
        let one = &job(json!({}))["spec"];
        assert_eq!((&one["completions"], &one["parallelism"], &one["backoffLimit"]), (&json!(1), &json!(1), &json!(6)));
        assert_eq!(
            (&one["completionMode"], &one["podReplacementPolicy"]),
            (&json!("NonIndexed"), &json!("TerminatingOrFailed"))
        );
        let three =
            &job(json!({"parallelism": 3, "backoffLimitPerIndex": 1, "podFailurePolicy": {"rules": []}}))["spec"];
        assert_eq!((three.get("completions"), &three["backoffLimit"]), (None, &json!(i32::MAX)));
        assert_eq!(three["podReplacementPolicy"], "Failed");
    }

    #[test]
    fn a_job_without_labels_has_those_of_its_pods() {
        let template = json!({"template": {"metadata": {"labels": {"job-name": "j"}}}});
        assert_eq!(job(template)["metadata"]["labels"], json!({"job-name": "j"}));
    }
}
