//! Decodes the volumes, files and devices of a service.

use crate::load::error::LoadError;
use crate::load::fields::Fields;
use crate::load::node::Node;
use crate::load::scalars::{self, parsed};
use crate::model::{BindOptions, Device, FileMount, Mount, MountKind, TmpfsOptions, VolumeOptions};

pub(super) fn mount(fields: &mut Fields<'_>) -> Result<Mount, LoadError> {
    fields.allow(&["consistency", "image"]);
    let mount = Mount {
        kind: fields.required("type", kind)?,
        source: fields.text("source")?,
        target: fields.required("target", scalars::text)?,
        read_only: fields.flag("read_only")?,
        bind: fields.nested("bind", bind)?.unwrap_or_default(),
        volume: fields.nested("volume", volume)?.unwrap_or_default(),
        tmpfs: fields.nested("tmpfs", tmpfs)?.unwrap_or_default(),
        keys: fields.keys(),
    };
    if mount.source.is_none() && matches!(mount.kind, MountKind::Bind | MountKind::Image) {
        return Err(fields.missing("source"));
    }
    Ok(mount)
}

fn kind(node: &Node) -> Result<MountKind, LoadError> {
    parsed(node, "volume, bind, tmpfs, image, npipe or cluster", |text| match text {
        "volume" => Some(MountKind::Volume),
        "bind" => Some(MountKind::Bind),
        "tmpfs" => Some(MountKind::Tmpfs),
        "image" => Some(MountKind::Image),
        "npipe" => Some(MountKind::Npipe),
        "cluster" => Some(MountKind::Cluster),
        _ => None,
    })
}

fn bind(fields: &mut Fields<'_>) -> Result<BindOptions, LoadError> {
    fields.allow(&["recursive"]);
    Ok(BindOptions {
        // Docker's default is true only if the key `bind` is written.
        create_host_path: fields.get("create_host_path", scalars::boolean)?.unwrap_or(true),
        propagation: fields.text("propagation")?,
        selinux: fields.text("selinux")?,
        keys: fields.keys(),
    })
}

fn volume(fields: &mut Fields<'_>) -> Result<VolumeOptions, LoadError> {
    fields.allow(&["labels"]);
    Ok(VolumeOptions { nocopy: fields.flag("nocopy")?, subpath: fields.text("subpath")?, keys: fields.keys() })
}

fn tmpfs(fields: &mut Fields<'_>) -> Result<TmpfsOptions, LoadError> {
    Ok(TmpfsOptions {
        size: fields.non_zero("size", scalars::bytes)?,
        mode: fields.get("mode", scalars::mode)?,
        keys: fields.keys(),
    })
}

pub(super) fn file_mount(fields: &mut Fields<'_>) -> Result<FileMount, LoadError> {
    Ok(FileMount {
        source: fields.required("source", scalars::text)?,
        target: fields.required("target", scalars::text)?,
        uid: fields.text("uid")?,
        gid: fields.text("gid")?,
        mode: fields.get("mode", scalars::mode)?,
        keys: fields.keys(),
    })
}

pub(super) fn device(fields: &mut Fields<'_>) -> Result<Device, LoadError> {
    Ok(Device {
        source: fields.text("source")?.ok_or_else(|| fields.missing("source"))?,
        target: fields.required("target", scalars::text)?,
        permissions: fields.get("permissions", permissions)?.unwrap_or_else(|| "rwm".to_owned()),
        keys: fields.keys(),
    })
}

fn permissions(node: &Node) -> Result<String, LoadError> {
    parsed(node, "letters of rwm", |text| text.chars().all(|letter| "rwm".contains(letter)).then(|| text.to_owned()))
}
