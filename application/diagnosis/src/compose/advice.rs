//! The keys that each reason is about, and the remedies that are not the same as for a manifest.

use super::keys::{CPU_LIMIT, HEALTH, IMAGE, Keys, MEMORY_LIMIT, MOUNTS, REPLICAS, VARIABLES};
use crate::finding::Finding;
use crate::messages::{mentions, word_after};

const RESERVATIONS: Keys = &[
    "mem_reservation",
    "deploy.resources.reservations.memory",
    "deploy.resources.reservations.cpus",
    "devices",
    "gpus",
];

/// Returns the keys that a finding is about if its remedy names none.
pub(super) fn keys(finding: &Finding) -> Keys {
    let explanation = finding.cause.rsplit_once("; ").map_or("", |(_, why)| why);
    match finding.reason.as_str() {
        _ if mentions(explanation, &["host path", "the mount of", "is on the", "is mounted at"]) => MOUNTS,
        _ if mentions(explanation, &["variable", "the value of", "password"]) => VARIABLES,
        "OOMKilled" | "MemoryAtLimit" | "MemoryLimitTooLow" | "LimitRange" => MEMORY_LIMIT,
        "CPUAtLimit" => CPU_LIMIT,
        "InsufficientResources" | "Evicted" | "QuotaExceeded" => RESERVATIONS,
        "ReadinessProbe" | "NotReady" => HEALTH,
        "CommandFailed" | "Completed" => &["entrypoint", "command", "image", "build"],
        "FailedPostStartHook" => &["post_start"],
        "CreateContainerConfigError" if finding.cause.contains("pids_limit") => {
            &["pids_limit", "deploy.resources.limits.pids"]
        }
        "CreateContainerConfigError" if finding.cause.contains("seccomp") => &["security_opt"],
        "CreateContainerConfigError" => &["user"],
        "WaitingForDependency" | "DependencyFailed" => &["depends_on"],
        "PortBlocked" | "PortInUse" | "HostPortInUse" | "TargetPort" | "NoLoadBalancer" => &["ports"],
        "ConnectionDenied" | "NetworkPolicyNotEnforced" => &["networks", "network_mode"],
        "HostLoopbackClosed" => &["extra_hosts"],
        "DNSPolicy" => &["network_mode", "dns"],
        "SysctlForbidden" => &["sysctls"],
        "PodSecurity" => &["privileged", "cap_add", "network_mode", "pid", "ipc", "volumes", "ports"],
        "Stopped" => REPLICAS,
        _ if finding.object.kind == "Ingress" || finding.lacks_certificate() => &["x-steersman", "labels"],
        reason if reason.contains("Image") || reason.starts_with("Registry") || reason == "ExecFormat" => IMAGE,
        reason if reason.contains("Volume") || reason == "FailedMount" => MOUNTS,
        _ if matches!(finding.object.kind.as_str(), "PersistentVolumeClaim" | "Secret" | "ConfigMap") => MOUNTS,
        _ => &[],
    }
}

/// Returns the remedy for a service, where the one for a manifest cannot be reworded.
pub(super) fn remedy(finding: &Finding) -> Option<String> {
    for_hidden_files(finding).or_else(|| for_reason(finding).map(str::to_owned))
}

/// Advises an anonymous volume for a directory of the image that a bind mount hides, such as `node_modules`.
fn for_hidden_files(finding: &Finding) -> Option<String> {
    let (_, mount) = finding.cause.strip_suffix(" hides it")?.rsplit_once(" at ")?;
    let name = word_after(&finding.remedy, "that you edit, or create ")?;
    // A volume can only be a directory.
    if !finding.cause.contains(&format!("the image has {mount}/{name}/")) && name != "node_modules" {
        return None;
    }
    Some(format!(
        "Add {mount}/{name} to `volumes`, which keeps the image's files there, or mount only the parts that you edit."
    ))
}

fn for_reason(finding: &Finding) -> Option<&'static str> {
    let lacks_program = ["not found in", ": not found", "command not found", "no such file", "code 127", "with 127"];
    Some(match finding.reason.as_str() {
        _ if finding.is_blocked_by_old_pod => return None,
        "ReadinessProbe" if mentions(&finding.cause, &lacks_program) => {
            "Check that the image includes the program that `healthcheck.test` runs. If not, use one that it has, or \
             add it to the image."
        }
        "NotReady" => {
            "See its log. Check `healthcheck`, and that the program listens on the container's side of `ports`."
        }
        "NotFound" if finding.lacks_certificate() => {
            "The site has no certificate. Start the server with `--acme-directory`, which orders one, or create that \
             Secret."
        }
        "NotFound" if finding.object.kind == "PersistentVolumeClaim" => {
            "If it held data, restore its backup or fix its name. Otherwise, apply the file again without \
             `external`, which creates an empty volume."
        }
        "NotFound" if !finding.remedy.starts_with("Restore ") => {
            "If it is `external`, fix its name, or remove that key so that the project creates it. Otherwise, apply \
             the file again."
        }
        "MemoryLimitTooLow" => "Give the limit a unit, as in `mem_limit: 512m`.",
        "HostPortInUse" | "PortInUse" => "Publish another port in `ports`.",
        "NoLoadBalancer" => "Run a single replica, so that its `ports` are published on the host that runs it.",
        "NodeSelector" => {
            "Bring back the node on which the file was applied, because the service's ports or paths tie it to that \
             host. On another host, the service would start without its data. If the node is lost, \
             restore the files with `steer backup restore -n NAMESPACE --replace --node OTHER`, which also moves the service."
        }
        "Tainted" => "If all containers may run on that node again, remove its taint.",
        "DNSPolicy" => "Remove `network_mode` and `dns`, or reach the other services by their published ports.",
        "RolloutStalled" => {
            "See the log of its new container. If the program needs more time to start, check `healthcheck`."
        }
        "BackoffLimitExceeded" => "Its containers are gone. If the service is safe to run again, reapply the file.",
        "PodSecurity" if finding.cause.contains("PodSecurity \"restricted") => {
            "This namespace requires a non-root `user`, `cap_drop: [ALL]` and \
             `security_opt: [no-new-privileges, seccomp=builtin]`, and rejects keys that request privileges."
        }
        "PodSecurity" => "Remove the keys that request these privileges, or ask for a namespace that allows them.",
        "QuotaNeedsRequests" => "Set `mem_limit` and `cpus`, which the quota requires.",
        "LimitRange" => "Bring `mem_limit`, `cpus` and the reservations into that range.",
        _ if finding.remedy.contains("/dev/shm") && finding.remedy.contains("emptyDir") => "Raise `shm_size`.",
        _ => return None,
    })
}
