//! A container's image settings and restrictions. Pure.

use super::error::ConfigError;
use std::net::Ipv4Addr;
use steersman_domain::container_network::{NO_HOST_LOOPBACK, NODE_LOOPBACK, seen_from_container};
use steersman_domain::ports::{ContainerSpec, Image};
use steersman_domain::restrictions::Restrictions;
use steersman_domain::{Container, Pod, Str, compose};

/// Sets a container's image, along with the settings that only apply to runtimes that use images.
pub fn set_image(spec: &mut ContainerSpec, pod: &Pod, container: &Container, image: Image) {
    spec.resolved_image = Some(image);
    spec.keeps_entrypoint = container.command.is_empty();
    spec.no_new_privileges =
        container.security_context.as_ref().and_then(|context| context.allow_privilege_escalation) == Some(false);
    spec.ignores_image_groups = pod.spec.supplemental_groups_policy() == "Strict";
    spec.filled_volumes = filled_volumes(pod);
    spec.has_anonymous_volumes = compose::has_anonymous_volumes(pod);
    spec.keeps_files = compose::keeps_containers(pod);
    spec.image_user = pod.metadata.annotations.get(compose::USER).cloned();
    spec.target_container = container.target_container_name.as_str().into();
    spec.is_unconfined = pod.spec.seccomp_type(container) == "Unconfined";
}

/// Returns the restrictions that a runtime has to enforce for a container. A runtime that does not know about
/// restrictions would ignore them, so for those, any restriction is an error.
pub fn restrictions(pod: &Pod, container: &Container, runtime: &str) -> Result<Restrictions, ConfigError> {
    let restrictions = Restrictions::of(pod, container).map_err(|error| ConfigError(error.to_string()))?;
    if matches!(runtime, "container" | "process" | "simulated") {
        return Ok(restrictions);
    }
    match restrictions.settings().as_slice() {
        [] => Ok(Restrictions::default()),
        settings => Err(ConfigError(format!(
            "the runtime {runtime} cannot enforce this pod's restrictions: use a container image, or remove {}",
            settings.join(", ")
        ))),
    }
}

/// Returns the volumes that are to start with the files of an image.
fn filled_volumes(pod: &Pod) -> Vec<Str> {
    let names = compose::items(&pod.metadata, compose::FILL_VOLUMES);
    let named = pod.spec.volumes.iter().filter(|volume| names.contains(&volume.name.as_str()));
    named.filter(|volume| compose::can_be_filled(volume)).map(|volume| volume.name.clone()).collect()
}

/// Returns the host by which a pod reaches one that is valid on its node. `has_images`: the pod
/// runs in containers.
pub fn host_seen_from(pod: &Pod, has_images: bool, host: &str) -> Str {
    let address = if host == "localhost" { Ok(Ipv4Addr::LOCALHOST) } else { host.parse() };
    match address {
        Ok(Ipv4Addr::LOCALHOST) if has_images && pod.metadata.annotations.contains_key(NO_HOST_LOOPBACK) => {
            NODE_LOOPBACK.to_string().into()
        }
        Ok(address) if has_images && !pod.spec.host_network() => seen_from_container(address).to_string().into(),
        Ok(_) | Err(_) => host.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sandbox::namespaces;
    use serde_json::{Value, json};
    use steersman_domain::ports::{PidNamespace, SandboxOptions};

    fn options(spec: Value) -> Result<SandboxOptions, ConfigError> {
        let pod: Pod = serde_json::from_value(json!({"spec": spec})).unwrap();
        namespaces(&pod, &["::1".into(), "192.0.2.7".into()], &[]).map_err(|error| ConfigError(error.to_string()))
    }

    #[test]
    fn namespaces_follow_the_spec() {
        assert_eq!(options(json!({"hostNetwork": false})), Ok(SandboxOptions::default()));
        let shared = options(json!({"hostNetwork": true, "shareProcessNamespace": true})).unwrap();
        assert_eq!((shared.host_network, shared.pid_namespace), (Some(Ipv4Addr::new(192, 0, 2, 7)), PidNamespace::Pod));
    }

    #[test]
    fn a_runtime_that_would_ignore_a_restriction_does_not_get_the_container() {
        let spec = json!({"resources": {"limits": {"memory": "1Gi"}}});
        let limited: Pod = serde_json::from_value(json!({"spec": spec})).unwrap();
        let container = Container::default();
        assert!(restrictions(&limited, &container, "process").unwrap().limits_pod_memory);
        assert!(restrictions(&limited, &container, "task").unwrap_err().0.ends_with("remove spec.resources.limits"));
        assert_eq!(restrictions(&Pod::default(), &container, "task"), Ok(Restrictions::default()));
    }

    #[test]
    fn sysctls_cannot_change_the_host() {
        let with = |name: &str, on_host: bool| {
            options(json!({"hostNetwork": on_host, "securityContext": {"sysctls": [{"name": name, "value": "1"}]}}))
        };
        assert_eq!(
            with("net/ipv4/tcp_syncookies", false).unwrap().sysctls,
            [("net.ipv4.tcp_syncookies".into(), "1".into())]
        );
        assert!(with("net.ipv4.tcp_syncookies", true).unwrap_err().0.contains("with the host"));
        assert!(with("vm.max_map_count", false).unwrap_err().0.contains("use only"));
    }
}
