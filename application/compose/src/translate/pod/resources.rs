//! The limits and reservations of a container, and its devices.

use super::Pod;
use crate::model::{Device, DeviceRequest, Place};
use crate::translate::names::{byte_quantity, dns_label, quantity};
use steersman_domain::Quantity;

/// The prefix for extended resources that represent a Compose service's `devices`.
const DEVICE_PREFIX: &str = "devices.steersman.io/";
/// The number of containers that may have one device. Docker has no limit.
const DEVICE_SHARES: u32 = 100;
/// The period of a CPU quota in microseconds, unless the service sets `cpu_period`.
const DEFAULT_CPU_PERIOD: f64 = 100_000.0;

impl Pod<'_> {
    pub(super) fn add_resources(&mut self) {
        let service = self.service;
        let limits = &service.deploy.resources.limits;
        let reservations = &service.deploy.resources.reservations;
        let cores = service.cpus.or(limits.cpus).into_iter().chain(self.cpu_quota()).reduce(f64::min);
        self.add_amounts("cpu", cpu(cores), cpu(reservations.cpus));
        let memory_limit = memory(service.mem_limit.or(limits.memory));
        self.add_amounts("memory", memory_limit, memory(service.mem_reservation.or(reservations.memory)));

        if service.cpu_shares.is_some() {
            self.warn(
                "cpu_shares",
                "cpu_shares has no effect: give the weight as `deploy.resources.reservations.cpus`",
            );
        }
        for device in &service.devices {
            self.add_device(device);
        }
        for request in service.gpus.iter().chain(&reservations.devices) {
            self.add_gpu(request);
        }
    }

    /// Returns the number of cores that `cpu_quota` and `cpu_period` allow, if they set a limit.
    fn cpu_quota(&mut self) -> Option<f64> {
        let quota = self.microseconds("cpu_quota");
        let period = self.microseconds("cpu_period");
        Some(quota? / period.unwrap_or(DEFAULT_CPU_PERIOD))
    }

    fn microseconds(&mut self, key: &str) -> Option<f64> {
        let value = self.other_key(key).filter(|value| *value != "")?;
        let number = value.as_f64().or_else(|| value.as_str()?.parse().ok()).filter(|number| number.is_finite());
        if number.is_none() {
            self.refuse(key, format!("{key} must be a number of microseconds: write one, or use `cpus`"));
        }
        number.filter(|number| *number > 0.0)
    }

    fn add_amounts(&mut self, resource: &str, limit: Option<Quantity>, reservation: Option<Quantity>) {
        if limit.is_none() && reservation.is_none() {
            return;
        }
        let resources = &mut self.container.resources;
        // Without a request, Kubernetes reserves the whole limit. Limits that add up to more than a host are usual in
        // Compose files, and their pods would find no node.
        resources.requests.insert(resource, reservation.unwrap_or_else(|| quantity("0")));
        if let Some(limit) = limit {
            resources.limits.insert(resource, limit);
        }
    }

    fn add_device(&mut self, device: &Device) {
        let Device { source, target, permissions, keys } = device;
        if !source.starts_with('/') {
            return self.add_cdi_device(source, &keys.place);
        }
        if !permissions.contains('r') || !permissions.contains('w') {
            let remedy = "remove the permissions, and restrict the device file on the host";
            let message = format!("the service would be able to read and write {source}: {remedy}");
            self.report.refuse(&keys.place, message);
        }
        let files = if source == target { source.clone() } else { format!("{source}@{target}") };
        let resource = format!("{DEVICE_PREFIX}{}", dns_label(&files.replace("@/", "@")));
        self.request_device(&resource, &files, &keys.place);
    }

    /// Adds a device by a name such as `nvidia.com/gpu=all`.
    fn add_cdi_device(&mut self, name: &str, place: &Place) {
        let Some((kind, choice)) = name.split_once('=') else {
            let message = format!("{name} is not a device: write a path, or a CDI name such as nvidia.com/gpu=all");
            return self.report.refuse(place, message);
        };
        if choice != "all" {
            let message = format!("the service could get a device other than {name}, because the node chooses one");
            self.report.refuse(place, format!("{message}: write {kind}=all to accept any of them"));
        }
        self.request_device(kind, "cdi", place);
    }

    fn add_gpu(&mut self, request: &DeviceRequest) {
        let place = &request.keys.place;
        match request.driver.as_deref().unwrap_or("nvidia") {
            _ if request.count == Some(0) => {}
            "cdi" => {
                for name in &request.device_ids {
                    self.add_cdi_device(name, place);
                }
            }
            vendor @ ("nvidia" | "amd") => {
                if !request.device_ids.is_empty() {
                    let risk = "the service could get a GPU that is not in device_ids, because the node chooses one";
                    self.report.refuse(place, format!("{risk}: write `count: 1` to accept any GPU"));
                } else if request.count > Some(1) {
                    self.report.warn(place, "the service gets one GPU, which the node chooses: write `count: 1`");
                }
                self.request_device(&format!("{vendor}.com/gpu"), "cdi", place);
            }
            driver => {
                let message = format!("the driver {driver} has no effect: list the files or the CDI name in `devices`");
                self.report.warn(place, message);
            }
        }
    }

    /// Requests a device as an extended resource, and records the setting by which a node offers that resource.
    fn request_device(&mut self, resource: &str, source: &str, place: &Place) {
        self.devices.push(format!("{resource}:{DEVICE_SHARES}={source}"));
        self.container.resources.limits.insert(resource, quantity("1"));
        self.is_exclusive = true;
        self.use_host_path(place);
    }
}

/// Returns a number of cores as the API writes it back. Zero means no limit.
fn cpu(cores: Option<f64>) -> Option<Quantity> {
    let millis = (cores.filter(|cores| *cores > 0.0)? * 1000.0).round().max(1.0);
    Some(quantity(&if millis % 1000.0 == 0.0 { format!("{}", millis / 1000.0) } else { format!("{millis}m") }))
}

fn memory(bytes: Option<u64>) -> Option<Quantity> {
    bytes.filter(|bytes| *bytes > 0).map(byte_quantity)
}
