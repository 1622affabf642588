//! `docker info` and `docker version`. Scripts run them to check that Docker is available and recent enough.

use super::super::COMPOSE_VERSION;
use super::super::format::Format;
use super::super::summary::state;
use super::lookup::all_containers;
use crate::out;
use clap::Args;
use serde::Serialize;

/// The Docker release that these commands are tested against.
const DOCKER_VERSION: &str = "20.10.24";
/// That release's API version. Scripts compare it to find out which flags they can use.
const API_VERSION: &str = "1.41";
const OWN_VERSION: &str = env!("CARGO_PKG_VERSION");

#[derive(Debug, Args)]
pub(super) struct Formatted {
    /// Output format: `json`, or a Go template
    #[arg(short, long, default_value = "", hide_default_value = true, value_parser = Format::parse)]
    format: Format,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Info {
    containers: usize,
    containers_running: usize,
    containers_paused: usize,
    containers_stopped: usize,
    server_version: &'static str,
    operating_system: String,
    #[serde(rename = "OSType")]
    os_type: &'static str,
    architecture: &'static str,
    #[serde(rename = "NCPU")]
    cpus: usize,
    mem_total: u64,
    security_options: Vec<&'static str>,
    swarm: Swarm,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Swarm {
    local_node_state: &'static str,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Versions {
    client: Version,
    server: Version,
}

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Version {
    version: &'static str,
    #[serde(rename = "APIVersion")]
    api_version: &'static str,
    os: &'static str,
    arch: &'static str,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct PluginMetadata {
    schema_version: &'static str,
    vendor: &'static str,
    version: String,
    short_description: String,
}

fn memory_bytes() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/meminfo").ok()?;
    let kibibytes = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?.trim_end_matches("kB").trim();
    Some(kibibytes.parse::<u64>().ok()? * 1024)
}

impl Formatted {
    pub(super) async fn print_info(self) -> anyhow::Result<()> {
        let states: Vec<&str> = all_containers().await?.iter().map(|container| state(&container.pod)).collect();
        let count = |wanted: &[&str]| states.iter().filter(|state| wanted.contains(state)).count();
        let info = [Info {
            containers: states.len(),
            containers_running: count(&["running", "restarting"]),
            containers_paused: count(&["paused"]),
            containers_stopped: count(&["created", "exited"]),
            server_version: DOCKER_VERSION,
            operating_system: format!("Steersman {OWN_VERSION}"),
            os_type: std::env::consts::OS,
            architecture: std::env::consts::ARCH,
            cpus: std::thread::available_parallelism()?.get(),
            mem_total: memory_bytes().unwrap_or(0),
            security_options: Vec::from_iter((!rustix::process::geteuid().is_root()).then_some("name=rootless")),
            swarm: Swarm { local_node_state: "inactive" },
        }];
        self.format.print(&info, |_| print_usual_info(&info[0]))
    }

    pub(super) fn print_version(self) -> anyhow::Result<()> {
        let arch = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
        let os = std::env::consts::OS;
        let version = Version { version: DOCKER_VERSION, api_version: API_VERSION, os, arch };
        self.format.print(&[Versions { client: version, server: version }], |_| {
            let lines = format!("Steersman {OWN_VERSION}\n Version:  {DOCKER_VERSION}\n OS/Arch:  {os}/{arch}");
            out::println(format!("Client: {lines}\n\nServer: {lines}"))
        })
    }
}

fn print_usual_info(info: &Info) -> anyhow::Result<()> {
    let lines = [
        format!("Containers: {}", info.containers),
        format!(" Running: {}", info.containers_running),
        format!(" Paused: {}", info.containers_paused),
        format!(" Stopped: {}", info.containers_stopped),
        format!("Server Version: {}", info.server_version),
        format!("Operating System: {}", info.operating_system),
        format!("OSType: {}", info.os_type),
        format!("Architecture: {}", info.architecture),
        format!("CPUs: {}", info.cpus),
        format!("Total Memory: {}.{:02}GiB", info.mem_total >> 30, ((info.mem_total * 100) >> 30) % 100),
        format!("Security Options: {}", info.security_options.join(" ").replace("name=", "")),
    ];
    out::println(format!("Server:\n {}", lines.join("\n ")))
}

pub(super) fn print_short_version() -> anyhow::Result<()> {
    out::println(format!("Docker version {DOCKER_VERSION}, build steersman-{OWN_VERSION}"))
}

pub(super) fn print_plugin_metadata() -> anyhow::Result<()> {
    out::println(serde_json::to_string(&PluginMetadata {
        schema_version: "0.1.0",
        vendor: "Steersman",
        version: format!("v{COMPOSE_VERSION}"),
        short_description: format!("Run Compose projects with Steersman {OWN_VERSION}"),
    })?)
}
