//! The replacement of an [`Authority`] while it is in use. Each stage appends a [`Generation`] of keys, so that
//! everything that shares the authority sees the change.

use super::key_set::{KeySet, Pair, RotationError};
use super::{Authority, MAX_BACKDATING, PkiError, fingerprint_of, invalid};
use rcgen::{Issuer, KeyPair};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use serde::{Deserialize, Serialize};
use std::sync::OnceLock;
use steersman_application::authority::Stage;
use steersman_domain::Time;
use tokio::sync::watch;
use x509_parser::extensions::GeneralName;

/// Folder of the authority that signs the certificates between Raft members.
const MEMBERS_DIRECTORY: &str = "peers";
/// Start of the alternative names by which the certificate of an authority lists the fingerprints of its predecessors.
pub(super) const REPLACES: &str = "urn:steersman:replaces:";

/// The keys of an authority from one change to the next.
pub(super) struct Generation {
    /// The number of changes before this generation, since the authority was opened.
    number: usize,
    keys: KeySet,
    /// All trusted certificates as PEM, beginning with that of the issuer.
    pub(super) certificates: String,
    pub(super) issuer: Issuer<'static, KeyPair>,
    /// The key of the authority that is trusted and does not issue.
    pub(super) other_key: Option<KeyPair>,
    /// The subjects of the trusted certificates as DER, in the same order.
    subjects: Vec<Vec<u8>>,
    /// Earlier generations stay, since [`Authority::certificate`] lends their text.
    next: OnceLock<Box<Generation>>,
}

impl Generation {
    pub(super) fn new(keys: KeySet, number: usize) -> Result<Self, PkiError> {
        let certificates = keys.certificates();
        let issuer = Issuer::from_ca_cert_pem(&keys.issuer().certificate, parse_key(keys.issuer())?);
        let issuer = issuer.map_err(|error| invalid("ca.crt")(error.to_string()))?;
        let other_key = keys.other().map(parse_key).transpose()?;
        let subjects = each_certificate(&certificates).filter_map(|der| subject(&der)).collect();
        Ok(Generation { number, keys, certificates, issuer, other_key, subjects, next: OnceLock::new() })
    }
}

fn parse_key(pair: &Pair) -> Result<KeyPair, PkiError> {
    KeyPair::from_pem(&pair.key).map_err(|error| invalid("ca.key")(error.to_string()))
}

fn each_certificate(pem: &str) -> impl Iterator<Item = CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem.as_bytes()).map_while(Result::ok)
}

fn subject(der: &[u8]) -> Option<Vec<u8>> {
    let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
    Some(certificate.subject().as_raw().to_vec())
}

/// Returns the fingerprints of all certificates in a PEM text.
pub(crate) fn fingerprints(certificates: &str) -> Vec<String> {
    each_certificate(certificates).map(|der| fingerprint_of(&der)).collect()
}

/// Returns the fingerprints of all authorities that a cluster has had, oldest first, up to the first one in a PEM
/// text.
pub fn lineage(certificates: &str) -> Vec<String> {
    let Some(der) = each_certificate(certificates).next() else { return Vec::new() };
    let mut lineage = Vec::new();
    if let Ok((_, certificate)) = x509_parser::parse_x509_certificate(&der)
        && let Ok(Some(names)) = certificate.subject_alternative_name()
    {
        for name in &names.value.general_names {
            if let GeneralName::URI(uri) = name {
                lineage.extend(uri.strip_prefix(REPLACES).map(str::to_owned));
            }
        }
    }
    lineage.push(fingerprint_of(&der));
    lineage
}

/// Returns the fingerprint of a cluster's first authority, which identifies the cluster across replacements.
pub fn cluster_id(certificates: &str) -> String {
    lineage(certificates).into_iter().next().unwrap_or_default()
}

/// Returns whether a certificate names the first of these authorities as its issuer. Both texts are PEM.
pub fn names_issuer(certificate: &str, authorities: &str) -> bool {
    let issue = each_certificate(certificate).next().and_then(|der| Issue::of(&der));
    let issuer = each_certificate(authorities).next().and_then(|der| subject(&der));
    issue.is_some_and(|issue| Some(issue.issuer) == issuer)
}

/// The keys of a stage, as one server sends them to the others.
#[derive(Serialize, Deserialize)]
pub(crate) struct StageKeys {
    api: KeySet,
    /// The keys for the certificates between Raft members, if the servers replicate their store.
    members: Option<KeySet>,
}

/// The origin of an issued certificate.
#[derive(Debug)]
pub(crate) struct Issue {
    /// The name of the issuer as DER.
    issuer: Vec<u8>,
    /// The time of the issue. It is too late by less than an hour for certificates that last a few hours.
    at: Time,
}

impl Issue {
    /// Parses a certificate (DER).
    pub(crate) fn of(der: &[u8]) -> Option<Self> {
        let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        let at = Time::from_secs(certificate.validity().not_before.timestamp() + MAX_BACKDATING.whole_seconds());
        Some(Issue { issuer: certificate.issuer().as_raw().to_vec(), at })
    }
}

/// The status of a credential while the certificate authority is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CredentialStatus {
    /// The credential is ready for the next stage.
    Current,
    /// The credential works now. The next stage ends it, or the file that has it lacks the new authority.
    Outdated,
    /// The authority of the credential is no longer trusted.
    Retired,
}

impl Authority {
    fn generations(&self) -> impl Iterator<Item = &Generation> {
        std::iter::successors(Some(&self.first), |generation| generation.next.get().map(Box::as_ref))
    }

    pub(super) fn current(&self) -> &Generation {
        self.generations().last().unwrap_or(&self.first)
    }

    /// Returns a number that grows with each change of the keys.
    #[doc(hidden)]
    pub fn generation(&self) -> usize {
        self.current().number
    }

    /// Returns the changes of the keys. The receiver issues the certificates of this process again after each, and then
    /// calls [`Authority::confirm`]. An authority without a receiver cannot be replaced.
    #[doc(hidden)]
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// Records that all certificates of this process belong to a generation.
    #[doc(hidden)]
    pub fn confirm(&self, generation: usize) {
        self.confirmed.send_replace(generation);
    }

    pub(crate) fn is_followed(&self) -> bool {
        self.changes.receiver_count() > 0
    }

    pub(crate) fn is_confirmed(&self) -> bool {
        *self.confirmed.borrow() == self.generation()
    }

    /// Waits until all certificates of this process belong to the present keys.
    pub(crate) async fn confirmation(&self) {
        let _never_closed = self.confirmed.subscribe().wait_for(|number| *number == self.generation()).await.is_ok();
    }

    pub(crate) fn stage(&self) -> Stage {
        self.current().keys.stage()
    }

    /// Returns the time since which the new authority is trusted, as long as the old one issues.
    pub(crate) fn trusting_since(&self) -> Option<Time> {
        match self.current().keys {
            KeySet::Trusting { since, .. } => Some(since),
            KeySet::Single(_) | KeySet::Issuing { .. } => None,
        }
    }

    /// Returns the certificate of each trusted authority as PEM, beginning with the issuer.
    pub(crate) fn trusted(&self) -> impl Iterator<Item = &str> {
        let keys = &self.current().keys;
        [keys.issuer()].into_iter().chain(keys.other()).map(|pair| pair.certificate.as_str())
    }

    /// Returns whether a fingerprint is that of a trusted authority.
    #[doc(hidden)]
    pub fn trusts(&self, fingerprint: &str) -> bool {
        fingerprints(self.certificate()).iter().any(|trusted| trusted == fingerprint)
    }

    /// Returns whether a certificate (PEM) names the authority that issues now. The signature is not checked.
    #[doc(hidden)]
    pub fn has_issued(&self, certificate: &str) -> bool {
        names_issuer(certificate, self.certificate())
    }

    /// Returns the status of the verified certificate of a client.
    pub(crate) fn status_of(&self, issue: &Issue) -> CredentialStatus {
        let current = self.current();
        match (current.subjects.iter().position(|subject| *subject == issue.issuer), &current.keys) {
            (Some(_), KeySet::Trusting { since, .. }) if issue.at < *since => CredentialStatus::Outdated,
            (Some(1..), KeySet::Issuing { .. }) => CredentialStatus::Outdated,
            // The connection is older than the retirement.
            (None, _) if self.generations().any(|former| former.subjects.contains(&issue.issuer)) => {
                CredentialStatus::Retired
            }
            _ => CredentialStatus::Current,
        }
    }

    /// Returns the keys for a stage, and changes nothing.
    pub(crate) fn keys_for(&self, stage: Stage, has_members: bool) -> Result<StageKeys, RotationError> {
        let now = Time::from_secs(self.now().unix_timestamp());
        let api = self.current().keys.for_stage(stage, now)?;
        let members = match &self.directory {
            Some(directory) if has_members => KeySet::read(&directory.join(MEMBERS_DIRECTORY))?,
            _ => None,
        };
        Ok(StageKeys { api, members: members.map(|keys| keys.for_stage(stage, now)).transpose()? })
    }

    /// Stores the keys of a stage, and uses them from now on.
    pub(crate) fn enter(&self, keys: &StageKeys) -> Result<(), RotationError> {
        let _alone = self.writing.lock();
        let current = self.current();
        if !current.keys.may_become(&keys.api) {
            return Err(RotationError::OutOfOrder);
        }
        let next = Generation::new(keys.api.clone(), current.number + 1)?;
        if let Some(directory) = &self.directory {
            // The keys of the members come first, so that they are in every stage that this server reports.
            let members = directory.join(MEMBERS_DIRECTORY);
            if let Some((own, sent)) = KeySet::read(&members)?.zip(keys.members.as_ref()) {
                if !own.may_become(sent) {
                    return Err(RotationError::OutOfOrder);
                }
                // Unusable keys must not reach the disk.
                Generation::new(sent.clone(), 0)?;
                sent.write(&members)?;
            }
            keys.api.write(directory)?;
        }
        if current.keys != keys.api {
            current.next.get_or_init(|| Box::new(next));
        }
        self.update_browser_roots();
        self.changes.send_replace(());
        Ok(())
    }
}

#[cfg(test)]
mod tests;
