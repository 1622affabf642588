//! Prepares the host for mounts that propagate.
//!
//! The kernel propagates only below a shared mount. systemd shares all mounts of the host, and other init systems do
//! not. The node shares its own directories itself, and leaves all other mounts as they are.

use super::pod::Pod;
use super::{Inner, kubelet_mounts};
use crate::process::mount_table;
use crate::process::user_namespace::is_in_user_namespace;
use std::io;
use std::path::Path;
use steersman_domain::ports::{ContainerSpec, Mount, MountPropagation, RuntimeError};

/// Returns the propagation of a mount whose volume is at `source`. Fails if the container's mounts should reach the
/// host and cannot: a storage driver would then let pods write to the host's own disk.
pub(super) fn prepare(
    inner: &Inner,
    pod: &Pod,
    spec: &ContainerSpec,
    mount: &Mount,
    source: &Path,
) -> Result<MountPropagation, RuntimeError> {
    let Some((_, propagation)) = spec.propagation.iter().find(|(path, _)| *path == mount.path) else {
        return Ok(MountPropagation::None);
    };
    let unavailable = |error: io::Error| RuntimeError::Unavailable(format!("volume {}: {error}", source.display()));
    // In a user namespace, containers start from the mounts of their shim, which do not propagate back.
    let reaches_host = inner.privileges.can_mount() && (inner.images.is_none() || !is_in_user_namespace());
    let own_directory =
        if source.starts_with(&pod.dir) { Some(source.to_owned()) } else { kubelet_mounts::containing(inner, source) };
    if reaches_host && let Some(directory) = own_directory {
        mount_table::share(&directory).map_err(unavailable)?;
    }
    if *propagation != MountPropagation::Bidirectional {
        return Ok(*propagation);
    }
    let target = mount.path.display();
    if !reaches_host {
        return Err(RuntimeError::Refused(format!(
            "mountPath {target}: Bidirectional propagation needs steer to run as root on the host: run steer as root, \
             or remove mountPropagation"
        )));
    }
    if !mount_table::is_shared(source).map_err(unavailable)? {
        return Err(RuntimeError::Refused(format!(
            "mountPath {target}: Bidirectional propagation needs a shared mount, but {} is not on one: run `mount \
             --make-rshared /` on the host",
            source.display()
        )));
    }
    kubelet_mounts::link_on_host(inner, source);
    Ok(MountPropagation::Bidirectional)
}
