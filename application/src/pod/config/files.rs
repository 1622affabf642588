//! Files in volumes: keys of ConfigMaps and Secrets, and fields of the pod.

use super::downward;
use super::error::ConfigError;
use super::sources::{Sources, decode_base64};
use crate::sandbox::Budget;
use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};
use steersman_domain::ledger::Resources;
use steersman_domain::{DownwardApiVolumeFile, KeyToPath, Pod, Str};

/// Default file mode, as in Kubernetes.
const DEFAULT_MODE: i32 = 0o644;

/// Files by path, each with its content and mode.
pub(super) type Files = Vec<(PathBuf, Vec<u8>, u32)>;

/// An object whose keys become files.
pub(super) struct FileProjection<'a> {
    /// Name of the object.
    pub(super) name: &'a Str,
    /// The keys to take; empty: all.
    pub(super) items: &'a [KeyToPath],
    /// File mode of keys without their own.
    pub(super) mode: Option<i32>,
    /// True if the object and its keys may be missing.
    pub(super) optional: bool,
}

/// Returns the keys of a ConfigMap as files.
pub(super) fn config_map_files(
    namespace: &str,
    from: &FileProjection<'_>,
    sources: &Sources,
    budget: &Budget,
) -> Result<Files, ConfigError> {
    let FileProjection { name, optional, .. } = *from;
    let Some(map) = sources.config_map(namespace, name, optional)? else { return Ok(Vec::new()) };
    let content = |key: &Str| match map.binary_data.get(key) {
        Some(value) => decode_base64("ConfigMap", name, key, value).map(Some),
        None => Ok(map.data.get(key).map(|value| value.as_bytes().to_vec())),
    };
    let keys = map.data.iter().chain(map.binary_data.iter()).map(|(key, _)| key);
    files(&format!("configmap \"{name}\""), keys, content, from, budget)
}

/// Returns the keys of a Secret as files.
pub(super) fn secret_files(
    namespace: &str,
    from: &FileProjection<'_>,
    sources: &Sources,
    budget: &Budget,
) -> Result<Files, ConfigError> {
    let FileProjection { name, optional, .. } = *from;
    let Some(secret) = sources.secret(namespace, name, optional)? else { return Ok(Vec::new()) };
    let content = |key: &Str| secret.data.get(key).map(|value| decode_base64("Secret", name, key, value)).transpose();
    files(&format!("secret \"{name}\""), secret.data.iter().map(|(key, _)| key), content, from, budget)
}

/// Returns pod fields as files.
pub(super) fn downward_api_files(
    pod: &Pod,
    items: &[DownwardApiVolumeFile],
    mode: Option<i32>,
    allocatable: &Resources,
    budget: &Budget,
) -> Result<Files, ConfigError> {
    let file = |item: &DownwardApiVolumeFile| {
        let value = downward::value(pod, item, allocatable)?;
        budget.take_file(value.len())?;
        Ok((confined_path(&item.path)?, value.into_bytes(), mode_bits(item.mode.or(mode))))
    };
    items.iter().map(file).collect()
}

/// Returns the files for the keys of an object. `content` reads one key, and returns `None` if it is missing.
fn files<'a>(
    source: &str,
    keys: impl Iterator<Item = &'a Str>,
    content: impl Fn(&Str) -> Result<Option<Vec<u8>>, ConfigError>,
    from: &FileProjection<'_>,
    budget: &Budget,
) -> Result<Files, ConfigError> {
    let mut list = Vec::with_capacity(from.items.len());
    if from.items.is_empty() {
        for key in keys.collect::<BTreeSet<_>>() {
            let value = content(key)?.unwrap_or_default();
            budget.take_file(value.len())?;
            list.push((PathBuf::from(key.as_str()), value, mode_bits(from.mode)));
        }
    }
    for item in from.items {
        match content(&item.key)? {
            Some(value) => {
                budget.take_file(value.len())?;
                list.push((confined_path(&item.path)?, value, mode_bits(item.mode.or(from.mode))));
            }
            None if from.optional => {}
            None => return Err(ConfigError(format!("{source} references non-existent config key: {}", item.key))),
        }
    }
    Ok(list)
}

pub(super) fn mode_bits(mode: Option<i32>) -> u32 {
    u32::try_from(mode.unwrap_or(DEFAULT_MODE)).unwrap_or(0) & 0o777
}

/// Returns a relative path that stays inside the volume.
pub(super) fn confined_path(path: &Str) -> Result<PathBuf, ConfigError> {
    let plain = without_current_dir(path);
    let inside = !plain.as_os_str().is_empty() && plain.components().all(|c| matches!(c, Component::Normal(_)));
    if inside {
        Ok(plain)
    } else {
        Err(ConfigError(format!("{path:?} is outside its volume: use a relative path without '..'")))
    }
}

/// Returns a path without its components `.`, which charts often begin a path with.
pub(super) fn without_current_dir(path: &str) -> PathBuf {
    Path::new(path).components().filter(|part| *part != Component::CurDir).collect()
}
