//! Pods, their containers, and the rules that apply to them.

use crate::entity::{Omit, entity};
use crate::ledger::Resources;
use crate::selector::Selector;
use crate::{
    Affinity, Condition, HostAlias, HttpHeader, IntOrString, Kind, Map, ObjectMeta, PodDnsConfig, PodOs,
    PodReadinessGate, PodStatus, Probe, Protocol, Quantity, ResizePolicy, RestartRule, SeccompProfile, Shared, Str,
    Sysctl, Time, Toleration, TopologySpreadConstraint, Volume, meta,
};
use serde::{Deserialize, Serialize};

entity! {
    /// A group of containers that run together on one node.
    pub struct Pod[Kind::Pod] {
        metadata: ObjectMeta = "metadata",
        spec: PodSpec = "spec",
        status: PodStatus = "status",
    }

    /// The desired state of a pod.
    pub struct PodSpec {
        volumes: Vec<Shared<Volume>> = "volumes",
        init_containers: Vec<Shared<Container>> = "initContainers",
        containers: Vec<Shared<Container>> = "containers",
        restart_policy: RestartPolicy = "restartPolicy",
        /// Seconds between SIGTERM and SIGKILL. Defaults to 30.
        termination_grace_period_seconds: Option<i64> = "terminationGracePeriodSeconds",
        /// How many seconds the pod may run before it fails.
        active_deadline_seconds: Option<i64> = "activeDeadlineSeconds",
        node_selector: Map<Str> = "nodeSelector",
        service_account_name: Str = "serviceAccountName",
        /// The node that the pod is bound to, or empty if it is not scheduled yet.
        node_name: Str = "nodeName",
        security_context: Option<Shared<PodSecurityContext>> = "securityContext",
        hostname: Str = "hostname",
        /// The headless service under which the pod has a DNS name.
        subdomain: Str = "subdomain",
        /// If true, containers use the fully qualified name as their host name. By default, they only use its first
        /// label.
        set_hostname_as_fqdn: Option<bool> = "setHostnameAsFQDN",
        /// `ClusterFirst` (the default), `ClusterFirstWithHostNet` (equivalent here), `Default` (as
        /// on the host) or `None`.
        dns_policy: Str = "dnsPolicy",
        dns_config: Option<Shared<PodDnsConfig>> = "dnsConfig",
        host_aliases: Vec<HostAlias> = "hostAliases",
        affinity: Option<Shared<Affinity>> = "affinity",
        /// The scheduler profile. Defaults to `default-scheduler`.
        scheduler_name: Str = "schedulerName",
        tolerations: Vec<Shared<Toleration>> = "tolerations",
        /// The runtime. Defaults to the cluster's default runtime.
        runtime_class_name: Str = "runtimeClassName",
        /// The name of the priority class. If empty, the default class applies, if there is one.
        priority_class_name: Str = "priorityClassName",
        /// Value of the priority class, set by the server.
        priority: Option<i32> = "priority",
        /// `PreemptLowerPriority` (the default) or `Never`.
        preemption_policy: Option<Str> = "preemptionPolicy",
        /// Resources that the runtime needs in addition to the containers, set from the runtime
        /// class.
        overhead: Map<Quantity> = "overhead",
        topology_spread_constraints: Vec<Shared<TopologySpreadConstraint>> = "topologySpreadConstraints",
        /// The pod is not scheduled until this list is empty.
        scheduling_gates: Vec<PodSchedulingGate> = "schedulingGates",
        /// Whether the environment contains service addresses. Defaults to true.
        enable_service_links: Option<bool> = "enableServiceLinks",
    } preserved {
        /// Whether containers get the service account's token. Defaults to the account's setting.
        automount_service_account_token: bool = "automountServiceAccountToken",
        /// Containers that were added to the running pod for debugging.
        ephemeral_containers: Vec<Shared<Container>> = "ephemeralContainers",
        host_ipc: bool = "hostIPC",
        host_network: bool = "hostNetwork",
        host_pid: bool = "hostPID",
        /// `false` requests a user namespace. Defaults to true.
        host_users: bool = "hostUsers",
        hostname_override: Str = "hostnameOverride",
        image_pull_secrets: Vec<ObjectName> = "imagePullSecrets",
        os: PodOs = "os",
        /// Conditions that must be true, in addition to the containers' readiness, before the pod is ready.
        readiness_gates: Vec<PodReadinessGate> = "readinessGates",
        /// Resources for all containers together.
        resources: ResourceRequirements = "resources",
        share_process_namespace: bool = "shareProcessNamespace",
    }

    /// A gate that delays scheduling until its owner removes it.
    pub struct PodSchedulingGate {
        name: Str = "name",
    }

    /// A program with its resources and settings.
    pub struct Container {
        name: Str = "name",
        image: Str = "image",
        command: Vec<Str> = "command",
        args: Vec<Str> = "args",
        working_dir: Str = "workingDir",
        ports: Vec<ContainerPort> = "ports",
        env_from: Vec<EnvFromSource> = "envFrom",
        env: Vec<EnvVar> = "env",
        resources: ResourceRequirements = "resources",
        /// For init containers only: `Always` makes a sidecar.
        restart_policy: Option<Str> = "restartPolicy",
        volume_mounts: Vec<VolumeMount> = "volumeMounts",
        /// The container is restarted if this probe fails.
        liveness_probe: Option<Shared<Probe>> = "livenessProbe",
        /// Controls whether the container receives traffic. Without it, all declared ports must
        /// accept connections.
        readiness_probe: Option<Shared<Probe>> = "readinessProbe",
        /// Detects that the container has started. The other probes wait for it.
        startup_probe: Option<Shared<Probe>> = "startupProbe",
        lifecycle: Option<Lifecycle> = "lifecycle",
        security_context: Option<SecurityContext> = "securityContext",
        /// The file that holds the container's termination message.
        termination_message_path: Str = "terminationMessagePath",
        /// `FallbackToLogsOnError` uses the end of the log if the file is empty.
        termination_message_policy: Str = "terminationMessagePolicy",
    } preserved {
        /// `Always`, `IfNotPresent` or `Never`. See [`Container::pull_policy`] for the default.
        image_pull_policy: Str = "imagePullPolicy",
        resize_policy: Vec<ResizePolicy> = "resizePolicy",
        restart_policy_rules: Vec<RestartRule> = "restartPolicyRules",
        stdin: bool = "stdin",
        stdin_once: bool = "stdinOnce",
        /// For ephemeral containers only: the container whose processes this one can see.
        target_container_name: Str = "targetContainerName",
        tty: bool = "tty",
    }

    /// A port that a container listens on.
    pub struct ContainerPort {
        name: Str = "name",
        /// A port on the host itself, which the scheduler takes into account. 0 means none.
        host_port: i32 = "hostPort",
        container_port: i32 = "containerPort",
        protocol: Protocol = "protocol",
        host_ip: Str = "hostIP",
    }

    /// Imports all keys of a ConfigMap or Secret as environment variables.
    pub struct EnvFromSource {
        prefix: Str = "prefix",
        config_map_ref: Option<ObjectName> = "configMapRef",
        secret_ref: Option<ObjectName> = "secretRef",
    }

    /// A reference by name within the namespace.
    pub struct ObjectName {
        name: Str = "name",
        optional: Option<bool> = "optional",
    }

    /// An environment variable. `$(NAME)` in its value refers to the variables before it.
    pub struct EnvVar {
        name: Str = "name",
        value: Str = "value",
        value_from: Option<EnvVarSource> = "valueFrom",
    }

    /// Source of a variable's value; exactly one field is set.
    pub struct EnvVarSource {
        field_ref: Option<ObjectFieldSelector> = "fieldRef",
        resource_field_ref: Option<ResourceFieldSelector> = "resourceFieldRef",
        config_map_key_ref: Option<KeySelector> = "configMapKeyRef",
        secret_key_ref: Option<KeySelector> = "secretKeyRef",
    }

    /// A field of the pod, by path.
    pub struct ObjectFieldSelector {
        api_version: Str = "apiVersion",
        field_path: Str = "fieldPath",
    }

    /// A request or limit of a container.
    pub struct ResourceFieldSelector {
        container_name: Str = "containerName",
        resource: Str = "resource",
        divisor: Quantity = "divisor",
    }

    /// A key of a ConfigMap or Secret.
    pub struct KeySelector {
        name: Str = "name",
        key: Str = "key",
        optional: Option<bool> = "optional",
    }

    /// Resource requests and limits of a container.
    pub struct ResourceRequirements {
        limits: Map<Quantity> = "limits",
        requests: Map<Quantity> = "requests",
    }

    /// Mount point of a volume in a container.
    pub struct VolumeMount {
        name: Str = "name",
        mount_path: Str = "mountPath",
        sub_path: Str = "subPath",
        read_only: bool = "readOnly",
    } preserved {
        /// Any of `noexec`, `nosuid` and `nodev`.
        bind_mount_options: Vec<Str> = "bindMountOptions",
        /// `None` (the default), `HostToContainer` or `Bidirectional`.
        mount_propagation: Str = "mountPropagation",
        /// `Disabled`, `IfPossible` or `Enabled`.
        recursive_read_only: Str = "recursiveReadOnly",
        /// Like `subPath`, but `$(NAME)` refers to the container's environment variables.
        sub_path_expr: Str = "subPathExpr",
    }

    /// Lifecycle hooks of a container.
    pub struct Lifecycle {
        post_start: Option<LifecycleHandler> = "postStart",
        pre_stop: Option<LifecycleHandler> = "preStop",
    }

    /// A hook's action. Exactly one field is set.
    pub struct LifecycleHandler {
        exec: Option<ExecAction> = "exec",
        http_get: Option<HttpGetAction> = "httpGet",
        sleep: Option<SleepAction> = "sleep",
    }

    /// A command run in the container's environment.
    pub struct ExecAction {
        command: Vec<Str> = "command",
    }

    /// An HTTP request to the container.
    pub struct HttpGetAction {
        path: Str = "path",
        port: IntOrString = "port",
        host: Str = "host",
        scheme: Str = "scheme",
        http_headers: Vec<HttpHeader> = "httpHeaders",
    }

    /// A pause in seconds.
    pub struct SleepAction {
        seconds: i64 = "seconds",
    }

    /// The user, group and security restrictions for all containers in a pod.
    pub struct PodSecurityContext {
        run_as_user: Option<i64> = "runAsUser",
        run_as_group: Option<i64> = "runAsGroup",
        run_as_non_root: Option<bool> = "runAsNonRoot",
        supplemental_groups: Vec<i64> = "supplementalGroups",
        fs_group: Option<i64> = "fsGroup",
    } preserved {
        seccomp_profile: SeccompProfile = "seccompProfile",
        /// `Merge` (the default) adds the groups from the image, and `Strict` does not.
        supplemental_groups_policy: Str = "supplementalGroupsPolicy",
        sysctls: Vec<Sysctl> = "sysctls",
    }

    /// The user, group and security restrictions for one container. These override the pod's settings.
    pub struct SecurityContext {
        capabilities: Option<Capabilities> = "capabilities",
        privileged: Option<bool> = "privileged",
        run_as_user: Option<i64> = "runAsUser",
        run_as_group: Option<i64> = "runAsGroup",
        run_as_non_root: Option<bool> = "runAsNonRoot",
        read_only_root_filesystem: Option<bool> = "readOnlyRootFilesystem",
        allow_privilege_escalation: Option<bool> = "allowPrivilegeEscalation",
    } preserved {
        seccomp_profile: SeccompProfile = "seccompProfile",
    }

    /// Capabilities to add and to drop, without the `CAP_` prefix.
    pub struct Capabilities {
        add: Vec<Str> = "add",
        drop: Vec<Str> = "drop",
    }
}

/// The policy for restarting exited containers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestartPolicy {
    /// Restarts containers after every exit.
    #[default]
    Always,
    /// Restarts containers unless the exit code is 0.
    OnFailure,
    /// Never restarts containers.
    Never,
}

impl Omit for RestartPolicy {
    fn omit(&self) -> bool {
        false
    }
}

impl RestartPolicy {
    /// Returns whether a container with this exit code is restarted.
    pub fn restarts(self, exit_code: i32) -> bool {
        match self {
            RestartPolicy::Always => true,
            RestartPolicy::OnFailure => exit_code != 0,
            RestartPolicy::Never => false,
        }
    }
}

/// The annotation that holds the name of a pod's gang. Pods in the same gang and namespace are scheduled together or
/// not at all.
pub const GANG: &str = "scheduling.steersman.io/gang";
/// The annotation that holds the number of pods the gang needs.
pub const GANG_SIZE: &str = "scheduling.steersman.io/gang-size";
/// The annotation that controls whether a pod may be moved to balance the load: `true` or `false`. By default, only
/// ReplicaSet pods are moved, because they are replaceable and hold no data.
pub const REBALANCE: &str = "steersman.io/rebalance";
/// The maximum gang size. It is limited because all of a gang's pods are bound in one transaction.
pub const MAX_GANG_SIZE: usize = 10_000;

/// The gang of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gang<'a> {
    /// Namespace of the gang.
    pub namespace: &'a Str,
    /// Name of the gang, from the annotation.
    pub name: &'a Str,
    /// Number of pods that are scheduled together. Additional pods are scheduled individually.
    pub size: usize,
}

impl PodSpec {
    /// Returns whether `nodeSelector` and the required node affinity allow a node.
    pub fn selects(&self, node: &ObjectMeta) -> bool {
        let affinity = self.affinity.as_ref().and_then(|affinity| affinity.node_affinity.as_ref());
        let required = affinity.and_then(|affinity| affinity.required.as_ref());
        Selector::from_map(&self.node_selector).matches(&node.labels)
            && required.is_none_or(|terms| terms.matches(&node.name, &node.labels))
    }
}

impl Pod {
    /// Returns whether the Ready condition is true.
    pub fn is_ready(&self) -> bool {
        meta::condition(&self.status.conditions, "Ready").is_some_and(Condition::is_true)
    }

    /// Returns whether the pod has been ready for at least `min_ready_seconds`.
    pub fn is_available(&self, min_ready_seconds: i32, now: Time) -> bool {
        match meta::condition(&self.status.conditions, "Ready") {
            Some(ready) if ready.is_true() => {
                min_ready_seconds <= 0
                    || ready
                        .last_transition_time
                        .is_some_and(|t| now.since(t).as_secs() >= u64::from(min_ready_seconds.unsigned_abs()))
            }
            _ => false,
        }
    }

    /// Returns whether the pod has terminated.
    pub fn is_terminal(&self) -> bool {
        self.status.phase.is_terminal()
    }

    /// Returns whether the pod has neither terminated nor been deleted.
    pub fn is_active(&self) -> bool {
        !self.is_terminal() && !self.metadata.is_deleting()
    }

    /// Returns the name of the scheduler profile.
    pub fn scheduler_name(&self) -> &str {
        if self.spec.scheduler_name.is_empty() { "default-scheduler" } else { &self.spec.scheduler_name }
    }

    /// Returns the priority, by default 0.
    pub fn priority(&self) -> i32 {
        self.spec.priority.unwrap_or(0)
    }

    /// Returns whether the pod may preempt lower-priority pods.
    pub fn preempts(&self) -> bool {
        self.spec.preemption_policy.as_deref() != Some("Never")
    }

    /// Returns the pod's gang from the [`GANG`] and [`GANG_SIZE`] annotations, or `None` if it is scheduled
    /// individually.
    #[inline]
    pub fn gang(&self) -> Option<Gang<'_>> {
        if self.metadata.annotations.is_empty() { None } else { self.annotated_gang() }
    }

    fn annotated_gang(&self) -> Option<Gang<'_>> {
        let annotations = &self.metadata.annotations;
        let name = annotations.get(GANG)?;
        let size = annotations.get(GANG_SIZE)?;
        let size = size.parse().ok().filter(|size| (1..=MAX_GANG_SIZE).contains(size))?;
        Some(Gang { namespace: &self.metadata.namespace, name, size })
    }

    /// Returns the grace period of a normal deletion in seconds.
    pub fn grace_seconds(&self) -> i64 {
        self.spec.termination_grace_period_seconds.unwrap_or(30).max(0)
    }

    /// Returns the resources that the pod uses on its node: the sum over its containers or the largest init container,
    /// whichever is larger.
    ///
    /// Sidecars and runtime overhead are added on top, and the pod count is one. See "Resource sharing within
    /// containers" in the Kubernetes documentation. During a resize, the old requests count for as long as the node
    /// holds them.
    pub fn requests(&self) -> Resources {
        self.sum_requests(|container| self.held_by(container))
    }

    /// Like [`requests`](Self::requests), but only uses the spec, and ignores what the node still holds during a
    /// resize.
    pub fn desired_requests(&self) -> Resources {
        self.sum_requests(Resources::of_container)
    }

    fn sum_requests(&self, of: impl Fn(&Container) -> Resources) -> Resources {
        let mut sidecars = Resources::default();
        let mut init_peak = Resources::default();
        for c in &self.spec.init_containers {
            if c.restart_policy.as_deref() == Some("Always") {
                sidecars.add(&of(c));
                init_peak.max_with(&sidecars);
            } else {
                let mut with = of(c);
                with.add(&sidecars);
                init_peak.max_with(&with);
            }
        }
        let mut total = sidecars;
        for c in &self.spec.containers {
            total.add(&of(c));
        }
        total.max_with(&init_peak);
        if !self.spec.overhead.is_empty() {
            total.add(&Resources::of_list(&self.spec.overhead));
        }
        total.pods = 1;
        total
    }

    /// Iterates over the claim-backed volumes and their claim names.
    pub fn claims(&self) -> impl Iterator<Item = (&Volume, Str)> {
        self.spec.volumes.iter().filter_map(|volume| Some((&**volume, volume.claim_of(&self.metadata.name)?)))
    }

    /// Iterates over the host ports of the pod.
    pub fn host_ports(&self) -> impl Iterator<Item = (&ContainerPort, i32)> {
        self.spec.containers.iter().flat_map(|c| c.ports.iter()).filter(|p| p.host_port > 0).map(|p| (p, p.host_port))
    }

    /// Returns the quality-of-service class, determined as in Kubernetes.
    pub fn qos_class(&self) -> &'static str {
        let all = || self.spec.init_containers.iter().chain(&self.spec.containers);
        let set = |r: &Map<Quantity>, name: &str| r.get(name).is_some_and(|q| q.milli() > 0);
        let none = all()
            .all(|c| ["cpu", "memory"].iter().all(|n| !set(&c.resources.requests, n) && !set(&c.resources.limits, n)));
        let guaranteed = all().all(|c| {
            ["cpu", "memory"].iter().all(|n| {
                let limit = c.resources.limits.get(n);
                let request = c.resources.requests.get(n).or(limit);
                limit.is_some_and(|l| l.milli() > 0 && request.is_some_and(|r| r.milli() == l.milli()))
            })
        });
        match (none, guaranteed) {
            (true, _) => "BestEffort",
            (false, true) => "Guaranteed",
            (false, false) => "Burstable",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_count_init_containers_and_sidecars() {
        let container = |cpu: &str, sidecar: bool| {
            Shared::new(Container {
                resources: ResourceRequirements {
                    requests: [("cpu", Quantity::parse(cpu).expect("quantity"))].into_iter().collect(),
                    ..Default::default()
                },
                restart_policy: sidecar.then(|| "Always".into()),
                ..Default::default()
            })
        };
        let mut pod = Pod::default();
        pod.spec.containers = vec![container("1", false), container("500m", false)];
        assert_eq!(pod.requests().cpu_milli, 1500);
        pod.spec.init_containers = vec![container("2", false)];
        assert_eq!(pod.requests().cpu_milli, 2000);
        pod.spec.init_containers.insert(0, container("1", true));
        assert_eq!(pod.requests().cpu_milli, 3000);
        assert_eq!(pod.qos_class(), "Burstable");
    }
}
