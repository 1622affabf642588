//! Passes a pod's ingress rules to its shim, which enforces them on a host without a router.

use rustix::fs::{MemfdFlags, memfd_create};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, BufReader, Seek as _, Write as _};
use std::net::Ipv4Addr;
use std::os::fd::{AsFd as _, OwnedFd};
use steersman_domain::Uid;
use steersman_domain::network_policy::UnroutedIngress;
use steersman_network::pod_sockets::{Wanted, request_with};

#[derive(Serialize, Deserialize)]
struct Message {
    /// The address may belong to another pod by now, even one in another cluster.
    pod: Uid,
    rules: UnroutedIngress,
}

/// Sends rules to the shim at an address, without blocking. Does nothing if the pod has ended.
///
/// # Errors
/// If this process is out of descriptors, or the shim has stopped accepting connections.
pub fn set_ingress_rules(address: Ipv4Addr, pod: &Uid, rules: UnroutedIngress) -> io::Result<()> {
    // The rules can be larger than a socket's buffer.
    let mut file = File::from(memfd_create("ingress-rules", MemfdFlags::CLOEXEC)?);
    file.write_all(&serde_json::to_vec(&Message { pod: pod.clone(), rules })?)?;
    file.rewind()?;
    match request_with(address, Wanted::Filtering, Some(file.as_fd())) {
        Err(error) if error.kind() != io::ErrorKind::ConnectionRefused => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Returns the rules in a file that a shim has received, if they are meant for its pod.
pub(super) fn read(file: OwnedFd, pod: &Uid) -> io::Result<Option<UnroutedIngress>> {
    let message: Message = serde_json::from_reader(BufReader::new(File::from(file)))?;
    Ok((message.pod == *pod).then_some(message.rules))
}
