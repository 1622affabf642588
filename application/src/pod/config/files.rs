//! Files in volumes: keys of ConfigMaps and Secrets, and fields of the pod.

use super::downward;
use super::error::ConfigError;
use super::sources::{Sources, decode_base64};
use std::path::{Component, Path, PathBuf};
use steersman_domain::ledger::Resources;
use steersman_domain::{DownwardApiVolumeFile, KeyToPath, Map, Pod, Str};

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
) -> Result<Files, ConfigError> {
    let FileProjection { name, optional, .. } = *from;
    let Some(map) = sources.config_map(namespace, name, optional)? else { return Ok(Vec::new()) };
    let mut data: Map<Vec<u8>> = map.data.iter().map(|(k, v)| (k.clone(), v.as_bytes().to_vec())).collect();
    for (key, value) in map.binary_data.iter() {
        data.insert(key.clone(), decode_base64("ConfigMap", name, key, value)?);
    }
    files(&format!("configmap \"{name}\""), &data, from)
}

/// Returns the keys of a Secret as files.
pub(super) fn secret_files(
    namespace: &str,
    from: &FileProjection<'_>,
    sources: &Sources,
) -> Result<Files, ConfigError> {
    let FileProjection { name, optional, .. } = *from;
    let Some(secret) = sources.secret(namespace, name, optional)? else { return Ok(Vec::new()) };
    let mut data: Map<Vec<u8>> = Map::new();
    for (key, value) in secret.data.iter() {
        data.insert(key.clone(), decode_base64("Secret", name, key, value)?);
    }
    files(&format!("secret \"{name}\""), &data, from)
}

/// Returns pod fields as files.
pub(super) fn downward_api_files(
    pod: &Pod,
    items: &[DownwardApiVolumeFile],
    mode: Option<i32>,
    allocatable: &Resources,
) -> Result<Files, ConfigError> {
    let file = |item: &DownwardApiVolumeFile| {
        let value = downward::value(pod, item, allocatable)?;
        Ok((confined_path(&item.path)?, value.into_bytes(), mode_bits(item.mode.or(mode))))
    };
    items.iter().map(file).collect()
}

fn files(source: &str, data: &Map<Vec<u8>>, from: &FileProjection<'_>) -> Result<Files, ConfigError> {
    let FileProjection { items, optional, .. } = *from;
    let mode = |item_mode: Option<i32>| mode_bits(item_mode.or(from.mode));
    if items.is_empty() {
        return Ok(data.iter().map(|(key, value)| (PathBuf::from(key.as_str()), value.clone(), mode(None))).collect());
    }
    let mut list = Vec::with_capacity(items.len());
    for item in items {
        match data.get(&item.key) {
            Some(value) => list.push((confined_path(&item.path)?, value.clone(), mode(item.mode))),
            None if optional => {}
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
    let inside = !path.is_empty() && Path::new(path.as_str()).components().all(|c| matches!(c, Component::Normal(_)));
    if inside {
        Ok(PathBuf::from(path.as_str()))
    } else {
        Err(ConfigError(format!("{path:?} is outside of its volume: use a relative path without '..'")))
    }
}
