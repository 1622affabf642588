//! The files of the Container Device Interface, in which vendors describe what a container needs for their devices.
//!
//! No hook is run (ADR 0038). The three that NVIDIA's tool has always written are built in, and all others are reported.

use super::edits::Edits;
use super::error::{DeviceError, check_writable};
use super::files;
use crate::device_setting::DeviceFile;
use crate::process::wire::{Link, MountPoint};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// The directories of the files. A device in a later one replaces that with the same name in an earlier one.
pub(super) const DIRECTORIES: [&str; 2] = ["/etc/cdi", "/run/cdi"];
/// The name under which vendors list all their devices once more.
const ALL: &str = "all";

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    kind: String,
    devices: Vec<SpecDevice>,
    /// The edits for any of the devices.
    container_edits: ContainerEdits,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct SpecDevice {
    name: String,
    container_edits: ContainerEdits,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ContainerEdits {
    env: Vec<String>,
    device_nodes: Vec<DeviceNode>,
    mounts: Vec<Mount>,
    hooks: Vec<Hook>,
    additional_gids: Vec<u32>,
    intel_rdt: Option<IgnoredAny>,
    net_devices: Vec<IgnoredAny>,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
struct DeviceNode {
    path: PathBuf,
    host_path: Option<PathBuf>,
    #[serde(default)]
    permissions: String,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Mount {
    host_path: PathBuf,
    container_path: PathBuf,
    #[serde(default)]
    options: Vec<String>,
    #[serde(default, rename = "type")]
    kind: String,
}

#[derive(Clone, Deserialize)]
struct Hook {
    path: String,
    #[serde(default)]
    args: Vec<String>,
}

/// One device of a kind.
pub(super) struct CdiDevice {
    pub(super) name: String,
    common: ContainerEdits,
    own: ContainerEdits,
}

/// Returns the devices of a kind under all their names. A damaged file may be that of another vendor, so it is an error
/// only if there is no device.
fn entries_of(kind: &str, directories: &[&Path]) -> Result<Vec<CdiDevice>, DeviceError> {
    let mut devices: Vec<CdiDevice> = Vec::new();
    let mut failure = DeviceError::UnknownKind(kind.to_owned());
    for path in directories.iter().flat_map(|directory| spec_files(directory)) {
        match read(&path) {
            Ok(spec) if spec.kind == kind => {
                for SpecDevice { name, container_edits } in spec.devices {
                    devices.retain(|earlier| earlier.name != name);
                    devices.push(CdiDevice { name, common: spec.container_edits.clone(), own: container_edits });
                }
            }
            Ok(_) => {}
            Err(error) => failure = error,
        }
    }
    if devices.is_empty() { Err(failure) } else { Ok(devices) }
}

/// Returns the device with a qualified name, such as `nvidia.com/gpu=0`.
pub(super) fn device_named(qualified: &str, directories: &[&Path]) -> Result<CdiDevice, DeviceError> {
    let unknown = || DeviceError::UnknownCdiDevice(qualified.to_owned());
    let (kind, name) = qualified.split_once('=').ok_or_else(unknown)?;
    entries_of(kind, directories)?.into_iter().find(|device| device.name == name).ok_or_else(unknown)
}

/// Returns the devices of a kind, each under only one of its names.
pub(super) fn devices_of(kind: &str, directories: &[&Path]) -> Result<Vec<CdiDevice>, DeviceError> {
    let mut devices = entries_of(kind, directories)?;
    if devices.iter().any(|device| device.name != ALL) {
        devices.retain(|device| device.name != ALL);
    }
    // NVIDIA lists each GPU by its index and by its UUID.
    let mut known = BTreeSet::new();
    devices.retain(|device| {
        let nodes: BTreeSet<PathBuf> = device.own.device_nodes.iter().map(|node| node.file().source).collect();
        nodes.is_empty() || known.insert(nodes)
    });
    Ok(devices)
}

fn spec_files(directory: &Path) -> BTreeSet<PathBuf> {
    let paths = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.filter(|path| path.extension().is_some_and(|extension| extension == "json" || extension == "yaml")).collect()
}

fn read(path: &Path) -> Result<Spec, DeviceError> {
    let text = fs::read_to_string(path).map_err(|source| DeviceError::Unreadable { path: path.to_owned(), source })?;
    let invalid = |reason: String| DeviceError::InvalidCdi { path: path.to_owned(), reason };
    if path.extension().is_some_and(|extension| extension == "json") {
        return serde_json::from_str(&text).map_err(|error| invalid(error.to_string()));
    }
    let options = serde_saphyr::options! { with_snippet: false };
    serde_saphyr::from_str_with_options(&text, options).map_err(|error| invalid(error.to_string()))
}

impl CdiDevice {
    /// Returns the edits of the device. Fails if the host lacks one of its device files.
    pub(super) fn edits(&self) -> Result<Edits, DeviceError> {
        let mut edits = self.common.convert()?;
        edits.merge(self.own.convert()?);
        Ok(edits)
    }
}

impl ContainerEdits {
    fn convert(&self) -> Result<Edits, DeviceError> {
        self.device_nodes.iter().try_for_each(|node| check_writable(&node.path, &node.permissions))?;
        let wanted: Vec<DeviceFile> = self.device_nodes.iter().map(DeviceNode::file).collect();
        let mut edits = Edits::from(files::find(&wanted)?);
        edits.groups.extend(&self.additional_gids);
        for (name, value) in self.env.iter().filter_map(|variable| variable.split_once('=')) {
            edits.env.push((name.to_owned(), value.to_owned()));
        }
        for mount in &self.mounts {
            mount.add_to(&mut edits);
        }
        for hook in &self.hooks {
            hook.add_to(&mut edits);
        }
        if self.intel_rdt.is_some() {
            edits.skipped.push("intelRdt".to_owned());
        }
        if !self.net_devices.is_empty() {
            edits.skipped.push("netDevices".to_owned());
        }
        Ok(edits)
    }
}

impl DeviceNode {
    fn file(&self) -> DeviceFile {
        let source = self.host_path.as_ref().filter(|path| !path.as_os_str().is_empty()).unwrap_or(&self.path);
        DeviceFile { source: source.clone(), target: self.path.clone() }
    }
}

impl Mount {
    fn add_to(&self, edits: &mut Edits) {
        if !matches!(self.kind.as_str(), "" | "bind" | "none") {
            edits.skipped.push(format!("the {} mount at {}", self.kind, self.container_path.display()));
            return;
        }
        let read_only = self.options.iter().any(|option| option == "ro");
        edits
            .mounts
            .push(MountPoint { read_only, ..MountPoint::new(self.host_path.clone(), self.container_path.clone()) });
    }
}

impl Hook {
    /// The arguments are `nvidia-cdi-hook NAME FLAG…` or `nvidia-ctk hook NAME FLAG…`.
    fn add_to(&self, edits: &mut Edits) {
        let name = self.args.iter().skip(1).find(|arg| *arg != "hook").map_or("", String::as_str);
        match name {
            "create-symlinks" => {
                let pairs = self.values_of("--link").into_iter().filter_map(|link| link.split_once("::"));
                edits.links.extend(pairs.map(|(target, path)| Link { path: path.into(), target: target.into() }));
            }
            "update-ldcache" => edits.library_folders.extend(self.values_of("--folder").into_iter().map(PathBuf::from)),
            // This hook opens the directories of device files to all users, and the shim creates them so.
            "chmod" if self.values_of("--mode") == ["755"] => {}
            _ => edits.skipped.push(format!("the hook {} {name}", self.path).trim_end().to_owned()),
        }
    }

    /// Returns the values of a flag, which is written as `--flag VALUE` or `--flag=VALUE`.
    fn values_of(&self, flag: &str) -> Vec<&str> {
        let mut values = Vec::new();
        let mut args = self.args.iter().map(String::as_str);
        while let Some(arg) = args.next() {
            match arg.split_once('=') {
                Some((name, value)) if name == flag => values.push(value),
                None if arg == flag => values.extend(args.next()),
                Some(_) | None => {}
            }
        }
        values
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GPUS: &str = r#"---
cdiVersion: 0.5.0
kind: vendor.example/gpu
containerEdits:
  deviceNodes: [{path: /dev/gpuctl, hostPath: /dev/full}]
  env: [VISIBLE=void]
  additionalGids: [44]
  mounts:
  - {hostPath: /host/libgpu.so.5, containerPath: /usr/lib64/libgpu.so.5, options: [ro, nosuid, bind]}
  - {hostPath: tmpfs, containerPath: /scratch, type: tmpfs}
  hooks:
  - {hookName: createContainer, path: /bin/h, args: [h, create-symlinks, --link, "libgpu.so.5::/usr/lib64/libgpu.so"]}
  - {hookName: createContainer, path: /bin/ctk, args: [ctk, hook, update-ldcache, --folder=/usr/lib64]}
  - {hookName: createContainer, path: /bin/h, args: [h, chmod, --mode, "755", --path, /dev/dri]}
  - {hookName: createContainer, path: /bin/h, args: [h, enable-compat]}
devices:
- {name: "0", containerEdits: {deviceNodes: [{path: /dev/null}]}}
- {name: "1", containerEdits: {deviceNodes: [{path: /dev/zero}]}}
- {name: GPU-a, containerEdits: {deviceNodes: [{path: /dev/null}]}}
- {name: all, containerEdits: {deviceNodes: [{path: /dev/null}, {path: /dev/zero}]}}
"#;

    #[test]
    fn each_device_counts_once_and_has_the_common_edits() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("gpus.yaml"), GPUS).unwrap();
        fs::write(dir.path().join("damaged.json"), "{").unwrap();
        let devices = devices_of("vendor.example/gpu", &[dir.path()]).unwrap();
        assert_eq!(devices.iter().map(|device| device.name.as_str()).collect::<Vec<_>>(), ["0", "1"]);
        let edits = devices[1].edits().unwrap();
        let file = |source: &str, target: &str| DeviceFile { source: source.into(), target: target.into() };
        assert_eq!(edits.files, [file("/dev/full", "/dev/gpuctl"), file("/dev/zero", "/dev/zero")]);
        assert_eq!(edits.env, [("VISIBLE".to_owned(), "void".to_owned())]);
        assert!(edits.groups.contains(&44));
        let library = MountPoint::new("/host/libgpu.so.5".into(), "/usr/lib64/libgpu.so.5".into());
        assert_eq!(edits.mounts, [MountPoint { read_only: true, ..library }]);
        assert_eq!(edits.links, [Link { path: "/usr/lib64/libgpu.so".into(), target: "libgpu.so.5".into() }]);
        assert_eq!(edits.library_folders, [PathBuf::from("/usr/lib64")]);
        assert_eq!(edits.skipped, ["the tmpfs mount at /scratch", "the hook /bin/h enable-compat"]);
    }

    #[test]
    fn a_later_directory_replaces_a_device() {
        let first = tempfile::tempdir().unwrap();
        let second = tempfile::tempdir().unwrap();
        for (dir, variable) in [(&first, "FROM=first"), (&second, "FROM=second")] {
            let device = serde_json::json!({"name": "all", "containerEdits": {"env": [variable]}});
            let spec = serde_json::json!({"kind": "a.example/b", "devices": [device]});
            fs::write(dir.path().join("a.json"), spec.to_string()).unwrap();
        }
        let devices = devices_of("a.example/b", &[first.path(), second.path()]).unwrap();
        assert_eq!(devices.len(), 1);
        assert_eq!(devices[0].edits().unwrap().env, [("FROM".to_owned(), "second".to_owned())]);
    }

    #[test]
    fn a_kind_without_devices_has_a_reason() {
        let dir = tempfile::tempdir().unwrap();
        assert!(matches!(devices_of("a.example/b", &[dir.path()]), Err(DeviceError::UnknownKind(_))));
        fs::write(dir.path().join("a.yaml"), "devices: [").unwrap();
        assert!(matches!(devices_of("a.example/b", &[dir.path()]), Err(DeviceError::InvalidCdi { .. })));
    }
}
