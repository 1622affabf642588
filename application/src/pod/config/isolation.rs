//! The namespaces of a pod and the confinement of its containers, for runtimes with images. Pure.

use super::container::start_options;
use super::error::ConfigError;
use std::net::Ipv4Addr;
use steersman_domain::container_network::{NO_HOST_LOOPBACK, NODE_LOOPBACK, seen_from_container};
use steersman_domain::ports::{Image, PidNamespace, SandboxOptions, StartOptions};
use steersman_domain::{Container, Pod, Str};

/// Sysctls that affect only the namespaces of a pod, as the kubelet allows them by default.
const SAFE_SYSCTLS: [&str; 12] = [
    "kernel.shm_rmid_forced",
    "net.ipv4.ip_local_port_range",
    "net.ipv4.ip_local_reserved_ports",
    "net.ipv4.ip_unprivileged_port_start",
    "net.ipv4.ping_group_range",
    "net.ipv4.tcp_fin_timeout",
    "net.ipv4.tcp_keepalive_intvl",
    "net.ipv4.tcp_keepalive_probes",
    "net.ipv4.tcp_keepalive_time",
    "net.ipv4.tcp_rmem",
    "net.ipv4.tcp_syncookies",
    "net.ipv4.tcp_wmem",
];

/// Returns the namespaces of a pod on a node with these addresses. The error names a forbidden sysctl.
pub fn sandbox_options(pod: &Pod, host_ips: &[Str]) -> Result<SandboxOptions, ConfigError> {
    let spec = &pod.spec;
    let mut options = SandboxOptions::default();
    let host_ip = host_ips.iter().find_map(|ip| ip.parse().ok()).unwrap_or(Ipv4Addr::LOCALHOST);
    options.host_network = spec.host_network().then_some(host_ip);
    options.host_ipc = spec.host_ipc();
    options.pid_namespace = match (spec.host_pid(), spec.share_process_namespace()) {
        (true, _) => PidNamespace::Host,
        (false, true) => PidNamespace::Pod,
        (false, false) => PidNamespace::Container,
    };
    for (name, value) in spec.sysctls() {
        let name = name.replace('/', ".");
        if !SAFE_SYSCTLS.contains(&name.as_str()) {
            return Err(ConfigError(format!("forbidden sysctl {name:?}: use only {}", SAFE_SYSCTLS.join(", "))));
        }
        if if name.starts_with("net.") { options.host_network.is_some() } else { options.host_ipc } {
            return Err(ConfigError(format!("forbidden sysctl {name:?}: the pod shares its namespace with the host")));
        }
        options.sysctls.push((name.into(), value));
    }
    let host_paths = spec.volumes.iter().filter_map(|volume| volume.host_path.as_ref());
    options.host_files =
        host_paths.filter(|host| host.kind == "FileOrCreate").map(|host| host.path.as_str().into()).collect();
    Ok(options)
}

/// Returns the start options of a container that runs in an image, without those that depend on its node.
pub fn image_start_options(pod: &Pod, container: &Container, image: Image) -> Result<StartOptions, ConfigError> {
    with_image(start_options(container), pod, container, image)
}

/// Adds the start options of a container that runs in an image.
pub fn with_image(
    mut options: StartOptions,
    pod: &Pod,
    container: &Container,
    image: Image,
) -> Result<StartOptions, ConfigError> {
    options.image = Some(image);
    options.keeps_entrypoint = container.command.is_empty();
    options.no_new_privileges =
        container.security_context.as_ref().and_then(|context| context.allow_privilege_escalation) == Some(false);
    options.ignores_image_groups = pod.spec.supplemental_groups_policy() == "Strict";
    options.target_container = container.target_container();
    options.is_unconfined = match pod.spec.seccomp_type(container).as_str() {
        "" | "RuntimeDefault" => false,
        "Unconfined" => true,
        other => {
            return Err(ConfigError(format!("unsupported seccompProfile {other:?}: use RuntimeDefault or Unconfined")));
        }
    };
    Ok(options)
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
    use serde_json::{Value, json};

    fn options(spec: Value) -> Result<SandboxOptions, ConfigError> {
        sandbox_options(&serde_json::from_value(json!({"spec": spec})).unwrap(), &["::1".into(), "192.0.2.7".into()])
    }

    #[test]
    fn namespaces_follow_the_spec() {
        assert_eq!(options(json!({"hostNetwork": false})), Ok(SandboxOptions::default()));
        let shared = options(json!({"hostNetwork": true, "shareProcessNamespace": true})).unwrap();
        assert_eq!((shared.host_network, shared.pid_namespace), (Some(Ipv4Addr::new(192, 0, 2, 7)), PidNamespace::Pod));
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
