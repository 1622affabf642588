//! The annotations that give objects the behaviour of Docker Compose where Kubernetes has no field for it.
//! `docs/guides/docker-behaviour.md` describes each. Kubernetes and earlier releases ignore them.

/// On a Service: further names in the DNS domain of its namespace, separated by commas. They may have underscores and
/// dots. On a pod: names that `/etc/hosts` gives to the pod's own address.
pub const ALIASES: &str = "steersman.io/aliases";

/// On a headless Service, with the value `true`: its name has one address, which leads to all ports of its pods and
/// stays when they are replaced.
pub const STABLE_ADDRESS: &str = "steersman.io/stable-address";

/// On a pod: the workloads of its namespace for which its containers wait, such as
/// `statefulset/db=healthy,deployment/cache=started,job/migrate=completed`.
pub const DEPENDS_ON: &str = "steersman.io/depends-on";

/// The condition of a pod with [`DEPENDS_ON`]. Its containers start when the condition is true.
pub const DEPENDENCIES_MET: &str = "steersman.io/DependenciesMet";

/// The reason of that condition, and of the containers' state, while a dependency may still be met by itself.
pub const WAITING_FOR_DEPENDENCY: &str = "WaitingForDependency";

/// On a pod: a container without a readiness probe gets the `HEALTHCHECK` of its image, and the first success of
/// either is noticed early. The value is a JSON object whose `periodSeconds`, `timeoutSeconds` and `failureThreshold`
/// replace the settings of the image, and is usually `{}`.
pub const HEALTH_CHECK: &str = "steersman.io/health-check";

/// On a pod with `restartPolicy: Always`: `no`, `on-failure` or `on-failure:RETRIES`. A container that does not
/// restart stays in its pod, so that no controller replaces the pod.
pub const RESTART: &str = "steersman.io/restart";

/// On a pod: the names of its volumes, separated by commas, that get the image's files at their mount path while they
/// are empty.
pub const FILL_VOLUMES: &str = "steersman.io/fill-volumes";

/// Returns the items of an annotation that is a list.
pub fn items<'a>(metadata: &'a crate::ObjectMeta, annotation: &str) -> Vec<&'a str> {
    let list = metadata.annotations.get(annotation).map_or("", crate::Str::as_str);
    list.split(',').map(str::trim).filter(|item| !item.is_empty()).collect()
}
