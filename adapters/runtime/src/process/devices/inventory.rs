//! The devices that the settings name and the host has now. It is read anew for each use, since sticks are plugged in
//! at any time, and vendors write their CDI files late in a boot.

use super::edits::Edits;
use super::error::DeviceError;
use super::{cdi, files};
use crate::device_setting::{DeviceSetting, DeviceSource};
use std::path::Path;
use steersman_domain::{Map, Str};

/// One device as `count` of a resource. Several resources may offer the same device.
#[derive(Debug)]
pub(in crate::process) struct Offer {
    pub(super) resource: Str,
    pub(super) count: u32,
    /// The identity of the device: its paths, or its name in CDI.
    pub(super) device: String,
    pub(super) edits: Edits,
}

/// The result of one look at the host.
#[derive(Debug, Default)]
pub(in crate::process) struct Inventory {
    pub(in crate::process) offers: Vec<Offer>,
    /// The available amount of each resource in the settings, also if it is 0.
    pub(in crate::process) amounts: Map<i64>,
    /// The reason for each device that is missing, with its resource.
    pub(in crate::process) problems: Vec<String>,
}

impl Inventory {
    /// Looks for the devices of the settings. Blocks.
    pub(in crate::process) fn read(settings: &[DeviceSetting]) -> Self {
        let mut inventory = Inventory::default();
        for setting in settings {
            if !inventory.amounts.contains_key(&setting.resource) {
                inventory.amounts.insert(setting.resource.clone(), 0);
            }
            match &setting.source {
                DeviceSource::Files(wanted) => {
                    let paths: Vec<_> = wanted.iter().map(|file| file.source.to_string_lossy()).collect();
                    inventory.add(setting, paths.join("+"), files::find(wanted).map(Edits::from));
                }
                DeviceSource::Cdi(kind) => match cdi::devices_of(kind, &cdi::DIRECTORIES.map(Path::new)) {
                    Ok(devices) => {
                        for device in devices {
                            inventory.add(setting, format!("{kind}={}", device.name), device.edits());
                        }
                    }
                    Err(error) => inventory.report(setting, &error),
                },
            }
        }
        inventory
    }

    fn add(&mut self, setting: &DeviceSetting, device: String, edits: Result<Edits, DeviceError>) {
        let DeviceSetting { resource, count, .. } = setting;
        if self.offers.iter().any(|offer| offer.resource == *resource && offer.device == device) {
            return;
        }
        match edits {
            Ok(edits) => {
                if let Some(amount) = self.amounts.get_mut(resource) {
                    *amount += i64::from(*count);
                }
                self.offers.push(Offer { resource: resource.clone(), count: *count, device, edits });
            }
            Err(error) => self.report(setting, &error),
        }
    }

    /// Adds the healthy devices of a plugin. Their edits are not known until the plugin allocates them.
    pub(super) fn add_plugin(&mut self, resource: &Str, ids: &[&str]) {
        self.amounts.insert(resource.clone(), ids.len() as i64);
        for id in ids {
            // IDs are only unique within a resource.
            let device = format!("{resource}#{id}");
            self.offers.push(Offer { resource: resource.clone(), count: 1, device, edits: Edits::default() });
        }
    }

    fn report(&mut self, setting: &DeviceSetting, error: &DeviceError) {
        self.problems.push(format!("{}: {error}", setting.resource));
    }

    /// Returns the edits of a device of a resource.
    pub(in crate::process) fn edits(&self, resource: &str, device: &str) -> Option<&Edits> {
        let offer = self.offers.iter().find(|offer| offer.resource == resource && offer.device == device)?;
        Some(&offer.edits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_present_devices_count_and_each_only_once() {
        let settings =
            ["a.example/a:2=/dev/null", "a.example/a:2=/dev/null", "a.example/a=/dev/zero", "a.example/b=/dev/null/b"];
        let inventory = Inventory::read(&settings.map(|text| text.parse().unwrap()));
        assert_eq!((inventory.amounts.get("a.example/a"), inventory.amounts.get("a.example/b")), (Some(&3), Some(&0)));
        assert!(matches!(&inventory.problems[..], [one] if one.starts_with("a.example/b: /dev/null/b: ")));
    }
}
