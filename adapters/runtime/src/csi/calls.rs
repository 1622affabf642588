//! The calls of a plugin and of its driver, on their Unix sockets.

use super::wire::{self, Empty};
use crate::kubelet_directory::connect;
use percent_encoding::percent_decode_str;
use prost::Message;
use std::collections::BTreeMap;
use std::path::Path;
use steersman_domain::csi::{Capability, Driver, DriverError, MountRequest, Publication};
use steersman_domain::ports::{Supply, VolumeUsage, is_directory_name};
use steersman_domain::{Map, Str};
use steersman_network::grpc::{self, GrpcError};

const REGISTRATION: &str = "pluginregistration.Registration";
const NODE: &str = "csi.v1.Node";

async fn call<R: Message + Default>(
    socket: &Path,
    service: &str,
    method: &str,
    request: &impl Message,
) -> Result<R, DriverError> {
    let unavailable = |reason: String| DriverError::Unavailable(format!("{}: {reason}", socket.display()));
    let stream = connect(socket).await.map_err(|error| unavailable(error.to_string()))?;
    let uri = format!("http://localhost/{service}/{method}");
    match grpc::call(stream, &uri, &request.encode_to_vec()).await {
        Ok(response) => R::decode(response).map_err(|error| unavailable(error.to_string())),
        Err(GrpcError::Status { code, message }) => {
            Err(DriverError::Status { code, message: percent_decode_str(&message).decode_utf8_lossy().into_owned() })
        }
        Err(error) => Err(unavailable(error.to_string())),
    }
}

/// Calls a method of the node service whose response has nothing to read.
async fn command(driver: &Driver, method: &str, request: &impl Message) -> Result<(), DriverError> {
    call::<Empty>(&driver.endpoint, NODE, method, request).await.map(drop)
}

/// Returns the description of a plugin, if it is a usable CSI driver.
pub(super) async fn plugin_info(socket: &Path) -> Result<wire::PluginInfo, DriverError> {
    let info: wire::PluginInfo = call(socket, REGISTRATION, "GetInfo", &Empty {}).await?;
    let is_first_major = |version: &String| version.trim_start_matches('v').split('.').next() == Some("1");
    let problem = if info.kind != "CSIPlugin" {
        format!("only CSI drivers can register with Steersman, but this plugin has type {:?}", info.kind)
    } else if !info.supported_versions.iter().any(is_first_major) {
        format!("Steersman requires CSI version 1, but the driver supports {:?}", info.supported_versions)
    } else if !is_directory_name(&info.name) {
        format!("{:?} is not a valid driver name", info.name)
    } else {
        return Ok(info);
    };
    Err(DriverError::Unsupported(problem))
}

pub(super) async fn answer(socket: &Path, refusal: Option<&str>) -> Result<(), DriverError> {
    let error = refusal.unwrap_or_default().to_owned();
    let status = wire::RegistrationStatus { plugin_registered: refusal.is_none(), error };
    call::<Empty>(socket, REGISTRATION, "NotifyRegistrationStatus", &status).await.map(drop)
}

fn capability(capability: &wire::NodeCapability) -> Option<Capability> {
    match capability.rpc.as_ref()?.value {
        1 => Some(Capability::Stage),
        2 => Some(Capability::Usage),
        3 => Some(Capability::Expand),
        5 => Some(Capability::MultiWriter),
        6 => Some(Capability::MountGroup),
        _ => None,
    }
}

pub(super) async fn describe(name: &str, endpoint: &Path) -> Result<Driver, DriverError> {
    let info: wire::NodeInfo = call(endpoint, NODE, "NodeGetInfo", &Empty {}).await?;
    if info.node_id.is_empty() {
        return Err(DriverError::Unsupported(format!("driver {name} did not report an ID for this node")));
    }
    let served: wire::NodeCapabilities = call(endpoint, NODE, "NodeGetCapabilities", &Empty {}).await?;
    let segments = info.accessible_topology.unwrap_or_default().segments;
    Ok(Driver {
        name: name.into(),
        endpoint: endpoint.to_owned(),
        node_id: info.node_id.into(),
        max_volumes: info.max_volumes_per_node,
        topology: segments.into_iter().map(|(key, value)| (key, Str::from(value))).collect(),
        capabilities: served.capabilities.iter().filter_map(capability).collect(),
    })
}

fn texts(map: &Map<Str>) -> BTreeMap<String, String> {
    map.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect()
}

fn staging_path(volume: &Publication) -> String {
    volume.staging.as_ref().map(|path| path.display().to_string()).unwrap_or_default()
}

fn volume_capability(request: &MountRequest) -> wire::VolumeCapability {
    let mount = wire::MountVolume {
        fs_type: request.fs_type.to_string(),
        mount_flags: request.mount_flags.iter().map(Str::to_string).collect(),
        volume_mount_group: request.group.map(|group| group.to_string()).unwrap_or_default(),
    };
    wire::VolumeCapability {
        block: request.is_block.then_some(Empty {}),
        mount: (!request.is_block).then_some(mount),
        access_mode: Some(wire::Choice { value: request.mode as i32 }),
    }
}

pub(super) async fn stage(driver: &Driver, volume: &Publication, request: &MountRequest) -> Result<(), DriverError> {
    let request = wire::StageRequest {
        volume_id: volume.handle.to_string(),
        publish_context: texts(&request.publish_context),
        staging_target_path: staging_path(volume),
        volume_capability: Some(volume_capability(request)),
        secrets: texts(&request.secrets),
        volume_context: texts(&request.volume_context),
    };
    command(driver, "NodeStageVolume", &request).await
}

pub(super) async fn publish(driver: &Driver, volume: &Publication, request: &MountRequest) -> Result<(), DriverError> {
    let request = wire::PublishRequest {
        volume_id: volume.handle.to_string(),
        publish_context: texts(&request.publish_context),
        staging_target_path: staging_path(volume),
        target_path: volume.target.display().to_string(),
        volume_capability: Some(volume_capability(request)),
        readonly: request.read_only,
        secrets: texts(&request.secrets),
        volume_context: texts(&request.volume_context),
    };
    command(driver, "NodePublishVolume", &request).await
}

/// Calls `NodeUnpublishVolume` or `NodeUnstageVolume`. A volume that has been deleted must not keep its pod for ever.
pub(super) async fn undo(driver: &Driver, method: &str, volume: &Publication, path: &Path) -> Result<(), DriverError> {
    let request = wire::PathRequest { volume_id: volume.handle.to_string(), path: path.display().to_string() };
    match command(driver, method, &request).await {
        Err(error) if error.is_not_found() => Ok(()),
        result => result,
    }
}

pub(super) async fn expand(
    driver: &Driver,
    volume: &Publication,
    request: &MountRequest,
    size: i64,
) -> Result<(), DriverError> {
    let request = wire::ExpandRequest {
        volume_id: volume.handle.to_string(),
        volume_path: volume.target.display().to_string(),
        capacity_range: Some(wire::CapacityRange { required_bytes: size }),
        staging_target_path: staging_path(volume),
        volume_capability: Some(volume_capability(request)),
        secrets: texts(&request.secrets),
    };
    command(driver, "NodeExpandVolume", &request).await
}

pub(super) async fn usage(driver: &Driver, volume: &Publication) -> Result<VolumeUsage, DriverError> {
    let request = wire::PathRequest { volume_id: volume.handle.to_string(), path: volume.target.display().to_string() };
    let stats: wire::VolumeStats = call(&driver.endpoint, NODE, "NodeGetVolumeStats", &request).await?;
    let amount = |number: i64| u64::try_from(number).unwrap_or(0);
    let mut usage = VolumeUsage::default();
    for entry in stats.usage {
        let supply = Some(Supply::new(amount(entry.total), amount(entry.available)));
        if entry.unit == wire::BYTES {
            usage.size.bytes = amount(entry.used);
            usage.disk = supply;
        } else if entry.unit == wire::INODES {
            usage.size.inodes = amount(entry.used);
            usage.inodes = supply;
        }
    }
    Ok(usage)
}
