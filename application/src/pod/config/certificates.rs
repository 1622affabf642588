//! The files of `podCertificate` sources, which [`volume_content`](super::volume_content) leaves out.

use super::error::ConfigError;
use super::files::{confined_path, mode_bits};
use std::path::PathBuf;
use steersman_domain::Volume;
use steersman_domain::certificates::CertificateProjection;

/// Returns the files of one source of a volume, each with its content and mode. The key and the chain are PEM.
pub fn certificate_files(
    volume: &Volume,
    source: &CertificateProjection,
    key: &str,
    chain: &str,
) -> Result<Vec<(PathBuf, Vec<u8>, u32)>, ConfigError> {
    let mode = mode_bits(volume.projected.as_ref().and_then(|projected| projected.default_mode));
    let both = format!("{key}{chain}");
    let contents = [
        (&source.credential_bundle_path, both.as_str()),
        (&source.key_path, key),
        (&source.certificate_chain_path, chain),
    ];
    let mut files = Vec::new();
    for (path, text) in contents {
        if !path.is_empty() {
            files.push((confined_path(path)?, text.as_bytes().to_vec(), mode));
        }
    }
    Ok(files)
}
