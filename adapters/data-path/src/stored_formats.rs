//! The files in which a data directory keeps its first node's port.
//!
//! | File | Content |
//! |---|---|
//! | `default-port` | The default of `--tunnel-port`: `0` for any free port, otherwise 6450 |
//! | `address` | The address that the last data path served |
//!
//! Releases up to 0.1.2 took a free port, so their nodes may be behind a firewall that admits the range of those ports but
//! not 6450. Their data directories get `0` on the first start.

use super::handover::DIR;
use std::fs::{self, DirBuilder};
use std::net::SocketAddr;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

const DEFAULT_PORT_FILE: &str = "default-port";
const ADDRESS_FILE: &str = "address";

/// Returns the saved default port. The first start saves it, using `initial` unless the node used to take a free port.
pub(crate) fn default_port(data_dir: &Path, initial: u16) -> u16 {
    if let Some(saved) = read(data_dir, DEFAULT_PORT_FILE).and_then(|text| text.trim().parse().ok()) {
        return saved;
    }
    let took_free_port = data_dir.join("nodes").exists() && read(data_dir, ADDRESS_FILE).is_none();
    let port = if took_free_port { 0 } else { initial };
    write(data_dir, DEFAULT_PORT_FILE, &port.to_string());
    port
}

pub(crate) fn last_address(data_dir: &Path) -> Option<SocketAddr> {
    read(data_dir, ADDRESS_FILE)?.parse().ok()
}

/// Saves the node's address. Release 0.1.5 uses port 6450 if it finds this file, so only save an address of such a node.
pub(crate) fn save_address(data_dir: &Path, address: SocketAddr) {
    write(data_dir, ADDRESS_FILE, &address.to_string());
}

fn read(data_dir: &Path, file: &str) -> Option<String> {
    fs::read_to_string(data_dir.join(DIR).join(file)).ok()
}

fn write(data_dir: &Path, file: &str, text: &str) {
    let dir = data_dir.join(DIR);
    let created = DirBuilder::new().mode(0o700).recursive(true).create(&dir);
    if let Err(error) = created.and_then(|()| fs::write(dir.join(file), text)) {
        tracing::warn!(%error, "failed to save this node's tunnel port, so the port may change after a restart");
    }
}
