//! Decodes a service.

use super::{build, deploy, mounts};
use crate::load::dotenv::Format;
use crate::load::error::LoadError;
use crate::load::fields::Fields;
use crate::load::node::Node;
use crate::load::origins;
use crate::load::reader::Source;
use crate::load::scalars::{self, parse_port_range, parsed};
use crate::model::{
    Attachment, Condition, Dependency, Healthcheck, Port, PortRange, Protocol, Restart, Service, Ulimit,
};
use std::net::IpAddr;

/// The keys of a service for which the model has no field.
const OTHER_KEYS: &[&str] = &[
    "attach",
    "blkio_config",
    "cgroup",
    "cgroup_parent",
    "cpu_count",
    "cpu_percent",
    "cpu_period",
    "cpu_quota",
    "cpu_rt_period",
    "cpu_rt_runtime",
    "cpuset",
    "credential_spec",
    "device_cgroup_rules",
    "external_links",
    "isolation",
    "logging",
    "mac_address",
    "mem_swappiness",
    "memswap_limit",
    "models",
    "oom_kill_disable",
    "oom_score_adj",
    "pre_start",
    "provider",
    "pull_refresh_after",
    "runtime",
    "storage_opt",
    "use_api_socket",
    "userns_mode",
    "uts",
];

/// A service whose files are not read yet, since they need not exist unless it is active.
pub(crate) struct ServiceDraft {
    pub(crate) service: Service,
    pub(crate) env_files: Vec<Source>,
    pub(crate) label_files: Vec<Source>,
    /// All names in `environment`, also those without a value. Each hides a variable of the files.
    pub(crate) own_variables: Vec<String>,
}

pub(super) fn service(fields: &mut Fields<'_>) -> Result<ServiceDraft, LoadError> {
    fields.allow(OTHER_KEYS);
    // `combine` has followed this key.
    fields.node("extends");
    Ok(ServiceDraft {
        env_files: fields.list("env_file", env_file)?,
        label_files: fields.each("label_file", scalars::source)?,
        own_variables: fields.entries("environment")?.keys().cloned().collect(),
        service: attributes(fields)?,
    })
}

fn attributes(fields: &mut Fields<'_>) -> Result<Service, LoadError> {
    Ok(Service {
        image: fields.text("image")?,
        build: fields.nested("build", build::build)?,
        develop: fields.nested("develop", build::develop)?,
        pull_policy: fields.text("pull_policy")?.map(|policy| policy.replace("if_not_present", "missing")),
        platform: fields.text("platform")?,
        profiles: fields.texts("profiles")?,
        entrypoint: fields.get("entrypoint", scalars::texts)?,
        command: fields.get("command", scalars::texts)?,
        environment: fields.values("environment", scalars::text)?,
        variable_places: fields
            .entries("environment")?
            .iter()
            .map(|(name, it)| (name.clone(), it.place.clone()))
            .collect(),
        templates: origins::of_service(fields.mapping()),
        working_dir: fields.text("working_dir")?,
        user: fields.text("user")?,
        group_add: fields.texts("group_add")?,
        init: fields.flag("init")?,
        tty: fields.flag("tty")?,
        stdin_open: fields.flag("stdin_open")?,
        labels: fields.pairs("labels")?,
        annotations: fields.pairs("annotations")?,
        container_name: fields.text("container_name")?,
        hostname: fields.text("hostname")?,
        domainname: fields.text("domainname")?,
        ports: fields.list("ports", port)?,
        expose: fields.texts("expose")?,
        networks: fields.named("networks", attachment)?,
        network_mode: fields.text("network_mode")?,
        links: fields.texts("links")?,
        extra_hosts: fields.values("extra_hosts", scalars::texts)?,
        dns: fields.texts("dns")?,
        dns_search: fields.texts("dns_search")?,
        dns_opt: fields.texts("dns_opt")?,
        volumes: fields.list("volumes", mounts::mount)?,
        volumes_from: fields.texts("volumes_from")?,
        tmpfs: fields.texts("tmpfs")?,
        secrets: fields.list("secrets", mounts::file_mount)?,
        configs: fields.list("configs", mounts::file_mount)?,
        devices: fields.list("devices", mounts::device)?,
        gpus: fields.list("gpus", deploy::device_request)?,
        depends_on: fields.named("depends_on", dependency)?,
        healthcheck: fields.nested("healthcheck", healthcheck)?,
        restart: fields.get("restart", restart)?.flatten(),
        stop_signal: fields.text("stop_signal")?,
        stop_grace_period: fields.get("stop_grace_period", scalars::duration)?,
        post_start: fields.list("post_start", build::hook)?,
        pre_stop: fields.list("pre_stop", build::hook)?,
        read_only: fields.flag("read_only")?,
        privileged: fields.flag("privileged")?,
        cap_add: fields.texts("cap_add")?,
        cap_drop: fields.texts("cap_drop")?,
        security_opt: fields.texts("security_opt")?,
        sysctls: fields.pairs("sysctls")?,
        pid: fields.text("pid")?,
        ipc: fields.text("ipc")?,
        scale: fields.get("scale", scalars::count)?,
        cpus: fields.non_zero("cpus", scalars::cpus)?,
        cpu_shares: fields.non_zero("cpu_shares", scalars::count)?,
        mem_limit: fields.non_zero("mem_limit", scalars::bytes)?,
        mem_reservation: fields.non_zero("mem_reservation", scalars::bytes)?,
        pids_limit: fields.non_zero("pids_limit", scalars::limit)?,
        shm_size: fields.non_zero("shm_size", scalars::bytes)?,
        ulimits: fields.named("ulimits", ulimit)?,
        deploy: fields.nested("deploy", deploy::deploy)?.unwrap_or_default(),
        extensions: fields.extensions(),
        // This follows all nested mappings, which add their keys.
        other_keys: fields.take_other_keys(),
        keys: fields.keys(),
    })
}

fn env_file(fields: &mut Fields<'_>) -> Result<Source, LoadError> {
    let source = fields.required("path", scalars::source)?;
    Ok(Source {
        required: fields.get("required", scalars::boolean)?.unwrap_or(true),
        format: fields.get("format", env_format)?.unwrap_or_default(),
        ..source
    })
}

fn env_format(node: &Node) -> Result<Format, LoadError> {
    parsed(node, "raw", |text| (text == "raw").then_some(Format::Raw))
}

fn port(fields: &mut Fields<'_>) -> Result<Port, LoadError> {
    Ok(Port {
        target: fields.required("target", target_port)?,
        published: fields.get("published", published_ports)?.flatten(),
        host_ip: fields.get("host_ip", address)?,
        protocol: fields.get("protocol", protocol)?.unwrap_or_default(),
        mode: fields.text("mode")?.unwrap_or_else(|| "ingress".to_owned()),
        name: fields.text("name")?,
        app_protocol: fields.text("app_protocol")?,
        keys: fields.keys(),
    })
}

fn target_port(node: &Node) -> Result<u16, LoadError> {
    parsed(node, "a port from 1 to 65535", |text| text.parse::<u16>().ok().filter(|port| *port != 0))
}

/// Reads the ports of the host. Zero and an empty string mean any free port.
fn published_ports(node: &Node) -> Result<Option<PortRange>, LoadError> {
    if matches!(node.as_text(), Some("" | "0")) {
        return Ok(None);
    }
    parsed(node, "a port up to 65535, or a range such as 8000-8009", parse_port_range).map(Some)
}

fn address(node: &Node) -> Result<IpAddr, LoadError> {
    parsed(node, "an IP address", |text| text.parse().ok())
}

fn protocol(node: &Node) -> Result<Protocol, LoadError> {
    parsed(node, "tcp, udp or sctp", |text| match text.to_lowercase().as_str() {
        "tcp" | "" => Some(Protocol::Tcp),
        "udp" => Some(Protocol::Udp),
        "sctp" => Some(Protocol::Sctp),
        _ => None,
    })
}

fn attachment(fields: &mut Fields<'_>) -> Result<Attachment, LoadError> {
    fields.allow(&["ipv4_address", "ipv6_address", "link_local_ips", "mac_address"]);
    fields.allow(&["driver_opts", "gw_priority", "interface_name", "priority"]);
    Ok(Attachment { aliases: fields.texts("aliases")?, keys: fields.keys() })
}

fn dependency(fields: &mut Fields<'_>) -> Result<Dependency, LoadError> {
    Ok(Dependency {
        condition: fields.get("condition", condition)?.unwrap_or_default(),
        restart: fields.flag("restart")?,
        required: fields.get("required", scalars::boolean)?.unwrap_or(true),
        keys: fields.keys(),
    })
}

fn condition(node: &Node) -> Result<Condition, LoadError> {
    parsed(node, "service_started, service_healthy or service_completed_successfully", |text| match text {
        "service_started" => Some(Condition::Started),
        "service_healthy" => Some(Condition::Healthy),
        "service_completed_successfully" => Some(Condition::CompletedSuccessfully),
        _ => None,
    })
}

fn healthcheck(fields: &mut Fields<'_>) -> Result<Healthcheck, LoadError> {
    Ok(Healthcheck {
        test: fields.get("test", health_test)?.unwrap_or_default(),
        disable: fields.flag("disable")?,
        interval: fields.get("interval", scalars::duration)?,
        timeout: fields.get("timeout", scalars::duration)?,
        retries: fields.get("retries", scalars::count)?,
        start_period: fields.get("start_period", scalars::duration)?,
        start_interval: fields.get("start_interval", scalars::duration)?,
        keys: fields.keys(),
    })
}

fn health_test(node: &Node) -> Result<Vec<String>, LoadError> {
    let test = scalars::texts(node)?;
    match test.first().map(String::as_str) {
        None | Some("NONE") => Ok(test),
        Some("CMD" | "CMD-SHELL") if test.len() > 1 => Ok(test),
        Some(_) => Err(node.invalid("a script, or [CMD, PROGRAM, ...], [CMD-SHELL, SCRIPT] or [NONE]")),
    }
}

/// Reads a restart policy. An empty string is none.
fn restart(node: &Node) -> Result<Option<Restart>, LoadError> {
    if node.as_text() == Some("") {
        return Ok(None);
    }
    parsed(node, "\"no\", always, unless-stopped, on-failure or on-failure:RETRIES", parse_restart).map(Some)
}

fn parse_restart(text: &str) -> Option<Restart> {
    match text {
        "no" => Some(Restart::No),
        "always" => Some(Restart::Always),
        "unless-stopped" => Some(Restart::UnlessStopped),
        "on-failure" => Some(Restart::OnFailure { max_retries: None }),
        _ => {
            let retries = text.strip_prefix("on-failure:")?.parse::<u32>().ok()?;
            // Zero means no limit.
            Some(Restart::OnFailure { max_retries: (retries != 0).then_some(retries) })
        }
    }
}

fn ulimit(fields: &mut Fields<'_>) -> Result<Ulimit, LoadError> {
    Ok(Ulimit {
        soft: fields.required("soft", scalars::limit)?,
        hard: fields.required("hard", scalars::limit)?,
        keys: fields.keys(),
    })
}
