//! Volumes on an NFS server. The kernel mounts them, so the host needs no package.

mod options;

use super::pod::Pod;
use crate::layout;
use crate::process::mount_table;
use crate::process::record::{self, VolumeFile};
use options::Options;
use rustix::io::Errno;
use std::ffi::CString;
use std::fs::DirBuilder;
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use steersman_domain::ports::RuntimeError;
use steersman_domain::{NfsVolumeSource, Str};
use steersman_network::outbound::is_host_loopback;
use tokio::net::{TcpStream, lookup_host};

/// The wait for a connection to one address of the server. The kernel would wait for minutes, and the pod could not be
/// removed meanwhile.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The reason why an export was not mounted.
#[derive(Debug, thiserror::Error)]
enum NfsError {
    #[error("cannot resolve the NFS server {server:?} on the host: {source}")]
    Unresolved { server: String, source: io::Error },
    #[error("the NFS server {0} is on the host's loopback interface, which is closed to this pod")]
    Loopback(SocketAddr),
    #[error("cannot connect to the NFS server {address}: {source}")]
    Unreachable { address: SocketAddr, source: io::Error },
    #[error("cannot mount {export}: {source}{}", remedy(*.source))]
    Rejected { export: String, source: Errno },
    #[error("the pod is terminating")]
    PodEnds,
    #[error("cannot prepare an NFS volume: {0}")]
    Host(#[from] io::Error),
}

fn remedy(error: Errno) -> &'static str {
    match error {
        Errno::NODEV => ": the host needs the nfs and nfsv4 kernel modules",
        Errno::PROTONOSUPPORT => {
            ": the server does not support this NFS version, and only version 4 is tried by default"
        }
        Errno::NOENT | Errno::ACCESS | Errno::PERM => ": check that the server exports this path to the node",
        Errno::INVAL => ": check the mountOptions, and see `dmesg` for details",
        _ => "",
    }
}

/// Mounts an export as a volume of a pod, unless it is mounted.
pub(super) async fn mount(
    pod: Arc<Pod>,
    name: &str,
    source: &NfsVolumeSource,
    options: &[Str],
) -> Result<(), RuntimeError> {
    if !layout::is_safe_name(name) {
        return Err(RuntimeError::Refused(format!("{name:?} is not a valid volume name")));
    }
    let options = Options::parse(options, source.read_only);
    try_mount(pod, name, source, options).await.map_err(|error| RuntimeError::Unavailable(error.to_string()))
}

async fn try_mount(pod: Arc<Pod>, name: &str, source: &NfsVolumeSource, options: Options) -> Result<(), NfsError> {
    let dir = pod.dir.join(layout::VOLUMES).join(name);
    // Volumes are prepared again and again while their pod runs. That must not depend on the server.
    if is_mounted(&dir)? && dir.join(layout::VOLUME).exists() {
        return Ok(());
    }
    let server = source.server.trim_matches(['[', ']']);
    let address = find_server(server, &options, pod.sandbox.is_confined()).await?;
    let export =
        if server.contains(':') { format!("[{server}]:{}", source.path) } else { format!("{server}:{}", source.path) };
    let mounted = tokio::task::spawn_blocking(move || {
        let _guard = pod.volumes.lock();
        if pod.removing.load(Ordering::Acquire) {
            return Err(NfsError::PodEnds);
        }
        let point = dir.join(layout::VOLUME_NFS);
        if !is_mounted(&dir)? {
            DirBuilder::new().recursive(true).mode(0o700).create(&point)?;
            negotiate(export, address, &options, &point)?;
        }
        Ok(record::write_json(&dir.join(layout::VOLUME), &VolumeFile::Host { path: point }, false)?)
    });
    mounted.await.map_err(io::Error::from)?
}

fn is_mounted(volume: &Path) -> io::Result<bool> {
    let point = volume.join(layout::VOLUME_NFS);
    Ok(mount_table::read()?.iter().any(|mount| mount.point == point))
}

/// Returns the first address of a server that accepts a connection.
async fn find_server(server: &str, options: &Options, is_confined: bool) -> Result<SocketAddr, NfsError> {
    let unresolved = |source: io::Error| NfsError::Unresolved { server: server.to_owned(), source };
    let addresses: Vec<SocketAddr> = lookup_host((server, options.port)).await.map_err(unresolved)?.collect();
    let mut failure = unresolved(io::ErrorKind::NotFound.into());
    for address in addresses {
        if is_confined && is_host_loopback(address.ip()) {
            return Err(NfsError::Loopback(address));
        }
        if !options.uses_tcp {
            return Ok(address);
        }
        let source = match tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
            Ok(Ok(_)) => return Ok(address),
            Ok(Err(error)) => error,
            Err(_) => io::ErrorKind::TimedOut.into(),
        };
        failure = NfsError::Unreachable { address, source };
    }
    Err(failure)
}

/// Mounts an export with the first version that the server and the kernel have. Blocks.
fn negotiate(export: String, server: SocketAddr, options: &Options, point: &Path) -> Result<(), NfsError> {
    let mut mounted = Err(Errno::PROTONOSUPPORT);
    for version in &options.versions {
        let data = CString::new(options.data(version, server)).map_err(io::Error::from)?;
        mounted = rustix::mount::mount(export.as_str(), point, "nfs", options.flags, data.as_c_str());
        if !matches!(mounted, Err(Errno::PROTONOSUPPORT | Errno::INVAL)) {
            break;
        }
    }
    mounted.map_err(|source| NfsError::Rejected { export, source })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn a_server_must_accept_connections_and_be_open_to_the_pod() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let options = Options::parse(&[format!("port={}", address.port()).into()], false);
        assert_eq!(find_server("127.0.0.1", &options, false).await.unwrap(), address);
        assert!(matches!(find_server("127.0.0.1", &options, true).await, Err(NfsError::Loopback(_))));

        // This socket holds a port, and does not listen.
        let closed = tokio::net::TcpSocket::new_v4().unwrap();
        closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let options = Options::parse(&[format!("port={}", closed.local_addr().unwrap().port()).into()], false);
        assert!(matches!(find_server("127.0.0.1", &options, false).await, Err(NfsError::Unreachable { .. })));
    }
}
