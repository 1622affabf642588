//! The authority that users import into their browsers.
//!
//! A browser would trust the cluster's CA for every site. This authority is a separate root, whose name constraints limit it
//! to `localhost`, the names below it, and the dashboard's addresses. It cross-signs the cluster's CA, so one chain serves
//! both browsers and the clients that trust `ca.crt`. Its key follows from the key of the cluster's CA, so all servers and
//! backups have it, and both are replaced together.

use super::pods::{derived_key, is_same_root};
use super::{Authority, Identity, PkiError, fingerprint_of, invalid, name, write_private};
use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, DistinguishedName, DnType, ExtendedKeyUsagePurpose,
    GeneralSubtree, IsCa, Issuer, KeyPair, KeyUsagePurpose, NameConstraints, SerialNumber,
};
use ring::rand::{SecureRandom as _, SystemRandom};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use std::fmt::Display;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use steersman_domain::certificates::PemBlock;
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

/// The file in the data directory that users import.
const ROOTS_FILE: &str = "browser-ca.crt";
/// The purpose from which the key is derived. Another text would replace that key in every cluster.
const PURPOSE: &str = "browser certificates";
const SERIAL_BYTES: usize = 16;

fn failed(error: impl Display) -> PkiError {
    invalid("browser authority")(error.to_string())
}

impl Authority {
    /// Like [`Authority::server`], with a chain that also leads to the authority for browsers.
    ///
    /// # Errors
    /// If a name is not valid in a certificate.
    pub fn browser_server(&self, names: &[&str], addresses: &[IpAddr]) -> Result<Identity, PkiError> {
        let mut identity = self.server(names, addresses)?;
        identity.certificate.push_str(&self.cross_certificate()?);
        Ok(identity)
    }

    /// Returns whether a chain (PEM) is from [`Authority::browser_server`], and from the authority that issues now.
    pub fn has_issued_for_browsers(&self, chain: &str) -> bool {
        self.has_issued(chain) && PemBlock::all(chain).len() > 1
    }

    /// Writes `browser-ca.crt`, if the authority has a directory. The certificate in the file is kept if it already
    /// covers the dashboard's `addresses`, so that users do not have to import it again.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn write_browser_roots(&self, addresses: &[IpAddr]) -> Result<(), PkiError> {
        let Some(directory) = &self.directory else { return Ok(()) };
        let path = directory.join(ROOTS_FILE);
        let stored = std::fs::read_to_string(&path).unwrap_or_default();
        let roots = PemBlock::all(&stored);
        let covered = roots.first().map(|root| permitted_addresses(&root.der)).unwrap_or_default();
        let wanted: BTreeSet<IpAddr> = addresses.iter().copied().filter(|address| !address.is_loopback()).collect();
        let addresses = if wanted.is_subset(&covered) { covered } else { wanted };
        let mut bundle = String::new();
        for secret in [self.derive_secret(PURPOSE)].into_iter().chain(self.derive_other_secret(PURPOSE)) {
            let key = derived_key(secret).map_err(failed)?;
            let fresh = root_params(&key, &addresses).self_signed(&key).map_err(failed)?;
            // Each signature is random, so a new one would make a different certificate.
            let kept = roots.iter().map(|root| root.der.as_slice()).find(|der| is_same_root(der, fresh.der()));
            bundle.push_str(&PemBlock::certificate(kept.unwrap_or(&fresh.der()[..])).to_string());
        }
        if bundle == stored { Ok(()) } else { write_private(&path, &bundle) }
    }

    /// Like [`Authority::write_browser_roots`] for the addresses that the file already covers. A cluster works without
    /// the file, so a failure, such as a full disk, is only logged.
    pub fn update_browser_roots(&self) {
        if let Err(error) = self.write_browser_roots(&[]) {
            tracing::warn!(%error, "failed to write the CA certificate for browsers");
        }
    }

    /// Returns a certificate with the name and key of the cluster's CA, signed by the authority for browsers.
    fn cross_certificate(&self) -> Result<String, PkiError> {
        let generation = self.current();
        let der = CertificateDer::from_pem_slice(generation.certificates.as_bytes()).map_err(failed)?;
        let (_, own) = parse_x509_certificate(&der).map_err(failed)?;
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        for attribute in own.subject().iter_attributes() {
            let oid: Vec<u64> = attribute.attr_type().iter().into_iter().flatten().collect();
            params.distinguished_name.push(DnType::from_oid(&oid), attribute.as_str().map_err(failed)?);
        }
        params.not_before = own.validity().not_before.to_datetime();
        params.not_after = own.validity().not_after.to_datetime();
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        // Firefox refuses a certificate if it has seen a different one with the same issuer and serial number.
        let mut serial = [0; SERIAL_BYTES];
        SystemRandom::new().fill(&mut serial).map_err(|_| failed("the system random number generator failed"))?;
        params.serial_number = Some(SerialNumber::from_slice(&serial));
        let key = derived_key(super::derive_secret(generation.issuer.key(), PURPOSE)).map_err(failed)?;
        let issuer = Issuer::new(root_params(&key, &BTreeSet::new()), key);
        Ok(params.signed_by(generation.issuer.key(), &issuer).map_err(failed)?.pem())
    }
}

/// Returns the content of the root certificate, which depends only on the arguments. Its name depends only on the key, so
/// a chain from any server leads to it.
fn root_params(key: &KeyPair, addresses: &BTreeSet<IpAddr>) -> CertificateParams {
    let id = fingerprint_of(key.public_key_raw());
    let mut params = CertificateParams::default();
    params.distinguished_name = name(&format!("steersman-browser-ca-{}", &id[..8]), None);
    params.serial_number =
        Some(SerialNumber::from_slice(&Sha256::digest(format!("{id} {addresses:?}"))[..SERIAL_BYTES]));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    // Name constraints do not cover other uses of a certificate, such as signing code or email.
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let single = |address: &IpAddr| CidrSubnet::from_addr_prefix(*address, if address.is_ipv4() { 32 } else { 128 });
    let loopback =
        [CidrSubnet::from_addr_prefix(Ipv4Addr::new(127, 0, 0, 0).into(), 8), single(&Ipv6Addr::LOCALHOST.into())];
    let subnets = loopback.into_iter().chain(addresses.iter().map(single)).map(GeneralSubtree::IpAddress);
    let permitted_subtrees = [GeneralSubtree::DnsName("localhost".into())].into_iter().chain(subnets).collect();
    params.name_constraints = Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
    params
}

/// Returns the addresses other than loopback that a root certificate (DER) permits.
fn permitted_addresses(root: &[u8]) -> BTreeSet<IpAddr> {
    let Ok((_, root)) = parse_x509_certificate(root) else { return BTreeSet::new() };
    let Ok(Some(constraints)) = root.name_constraints() else { return BTreeSet::new() };
    let addresses = constraints.value.permitted_subtrees.iter().flatten().filter_map(|subtree| {
        let GeneralName::IPAddress(with_mask) = subtree.base else { return None };
        let address = &with_mask[..with_mask.len() / 2];
        <[u8; 4]>::try_from(address).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(address).map(IpAddr::from)).ok()
    });
    addresses.filter(|address| !address.is_loopback()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::pki::roots;
    use rustls::client::WebPkiServerVerifier;
    use rustls::client::danger::ServerCertVerifier as _;
    use rustls_pki_types::{ServerName, UnixTime};
    use std::path::Path;
    use std::sync::Arc;
    use steersman_application::authority::Stage;

    /// Returns whether a client that trusts some roots accepts a new certificate for a host.
    fn is_accepted(authority: &Authority, trusted: &str, host: &str) -> bool {
        let identity = match host.parse() {
            Ok(address) => authority.browser_server(&[], &[address]),
            Err(_) => authority.browser_server(&[host], &[]),
        };
        let chain = identity.expect("issued").certificate;
        assert!(authority.has_issued_for_browsers(&chain));
        let chain: Vec<_> = CertificateDer::pem_slice_iter(chain.as_bytes()).map(|der| der.expect("PEM")).collect();
        let trusted = Arc::new(roots(trusted).expect("roots"));
        let verifier = WebPkiServerVerifier::builder_with_provider(trusted, steersman_network::tls::provider());
        let name = ServerName::try_from(host).expect("a name");
        let verifier = verifier.build().expect("a verifier");
        verifier.verify_server_cert(&chain[0], &chain[1..], &name, &[], UnixTime::now()).is_ok()
    }

    fn file(authority: &Authority, directory: &Path, addresses: &[&str]) -> String {
        let addresses: Vec<IpAddr> = addresses.iter().map(|address| address.parse().expect("an address")).collect();
        authority.write_browser_roots(&addresses).expect("written");
        std::fs::read_to_string(directory.join(ROOTS_FILE)).expect("read")
    }

    #[test]
    fn browsers_trust_the_cluster_only_for_localhost_and_the_dashboard() {
        let directory = tempfile::tempdir().expect("a folder");
        let authority = Authority::open(directory.path()).expect("an authority");
        let imported = file(&authority, directory.path(), &["192.0.2.1", "2001:db8::1"]);
        for host in ["localhost", "shop.localhost", "a.b.localhost", "127.0.0.1", "::1", "192.0.2.1", "2001:db8::1"] {
            assert!(is_accepted(&authority, &imported, host), "{host}");
            assert!(is_accepted(&authority, authority.certificate(), host), "{host}");
        }
        for host in ["example.com", "localhost.example.com", "notlocalhost", "192.0.2.2", "2001:db8::2"] {
            assert!(!is_accepted(&authority, &imported, host), "{host}");
        }
        let plain = authority.server(&["shop.localhost"], &[]).expect("issued").certificate;
        assert!(!authority.has_issued_for_browsers(&plain));
    }

    #[test]
    fn the_file_changes_only_for_a_new_address_or_a_new_authority() {
        let directory = tempfile::tempdir().expect("a folder");
        let open = || Authority::open(directory.path()).expect("an authority");
        let first = file(&open(), directory.path(), &["192.0.2.1"]);
        assert_eq!(file(&open(), directory.path(), &[]), first);
        assert_eq!(file(&open(), directory.path(), &["192.0.2.1", "127.0.0.1"]), first);
        let authority = open();
        let second = file(&authority, directory.path(), &["192.0.2.2"]);
        assert!(is_accepted(&authority, &second, "192.0.2.2") && !is_accepted(&authority, &second, "192.0.2.1"));
        assert!(is_accepted(&authority, &first, "shop.localhost"));

        let enter = |stage| authority.enter(&authority.keys_for(stage, false).expect("keys")).expect("entered");
        enter(Stage::Trusting);
        let both = std::fs::read_to_string(directory.path().join(ROOTS_FILE)).expect("read");
        assert!(both.starts_with(&second));
        enter(Stage::Issuing);
        assert!(is_accepted(&authority, &both, "192.0.2.2") && !is_accepted(&authority, &second, "192.0.2.2"));
    }
}
