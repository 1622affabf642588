//! Builds the container specification for the runtime from the pod: identity, limits, mounts and
//! command. Pure.

use super::env::Environment;
use super::error::ConfigError;
use super::expand::expand_within;
use super::files::{confined_path, without_current_dir};
use super::oom_score::oom_score;
use crate::pod::roles::{Role, find_container, init_role, starts_once};
use crate::sandbox::{Budget, within_pod};
use std::cell::{Cell, OnceCell};
use std::collections::BTreeMap;
use std::path::PathBuf;
use steersman_domain::csi::VolumeDevice;
use steersman_domain::ledger::Resources;
use steersman_domain::ports::{ContainerSpec, Identity, Limits, Mount, MountPropagation, TerminationMessage};
use steersman_domain::{Container, Pod, Quantity, VolumeMount};

/// The variables that the arguments and the mounts of a container refer to.
struct Variables<'a> {
    environment: &'a Environment,
    /// Most containers refer to none, so this is built at the first reference.
    by_name: OnceCell<BTreeMap<&'a str, &'a str>>,
    budget: Budget,
}

impl<'a> Variables<'a> {
    fn new(pod: &Pod, environment: &'a Environment) -> Self {
        Variables { environment, by_name: OnceCell::new(), budget: Budget::for_texts(pod) }
    }

    fn get(&self, name: &str) -> Option<&'a str> {
        let all = self.environment.variables.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        self.by_name.get_or_init(|| all.collect()).get(name).copied()
    }
}

/// Returns the specification of one attempt, with the environment's variables expanded in its command and arguments.
/// `pids_limit` and `capacity` come from the node.
pub fn container_spec(
    pod: &Pod,
    container: &Container,
    attempt: u32,
    environment: Environment,
    pids_limit: i64,
    capacity: &Resources,
) -> Result<ContainerSpec, ConfigError> {
    let words = container.command.iter().chain(&container.args);
    let variables = Variables::new(pod, &environment);
    let command = words.map(|word| expand_within(&variables.budget, word, |name| variables.get(name)));
    let command = command.collect::<Result<_, _>>()?;
    let mounts = mounts(pod, container, &variables)?;
    drop(variables);
    let role = find_container(pod, &container.name).map_or(Role::Ephemeral, |(role, _)| role);
    let mut spec = ContainerSpec::new(pod.metadata.uid.clone(), &container.name, &container.image);
    spec.attempt = attempt;
    spec.init = pod.spec.init_containers.iter().any(|c| c.name == container.name && init_role(c) == Role::Init);
    spec.command = command;
    spec.env = environment.variables;
    spec.working_dir = (!container.working_dir.is_empty()).then(|| PathBuf::from(container.working_dir.as_str()));
    spec.identity = identity(pod, container)?;
    spec.limits = within_pod(pod, limits(container, pids_limit));
    spec.mounts = mounts;
    spec.propagation = propagating_mounts(container);
    spec.termination_message = TerminationMessage {
        path: PathBuf::from(container.termination_message_path.as_str()),
        log_on_error: container.termination_message_policy == "FallbackToLogsOnError",
    };
    spec.stdio = container.stdio();
    spec.starts_once = starts_once(pod, role);
    spec.oom_score = oom_score(pod, container, role, capacity.memory_bytes);
    let block = VolumeDevice::of(container).into_iter();
    spec.volume_devices = block.map(|device| (device.name, PathBuf::from(device.path.as_str()))).collect();
    let extended = container.resources.limits.iter().filter(|(name, _)| name.contains('/'));
    spec.devices = extended.map(|(name, amount)| (name.clone(), amount.value())).collect();
    Ok(spec)
}

fn propagating_mounts(container: &Container) -> Vec<(PathBuf, MountPropagation)> {
    let is_privileged = container.security_context.as_ref().and_then(|context| context.privileged) == Some(true);
    let mut mounts = Vec::new();
    for mount in &container.volume_mounts {
        let propagation = match mount.mount_propagation.as_str() {
            "HostToContainer" => MountPropagation::HostToContainer,
            // Earlier releases have stored this value for any container, and their workloads still create such pods.
            "Bidirectional" if is_privileged => MountPropagation::Bidirectional,
            _ => continue,
        };
        mounts.push((PathBuf::from(mount.mount_path.as_str()), propagation));
    }
    mounts
}

/// Returns the user and group ids: the container's security context overrides that of the pod.
fn identity(pod: &Pod, container: &Container) -> Result<Identity, ConfigError> {
    let pod_context = pod.spec.security_context.as_deref();
    let context = container.security_context.as_ref();
    let user = context.and_then(|c| c.run_as_user).or(pod_context.and_then(|p| p.run_as_user));
    let group = context.and_then(|c| c.run_as_group).or(pod_context.and_then(|p| p.run_as_group));
    let non_root = context.and_then(|c| c.run_as_non_root).or(pod_context.and_then(|p| p.run_as_non_root));
    let mut supplemental = Vec::new();
    for id in pod_context.iter().flat_map(|p| p.supplemental_groups.iter().chain(&p.fs_group)) {
        supplemental.push(numeric_id("supplementalGroups", *id)?);
    }
    let capabilities = context.and_then(|c| c.capabilities.as_ref());
    let privileged = context.and_then(|c| c.privileged) == Some(true);
    Ok(Identity {
        user: user.map(|id| numeric_id("runAsUser", id)).transpose()?,
        group: group.map(|id| numeric_id("runAsGroup", id)).transpose()?,
        supplemental_groups: supplemental,
        non_root: non_root == Some(true),
        add_capabilities: capabilities.map(|c| c.add.clone()).unwrap_or_default(),
        drop_capabilities: capabilities.map(|c| c.drop.clone()).unwrap_or_default(),
        privileged,
        read_only_root: context.and_then(|c| c.read_only_root_filesystem) == Some(true),
        allow_privilege_escalation: privileged || context.and_then(|c| c.allow_privilege_escalation) == Some(true),
    })
}

fn numeric_id(field: &str, id: i64) -> Result<u32, ConfigError> {
    u32::try_from(id)
        .map_err(|_| ConfigError(format!("{field}: {id} is not a valid user or group id: use 0 to 4294967295")))
}

pub(in crate::pod) fn limits(container: &Container, pids_limit: i64) -> Limits {
    let amounts = &container.resources;
    let limit = |name: &str| amounts.limits.get(name);
    let cpu_request = amounts.requests.get("cpu").or(limit("cpu"));
    Limits {
        cpu_request_milli: cpu_request.map_or(0, Quantity::milli),
        cpu_limit_milli: limit("cpu").map_or(0, Quantity::milli),
        memory_limit_bytes: limit("memory").map_or(0, Quantity::value),
        pids_limit,
    }
}

/// Returns the path in the volume: `subPath`, or `subPathExpr` with its variables expanded.
fn sub_path(mount: &VolumeMount, variables: &Variables<'_>) -> Result<PathBuf, ConfigError> {
    let expression = mount.sub_path_expr.as_str();
    if expression.is_empty() {
        return Ok(without_current_dir(&mount.sub_path));
    }
    // Otherwise pods whose paths differ only by that variable would share a directory.
    let missing = Cell::new(None);
    let path = expand_within(&variables.budget, expression, |name| {
        let value = variables.get(name).filter(|value| !value.is_empty());
        if value.is_none() {
            missing.set(Some(name.to_owned()));
        }
        value
    })?;
    match missing.take() {
        Some(name) => Err(ConfigError(format!("subPathExpr {expression:?}: missing value for {name}"))),
        None => confined_path(&path.into()),
    }
}

/// Returns whether a volume is read-only for the whole pod, as every image is, and a claim may be.
fn is_read_only(pod: &Pod, name: &str) -> bool {
    let Some(volume) = pod.spec.volumes.iter().find(|volume| volume.name == name) else { return false };
    volume.persistent_volume_claim.as_ref().is_some_and(|claim| claim.read_only) || volume.image.get().is_some()
}

fn mounts(pod: &Pod, container: &Container, variables: &Variables<'_>) -> Result<Vec<Mount>, ConfigError> {
    let mount = |m: &VolumeMount| {
        Ok(Mount {
            volume: m.name.clone(),
            path: PathBuf::from(m.mount_path.as_str()),
            sub_path: sub_path(m, variables)?,
            read_only: m.read_only || is_read_only(pod, &m.name),
        })
    };
    container.volume_mounts.iter().map(mount).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::{PodSecurityContext, SecurityContext, Shared};

    #[test]
    fn only_the_mounts_of_privileged_containers_reach_the_host() {
        let propagation = |is_privileged: bool| {
            let container = serde_json::json!({"securityContext": {"privileged": is_privileged}, "volumeMounts": [
                {"mountPath": "/none", "mountPropagation": "None"},
                {"mountPath": "/in", "mountPropagation": "HostToContainer"},
                {"mountPath": "/both", "mountPropagation": "Bidirectional"}]});
            propagating_mounts(&serde_json::from_value(container).unwrap())
        };
        let inward = (PathBuf::from("/in"), MountPropagation::HostToContainer);
        let both = (PathBuf::from("/both"), MountPropagation::Bidirectional);
        assert_eq!(propagation(true), [inward.clone(), both]);
        assert_eq!(propagation(false), [inward]);
    }

    #[test]
    fn an_expanded_sub_path_stays_in_its_volume() {
        let mount: VolumeMount = serde_json::from_str(r#"{"subPathExpr": "$(POD)/logs"}"#).unwrap();
        let with = |value: &str| {
            let environment = Environment { variables: vec![("POD".into(), value.into())], skipped: Vec::new() };
            sub_path(&mount, &Variables::new(&Pod::default(), &environment)).map_err(|error| error.0)
        };
        assert_eq!(with("web"), Ok("web/logs".into()));
        assert_eq!(with("./web"), Ok("web/logs".into()));
        assert!(with("").unwrap_err().contains("missing value for POD"));
        assert!(["..", "/etc"].iter().all(|value| with(value).unwrap_err().contains("outside its volume")));
    }

    #[test]
    fn a_sub_path_may_begin_with_a_dot() {
        let environment = Environment { variables: Vec::new(), skipped: Vec::new() };
        for (written, expected) in [("./data/", "data"), (".", ""), (".config", ".config")] {
            let mount = VolumeMount { sub_path: written.into(), ..VolumeMount::default() };
            assert_eq!(sub_path(&mount, &Variables::new(&Pod::default(), &environment)), Ok(expected.into()));
        }
    }

    #[test]
    fn the_container_overrides_the_pod() {
        let mut pod = Pod::default();
        pod.spec.security_context = Some(Shared::new(PodSecurityContext {
            run_as_user: Some(1000),
            run_as_group: Some(1000),
            run_as_non_root: Some(true),
            supplemental_groups: vec![5],
            fs_group: Some(7),
            ..PodSecurityContext::default()
        }));
        let mut container = Container {
            security_context: Some(SecurityContext { run_as_user: Some(2000), ..SecurityContext::default() }),
            ..Container::default()
        };
        let identity_ = identity(&pod, &container).expect("valid");
        assert_eq!((identity_.user, identity_.group, identity_.non_root), (Some(2000), Some(1000), true));
        assert_eq!(identity_.supplemental_groups, [5, 7]);
        container.security_context = Some(SecurityContext { run_as_user: Some(-1), ..SecurityContext::default() });
        assert!(identity(&pod, &container).is_err());
    }

    #[test]
    fn commands_are_expanded_and_limits_read() {
        let mut container = Container { command: vec!["/bin/$(WHAT)".into()], ..Container::default() };
        container.args = vec!["$$(WHAT)".into(), "$(NOT)".into()];
        container.resources.limits = [("cpu", "1500m"), ("memory", "64Mi")]
            .map(|(k, v)| (k, Quantity::parse(v).expect("valid")))
            .into_iter()
            .collect();
        let environment = Environment { variables: vec![("WHAT".into(), "true".into())], skipped: Vec::new() };
        let spec =
            container_spec(&Pod::default(), &container, 3, environment, 99, &Resources::default()).expect("valid");
        assert_eq!(spec.command, ["/bin/true", "$(WHAT)", "$(NOT)"]);
        assert_eq!(
            spec.limits,
            Limits { cpu_request_milli: 1500, cpu_limit_milli: 1500, memory_limit_bytes: 64 << 20, pids_limit: 99 }
        );
        assert_eq!((spec.attempt, spec.working_dir), (3, None));
    }
}
