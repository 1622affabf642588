//! Certificate requests of users (PKCS #10) with their client certificates, and the requests of pods.

use super::{Authority, CERT_VALIDITY_DAYS, issued_params};
use rcgen::{DnType, ExtendedKeyUsagePurpose, SubjectPublicKeyInfo};
use std::sync::Arc;
use steersman_apiserver::access::signer::{CertificateFacts, CertificateSigner, StubError};
use steersman_apiserver::access::user::User;
use steersman_domain::Time;
use time::Duration;
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::error::X509Error;
use x509_parser::extensions::GeneralName;
use x509_parser::pem::{Pem, parse_x509_pem};
use x509_parser::prelude::FromDer as _;
use x509_parser::public_key::PublicKey;

/// Object identifier of an organization in a name.
const ORGANIZATION: [u64; 4] = [2, 5, 4, 10];

/// The subject and the key of a request whose signature is valid.
#[derive(Debug)]
pub(crate) struct SigningRequest {
    pub(crate) user: String,
    pub(crate) groups: Vec<String>,
    public_key: Vec<u8>,
}

impl SigningRequest {
    /// Parses and verifies PEM. The error is a message for the user.
    pub(crate) fn parse(pem: &[u8]) -> Result<Self, String> {
        let block =
            parse_x509_pem(pem).ok().map(|(_, block)| block).filter(|block| block.label == "CERTIFICATE REQUEST");
        let block = block.ok_or("PEM block type must be CERTIFICATE REQUEST")?;
        let (_, request) = X509CertificationRequest::from_der(&block.contents).map_err(|error| error.to_string())?;
        request.verify_signature().map_err(|error| error.to_string())?;
        let info = &request.certification_request_info;
        let user = info.subject.iter_common_name().find_map(|name| name.as_str().ok()).unwrap_or_default();
        let groups = info.subject.iter_organization().filter_map(|name| name.as_str().ok()).map(str::to_owned);
        Ok(SigningRequest {
            user: user.to_owned(),
            groups: groups.collect(),
            public_key: info.subject_pki.raw.to_vec(),
        })
    }
}

/// Reads requests, and signs them if the server has a CA key.
pub(crate) struct Signer(pub(crate) Option<Arc<Authority>>);

impl CertificateSigner for Signer {
    fn subject(&self, request: &[u8]) -> Result<User, String> {
        SigningRequest::parse(request).map(|request| User { name: request.user.into(), groups: request.groups.into() })
    }

    fn check(&self, certificates: &[u8]) -> Result<(), String> {
        check_certificates(certificates)
    }

    fn sign(&self, request: &[u8], seconds: Option<i64>) -> Result<String, String> {
        self.0.as_ref().ok_or("this server has no CA key")?.sign_client(&SigningRequest::parse(request)?, seconds)
    }

    fn inspect(&self, certificate: &[u8]) -> Option<CertificateFacts> {
        let (rest, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
        let mut facts = CertificateFacts::default();
        facts.is_authority = certificate.is_ca();
        facts.public_key = certificate.public_key().raw.to_vec();
        facts.not_before = Time::from_secs(certificate.validity().not_before.timestamp());
        facts.not_after = Time::from_secs(certificate.validity().not_after.timestamp());
        if let Some(names) = certificate.subject_alternative_name().ok()? {
            for name in &names.value.general_names {
                if let GeneralName::DNSName(name) = name {
                    facts.dns_names.push((*name).to_owned());
                }
            }
        }
        rest.is_empty().then_some(facts)
    }

    fn requested_key(&self, stub: &[u8]) -> Result<Vec<u8>, StubError> {
        requested_key(stub)
    }
}

/// Verifies the request (DER) of a pod, and returns its `SubjectPublicKeyInfo` (DER).
pub(super) fn requested_key(stub: &[u8]) -> Result<Vec<u8>, StubError> {
    let (_, request) = X509CertificationRequest::from_der(stub).map_err(|_| StubError::Malformed)?;
    let key = &request.certification_request_info.subject_pki;
    if matches!(key.parsed(), Ok(PublicKey::RSA(rsa)) if !matches!(rsa.key_size(), 3072 | 4096)) {
        return Err(StubError::KeyType);
    }
    match request.verify_signature() {
        Ok(()) => Ok(key.raw.to_vec()),
        Err(X509Error::SignatureUnsupportedAlgorithm) => Err(StubError::KeyType),
        Err(_) => Err(StubError::Signature),
    }
}

fn check_certificates(pem: &[u8]) -> Result<(), String> {
    let mut count = 0;
    for block in Pem::iter_from_buffer(pem).map_while(Result::ok) {
        if block.label != "CERTIFICATE" {
            return Err(format!("only CERTIFICATE PEM blocks are allowed, found {:?}", block.label));
        }
        block.parse_x509().map_err(|error| error.to_string())?;
        count += 1;
    }
    if count == 0 { Err("must contain at least one CERTIFICATE PEM block".into()) } else { Ok(()) }
}

impl Authority {
    /// Issues a client certificate for the user and the groups of a request, for at most a year.
    /// Its extensions are ignored. The error is a message for the user.
    pub(crate) fn sign_client(&self, request: &SigningRequest, seconds: Option<i64>) -> Result<String, String> {
        if request.user.is_empty() {
            return Err("the subject has no common name: set it to the name of the user".into());
        }
        let mut params = issued_params(&request.user, request.groups.first().map(String::as_str));
        // The library writes each type of name once, and has two ways to name this type.
        match &request.groups[..] {
            [] | [_] => {}
            [_, second] => params.distinguished_name.push(DnType::CustomDnType(ORGANIZATION.into()), second.as_str()),
            _ => return Err("the subject has more than two organizations: bind roles to fewer groups".into()),
        }
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        let key = SubjectPublicKeyInfo::from_der(&request.public_key).map_err(|error| error.to_string())?;
        let longest = Duration::days(CERT_VALIDITY_DAYS);
        let lifetime = seconds.map_or(longest, |seconds| Duration::seconds(seconds).min(longest));
        Ok(self.issue_for(lifetime, params, &key).map_err(|error| error.to_string())?.pem())
    }
}
