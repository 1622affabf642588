//! The setting by which a node offers a device of its host to containers.

use serde::{Deserialize, Serialize};
use std::path::{Component, Path, PathBuf};
use std::str::FromStr;
use steersman_domain::{Str, names};

/// The most parts of one device. The scheduler counts the shares of a GPU in thousandths.
const MAX_COUNT: u32 = 1000;

/// Devices that a node offers as an extended resource, written as `RESOURCE[:COUNT]=SOURCE`.
///
/// | `SOURCE` | Devices |
/// |---|---|
/// | `/dev/ttyUSB0`, `/dev/dri` | one, with this file or the files of this directory |
/// | `/dev/kfd+/dev/dri` | one, with all these files |
/// | `/dev/serial/by-id/ID@/dev/zigbee` | one, which containers find at the second path |
/// | `cdi:KIND` | those of this kind in the host's CDI files |
/// | `cdi` | those whose kind is the name of the resource |
///
/// Each device counts as `COUNT` of the resource, by default 1, so that so many containers can share it.
///
/// ```
/// # use steersman_runtime::DeviceSetting;
/// let setting: DeviceSetting = "example.com/dri:4=/dev/dri".parse()?;
/// # Ok::<(), steersman_runtime::InvalidDeviceSetting>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeviceSetting {
    pub(crate) resource: Str,
    pub(crate) count: u32,
    pub(crate) source: DeviceSource,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DeviceSource {
    Files(Vec<DeviceFile>),
    /// A kind, such as `nvidia.com/gpu`.
    Cdi(String),
}

/// A device file of the host, and its path in a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DeviceFile {
    pub(crate) source: PathBuf,
    pub(crate) target: PathBuf,
}

/// The reason why a text is not a [`DeviceSetting`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidDeviceSetting {
    /// The text lacks `=`.
    #[error("expected RESOURCE[:COUNT]=SOURCE, such as example.com/stick=/dev/ttyUSB0 or nvidia.com/gpu=cdi")]
    Form,
    /// The name of the resource or the kind is invalid.
    #[error("{0:?} must have the form DOMAIN/NAME with a domain other than kubernetes.io, such as example.com/stick")]
    Name(String),
    /// The count is invalid.
    #[error("the count {0:?} must be a number from 1 to {max}", max = MAX_COUNT)]
    Count(String),
    /// A path is invalid.
    #[error("{0:?} must be `cdi`, `cdi:KIND`, or an absolute path without `..`")]
    Path(String),
}

impl FromStr for DeviceSetting {
    type Err = InvalidDeviceSetting;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (offer, source) = text.trim().split_once('=').ok_or(InvalidDeviceSetting::Form)?;
        let (resource, count) = offer.split_once(':').unwrap_or((offer, "1"));
        check_name(resource)?;
        let number = count.parse::<u32>().ok().filter(|number| (1..=MAX_COUNT).contains(number));
        let count = number.ok_or_else(|| InvalidDeviceSetting::Count(count.to_owned()))?;
        let source = if source == "cdi" {
            DeviceSource::Cdi(resource.to_owned())
        } else if let Some(kind) = source.strip_prefix("cdi:") {
            check_name(kind)?;
            DeviceSource::Cdi(kind.to_owned())
        } else {
            DeviceSource::Files(files(source)?)
        };
        Ok(DeviceSetting { resource: resource.into(), count, source })
    }
}

pub(crate) fn check_name(name: &str) -> Result<(), InvalidDeviceSetting> {
    if name.contains('/') && !name.contains("kubernetes.io/") && names::qualified_name(name).is_ok() {
        return Ok(());
    }
    Err(InvalidDeviceSetting::Name(name.to_owned()))
}

/// Parses the files of a device. The names that udev gives may have `+` and `@`, so these separate only before a slash.
fn files(text: &str) -> Result<Vec<DeviceFile>, InvalidDeviceSetting> {
    let relative = text.strip_prefix('/').ok_or_else(|| InvalidDeviceSetting::Path(text.to_owned()))?;
    let mut files = Vec::new();
    for entry in relative.split("+/") {
        let (source, target) = entry.split_once("@/").unwrap_or((entry, entry));
        files.push(DeviceFile { source: absolute(source)?, target: absolute(target)? });
    }
    Ok(files)
}

fn absolute(relative: &str) -> Result<PathBuf, InvalidDeviceSetting> {
    if relative.is_empty() || Path::new(relative).components().any(|part| part == Component::ParentDir) {
        return Err(InvalidDeviceSetting::Path(format!("/{relative}")));
    }
    Ok(Path::new("/").join(relative))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_names_files_or_a_kind() {
        let setting: DeviceSetting = "a.example/b:4=/dev/by-path/soc@0:1+2@/dev/stick+/dev/dri".parse().unwrap();
        let file = |source: &str, target: &str| DeviceFile { source: source.into(), target: target.into() };
        let files = vec![file("/dev/by-path/soc@0:1+2", "/dev/stick"), file("/dev/dri", "/dev/dri")];
        assert_eq!(
            setting,
            DeviceSetting { resource: "a.example/b".into(), count: 4, source: DeviceSource::Files(files) }
        );
        for text in ["nvidia.com/gpu=cdi", "steersman.io/gpu-milli:1000=cdi:nvidia.com/gpu"] {
            assert_eq!(text.parse::<DeviceSetting>().unwrap().source, DeviceSource::Cdi("nvidia.com/gpu".into()));
        }
    }

    #[test]
    fn errors_name_the_wrong_part() {
        for (text, expected) in [
            ("/dev/ttyUSB0", InvalidDeviceSetting::Form),
            ("stick=/dev/ttyUSB0", InvalidDeviceSetting::Name("stick".into())),
            ("kubernetes.io/a=/dev/a", InvalidDeviceSetting::Name("kubernetes.io/a".into())),
            ("a.example/b=cdi:gpu", InvalidDeviceSetting::Name("gpu".into())),
            ("a.example/b:0=/dev/a", InvalidDeviceSetting::Count("0".into())),
            ("a.example/b=ttyUSB0", InvalidDeviceSetting::Path("ttyUSB0".into())),
            ("a.example/b=/dev/a@/../b", InvalidDeviceSetting::Path("/../b".into())),
        ] {
            assert_eq!(text.parse::<DeviceSetting>(), Err(expected));
        }
    }
}
