//! The certificates that a registry may present, and those that are presented to it.

use super::settings::ImageSettings;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{AlertDescription, ClientConfig, Error, RootCertStore};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use steersman_network::tls::{self, Trust};

/// Has a directory for each private registry. Another one may be beside the user's `config.json`.
const DOCKER_CERTIFICATES: &str = "/etc/docker/certs.d";

/// The PEM files for one server.
pub(super) struct Certificates {
    authorities: Vec<PathBuf>,
    /// Its key has the same name, with the extension `key`.
    client: Option<PathBuf>,
}

fn files_in(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.path()).filter(|path| path.is_file()).collect();
    files.sort();
    files
}

fn read_certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let bytes = fs::read(file).map_err(|error| format!("{}: {error}", file.display()))?;
    Ok(tls::certificates(&bytes))
}

impl Certificates {
    /// Finds the files for `server`, which is `registry` or a mirror of it. A mirror is not shown the
    /// client certificate of the registry.
    pub(super) fn find(settings: &ImageSettings, registry: &str, server: &str) -> Self {
        let of_user = settings.docker_config.as_ref().map(|file| file.with_file_name("certs.d"));
        let files = |host: &str, extension: &str| {
            let directories = of_user.as_deref().into_iter().chain([Path::new(DOCKER_CERTIFICATES)]);
            let files = directories.flat_map(|directory| files_in(&directory.join(host)));
            files.filter(|file| file.extension().is_some_and(|end| end == extension)).collect::<Vec<_>>()
        };
        let mut authorities = [settings.ca_files.clone(), files(registry, "crt"), files(server, "crt")].concat();
        authorities.dedup();
        Certificates { authorities, client: files(server, "cert").into_iter().next() }
    }

    /// Returns the configuration that also trusts the authorities of the system.
    pub(super) fn tls_config(&self) -> Result<Arc<ClientConfig>, String> {
        let mut named = Vec::new();
        for file in &self.authorities {
            let found = read_certificates(file)?;
            if RootCertStore::empty().add_parsable_certificates(found.iter().cloned()).0 == 0 {
                return Err(format!("{} does not contain a PEM certificate", file.display()));
            }
            named.extend(found);
        }
        let builder = tls::client(Trust::SystemAnd(named));
        let Some(client) = &self.client else { return Ok(Arc::new(builder.with_no_client_auth())) };
        let key_file = client.with_extension("key");
        let key = PrivateKeyDer::from_pem_file(&key_file).map_err(|error| {
            format!("failed to read the private key for {} from {}: {error}", client.display(), key_file.display())
        })?;
        let config = builder.with_client_auth_cert(read_certificates(client)?, key);
        config.map(Arc::new).map_err(|error| format!("invalid client certificate {}: {error}", client.display()))
    }
}

/// Returns the reason for a failed handshake, and its remedy.
pub(super) fn explain(error: &Error) -> String {
    tls::explain(error).unwrap_or_else(|| match error {
        Error::InvalidCertificate(_) => format!("{error}: if the registry uses a private CA, set --registry-ca"),
        Error::AlertReceived(AlertDescription::CertificateRequired | AlertDescription::BadCertificate) => format!(
            "the server requires a valid client certificate: put client.cert and client.key in {DOCKER_CERTIFICATES}/HOST"
        ),
        _ => format!("TLS: {error}"),
    })
}
