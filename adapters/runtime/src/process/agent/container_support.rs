//! Detects the container features of this host, and derives the isolation settings of a pod.

use super::conditions::condition;
use super::low_ports::lowest_service_port;
use super::{Inner, kubelet_mounts};
use crate::helper::HelperTask;
use crate::id_map::IdMap;
use crate::image::LocalImages;
use crate::process::record::Isolation;
use rustix::fs::StatVfsMountFlags;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use steersman_domain::Condition;
use steersman_domain::ports::{RuntimeError, SandboxOptions};

const TUN_DEVICE: &str = "/dev/net/tun";
const NETWORK_SETTINGS: &str = "/proc/sys/net";
/// Ubuntu's switch that denies user namespaces their capabilities, except by an AppArmor profile.
const APPARMOR_RESTRICTION: &str = "/proc/sys/kernel/apparmor_restrict_unprivileged_userns";

fn check_network() -> Result<(), String> {
    if rustix::fs::statvfs(NETWORK_SETTINGS).is_ok_and(|mount| mount.f_flag.contains(StatVfsMountFlags::RDONLY)) {
        return Err(format!(
            "only pods with hostNetwork can run: {NETWORK_SETTINGS} is read-only: if steer runs in a container, start \
             the container with --privileged"
        ));
    }
    File::options().read(true).write(true).open(TUN_DEVICE).map(drop).map_err(|error| {
        format!(
            "only pods with hostNetwork can run: {TUN_DEVICE}: {error}; load the tun kernel module, and set that \
             file's mode to 666"
        )
    })
}

fn create_if_missing(file: &Path) -> io::Result<()> {
    if file.exists() { Ok(()) } else { File::options().append(true).create(true).open(file).map(drop) }
}

impl Inner {
    /// Returns whether containers can run on this host, or the reason why not. The first call probes it.
    pub(super) async fn container_support(&self, images: &LocalImages) -> &Result<(), String> {
        let probe = async || {
            let images = images.clone();
            let probed = tokio::task::spawn_blocking(move || {
                images.with_scratch(|path| images.helper().run(&HelperTask::Probe(path), None))
            });
            let is_restricted =
                !self.privileges.can_mount() && fs::read(APPARMOR_RESTRICTION).is_ok_and(|on| on.starts_with(b"1"));
            let advice = if is_restricted {
                ". AppArmor restricts user namespaces: install the Steersman package, which includes an AppArmor \
                 profile"
            } else {
                ""
            };
            probed.await.map_err(|error| error.to_string())?.map_err(|error| format!("{error}{advice}"))
        };
        self.probed.get_or_init(probe).await
    }

    pub(super) async fn container_conditions(&self, images: &LocalImages) -> Vec<Condition> {
        if let Err(reason) = self.container_support(images).await {
            return vec![condition("Containers", false, format!("pods with images cannot run: {reason}"))];
        }
        let network = check_network();
        let has_users = *images.helper().ids() != IdMap::Single;
        let users = match has_users {
            true => "containers can run as any user in their image",
            false => {
                "containers can only run as root, and programs that switch users or change file ownership will fail: \
                 install newuidmap, and give this user a range in /etc/subuid and /etc/subgid"
            }
        };
        vec![
            condition("Containers", true, "pods with images run in their own namespaces".into()),
            condition(
                "ContainerNetwork",
                network.is_ok(),
                network.err().unwrap_or_else(|| "each pod has its own network".into()),
            ),
            condition("ContainerUsers", has_users, users.into()),
        ]
    }

    /// Returns the isolation of a new pod, and prepares the host for it.
    pub(super) async fn isolation(
        &self,
        images: &LocalImages,
        options: &SandboxOptions,
    ) -> Result<Isolation, RuntimeError> {
        self.container_support(images).await.clone().map_err(RuntimeError::Refused)?;
        if options.host_network.is_none() {
            check_network().map_err(RuntimeError::Unavailable)?;
        }
        for path in &options.host_files {
            let created = kubelet_mounts::redirect(self, path).and_then(|path| create_if_missing(&path));
            created.map_err(|error| RuntimeError::Unavailable(format!("hostPath {}: {error}", path.display())))?;
        }
        Ok(Isolation { lowest_service_port: lowest_service_port(&self.privileges) })
    }
}
