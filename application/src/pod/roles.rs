//! The containers of a pod and their roles.

use super::exits::{INTERRUPTED, STATUS_UNKNOWN};
use steersman_domain::healing::{COMPAT, HEALING};
use steersman_domain::{Container, ContainerStateTerminated, Pod, Protocol, RestartPolicy};

/// Role of a container in its pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// Runs to completion before the next one starts.
    Init,
    /// An init container that keeps running next to the main containers.
    Sidecar,
    /// Does the work of the pod.
    Main,
    /// Added to the running pod. [`all_containers`] does not list it.
    Ephemeral,
}

/// Returns the role of an init container.
pub(super) fn init_role(container: &Container) -> Role {
    if container.restart_policy.as_deref() == Some("Always") { Role::Sidecar } else { Role::Init }
}

/// Returns all containers in start order.
pub(super) fn all_containers(pod: &Pod) -> impl Iterator<Item = (Role, &Container)> {
    let init = pod.spec.init_containers.iter().map(|c| (init_role(c), &**c));
    init.chain(pod.spec.containers.iter().map(|c| (Role::Main, &**c)))
}

/// Returns whether the pod has main containers. Pods without any cannot run.
pub fn has_containers(pod: &Pod) -> bool {
    !pod.spec.containers.is_empty()
}

/// Returns a container and its role by name.
pub(super) fn find_container<'a>(pod: &'a Pod, name: &str) -> Option<(Role, &'a Container)> {
    all_containers(pod).find(|(_, c)| c.name == name)
}

/// Returns whether a container runs again after an exit.
///
/// The container's own policy and rules judge the exits of its program. After an interruption the whole pod starts
/// over or fails, so the policy of the pod decides.
pub(super) fn restarts(pod: &Pod, role: Role, container: &Container, end: &ContainerStateTerminated) -> bool {
    let code = end.exit_code.0;
    let is_interrupted = end.reason == INTERRUPTED || end.reason == STATUS_UNKNOWN;
    let container_decides = match role {
        Role::Main => !is_interrupted,
        Role::Init => !is_interrupted && code != 0,
        Role::Sidecar | Role::Ephemeral => false,
    };
    let own = if container_decides { container.restarts_on(code) } else { None };
    own.unwrap_or_else(|| policy(pod, role).restarts(code))
}

/// Returns the restart policy that a role has in a pod. Source: Kubernetes "Init containers" and "Sidecar
/// containers".
fn policy(pod: &Pod, role: Role) -> RestartPolicy {
    match (role, pod.spec.restart_policy) {
        (Role::Sidecar, _) => RestartPolicy::Always,
        (Role::Main, policy) => policy,
        (Role::Ephemeral, _) | (Role::Init, RestartPolicy::Never) => RestartPolicy::Never,
        (Role::Init, RestartPolicy::Always | RestartPolicy::OnFailure) => RestartPolicy::OnFailure,
    }
}

/// Returns whether a container must not run again after an interruption. Pods of the earlier systems
/// use `Never` only to make exits final, and continue after a restart of their node.
pub(super) fn starts_once(pod: &Pod, role: Role) -> bool {
    let continues = pod.metadata.annotations.get(HEALING).is_some_and(|mode| *mode == COMPAT);
    role == Role::Ephemeral || policy(pod, role) == RestartPolicy::Never && !continues
}

/// Returns the declared TCP ports of a container.
pub fn tcp_ports(container: &Container) -> Vec<u16> {
    let tcp = container.ports.iter().filter(|p| p.protocol == Protocol::Tcp);
    tcp.filter_map(|p| u16::try_from(p.container_port).ok()).filter(|&p| p > 0).collect()
}
