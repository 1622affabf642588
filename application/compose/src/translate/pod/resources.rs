//! The limits and reservations of a container, and its devices.

use super::Pod;
use crate::model::Device;
use crate::translate::names::{byte_quantity, dns_label};
use serde_json::json;

/// The prefix of the extended resources that stand for device files.
const DEVICE_PREFIX: &str = "devices.steersman.io/";
/// The number of containers that may have one device file. Docker has no limit.
const DEVICE_SHARES: u32 = 100;

impl Pod<'_> {
    pub(super) fn add_resources(&mut self) {
        let service = self.service;
        let limits = &service.deploy.resources.limits;
        let reservations = &service.deploy.resources.reservations;
        self.add_amounts("cpu", cpu(service.cpus.or(limits.cpus)), cpu(reservations.cpus));
        let memory_limit = memory(service.mem_limit.or(limits.memory));
        self.add_amounts("memory", memory_limit, memory(service.mem_reservation.or(reservations.memory)));

        if service.cpu_shares.is_some() {
            self.warn(
                "cpu_shares",
                "cpu_shares has no effect: give the weight as `deploy.resources.reservations.cpus`",
            );
        }
        let remedy = "each container has the limit of its node: set that with --pod-max-pids";
        if service.pids_limit.is_some() {
            self.warn("pids_limit", format!("pids_limit has no effect: {remedy}"));
        }
        for amounts in [limits, reservations] {
            if amounts.pids.is_some() {
                self.report.warn(amounts.keys.of("pids"), format!("pids has no effect: {remedy}"));
            }
        }
        if !service.ulimits.is_empty() {
            let remedy = "a container may open 65,536 files: run `ulimit` in the command for other limits";
            self.warn("ulimits", format!("ulimits has no effect: {remedy}"));
        }
        for device in &service.devices {
            self.add_device(device);
        }
    }

    fn add_amounts(&mut self, resource: &str, limit: Option<String>, reservation: Option<String>) {
        if limit.is_none() && reservation.is_none() {
            return;
        }
        let resources = &mut self.container["resources"];
        // Without a request, Kubernetes reserves the whole limit. Limits that add up to more than a host are usual in
        // Compose files, and their pods would find no node.
        resources["requests"][resource] = json!(reservation.unwrap_or_else(|| "0".to_owned()));
        if let Some(limit) = limit {
            resources["limits"][resource] = json!(limit);
        }
    }

    /// Requests a device as an extended resource, and records the setting by which a node offers that resource.
    fn add_device(&mut self, device: &Device) {
        let Device { source, target, permissions, keys } = device;
        let resource;
        if source.starts_with('/') {
            let files = if source == target { source.clone() } else { format!("{source}@{target}") };
            resource = format!("{DEVICE_PREFIX}{}", dns_label(&files.replace("@/", "@")));
            self.devices.push(format!("{resource}:{DEVICE_SHARES}={files}"));
            if !permissions.contains('r') || !permissions.contains('w') {
                let message = "the permissions of a device have no effect: restrict its file on the host";
                self.report.warn(&keys.place, message);
            }
        } else if let Some((kind, name)) = source.split_once('=') {
            resource = kind.to_owned();
            self.devices.push(format!("{resource}=cdi"));
            if name != "all" {
                let message = format!("the node chooses one device of the kind {kind}: write {kind}=all");
                self.report.warn(&keys.place, message);
            }
        } else {
            let message = format!("{source} is no device: write a path, or a CDI name such as nvidia.com/gpu=all");
            return self.report.refuse(&keys.place, message);
        }
        self.container["resources"]["limits"][resource] = json!("1");
        self.is_exclusive = true;
        self.use_host_path(&keys.place);
    }
}

/// Returns a number of cores as the API writes it back. Zero means no limit.
fn cpu(cores: Option<f64>) -> Option<String> {
    let millis = (cores.filter(|cores| *cores > 0.0)? * 1000.0).round().max(1.0);
    Some(if millis % 1000.0 == 0.0 { format!("{}", millis / 1000.0) } else { format!("{millis}m") })
}

fn memory(bytes: Option<u64>) -> Option<String> {
    bytes.filter(|bytes| *bytes > 0).map(byte_quantity)
}
