//! The namespaces of a pod, for runtimes with images.

use super::sysctls::{AllowedSysctl, ForbiddenSysctl, allowed_sysctls};
use std::net::Ipv4Addr;
use steersman_domain::ports::{PidNamespace, SandboxOptions};
use steersman_domain::{Pod, Str};

/// Returns the namespaces of a pod on a node with these addresses, which allows these unsafe sysctls.
pub fn namespaces(pod: &Pod, host_ips: &[Str], allowed: &[AllowedSysctl]) -> Result<SandboxOptions, ForbiddenSysctl> {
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
    options.sysctls = allowed_sysctls(pod, allowed)?;
    let host_paths = super::used_volumes(pod).into_iter().filter_map(|volume| volume.host_path.as_ref());
    options.host_files =
        host_paths.filter(|host| host.kind == "FileOrCreate").map(|host| host.path.as_str().into()).collect();
    Ok(options)
}
