//! Finds the data directory of the cluster's node on this machine, whose image store receives builds and pulls.

use crate::client::{Api, ClientFlags, kubeconfig_variable};
use crate::local;
use anyhow::bail;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde::Deserialize;
use std::path::{Path, PathBuf};

/// The part of an agent's `membership.json` that names its cluster.
#[derive(Deserialize)]
struct Membership {
    authority: String,
}

/// Returns the data directory of a node on this machine that belongs to the cluster of the flags. The image of a build
/// would be lost in the directory of any other cluster.
///
/// # Errors
/// When there is none.
pub fn node_dir_of(flags: &ClientFlags) -> anyhow::Result<PathBuf> {
    let cluster = Api::cluster_entry(flags)?;
    let trusted = BASE64_STANDARD.decode(cluster["certificate-authority-data"].as_str().unwrap_or_default())?;
    let trusted = String::from_utf8_lossy(&trusted);
    let listed = kubeconfig_variable::value().unwrap_or_default();
    let kubeconfigs = flags.kubeconfig.iter().cloned().chain(std::env::split_paths(&listed));
    let mut candidates: Vec<PathBuf> = kubeconfigs.filter_map(|file| file.parent().map(Path::to_owned)).collect();
    candidates.extend([local::data_dir(None), local::node_dir(None), local::default_agent_dir()].into_iter().flatten());
    match candidates.iter().find(|dir| has_node_of(dir, &trusted)) {
        // The parent of a bare file name is empty.
        Some(dir) => Ok(std::path::absolute(dir.join("."))?),
        None => bail!(
            "the cluster at {} has no node on this machine. Run this command on a node, as the user that runs steer \
             there. If the node uses a custom data directory, set STEERSMAN_DATA_DIR",
            cluster["server"].as_str().unwrap_or_default()
        ),
    }
}

/// Returns whether a data directory has a node whose authority is among some certificates.
fn has_node_of(dir: &Path, trusted: &str) -> bool {
    let authorities = match std::fs::read(dir.join("membership.json")) {
        Ok(json) => serde_json::from_slice::<Membership>(&json).map(|it| it.authority).unwrap_or_default(),
        // `steer server` has no nodes.
        Err(_) if dir.join("nodes").is_dir() => std::fs::read_to_string(dir.join("ca.crt")).unwrap_or_default(),
        Err(_) => return false,
    };
    // There are two certificates while the authority is being replaced.
    let mut certificates = authorities.split("-----END CERTIFICATE-----").map(str::trim);
    certificates.any(|certificate| !certificate.is_empty() && trusted.contains(certificate))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_of_the_same_cluster_takes_images() {
        let certificate = |text: &str| format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n");
        let server = tempfile::tempdir().unwrap();
        std::fs::write(server.path().join("ca.crt"), certificate("old") + &certificate("ours")).unwrap();
        assert!(!has_node_of(server.path(), &certificate("ours")), "a server without a node");
        std::fs::create_dir(server.path().join("nodes")).unwrap();
        assert!(has_node_of(server.path(), &certificate("ours")));
        assert!(!has_node_of(server.path(), &certificate("theirs")) && !has_node_of(server.path(), ""));

        let agent = tempfile::tempdir().unwrap();
        let membership = serde_json::json!({"authority": certificate("ours")});
        std::fs::write(agent.path().join("membership.json"), membership.to_string()).unwrap();
        assert!(has_node_of(agent.path(), &certificate("ours")) && !has_node_of(agent.path(), &certificate("theirs")));
    }
}
