//! Signatures of DNS messages with a shared key (RFC 8945).

use super::DnsError;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use dns_wire::base::iana::{Class, TsigRcode};
use dns_wire::base::message_builder::AdditionalBuilder;
use dns_wire::base::{Header, HeaderCounts, Message, Name, Ttl};
use dns_wire::rdata::tsig::{Time48, Tsig};
use ring::hmac;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::str::FromStr;

/// The reason why no part of a request can fail to fit.
pub(super) const FITS: &str = "a few names and a digest fit into a message";
/// The seconds by which the clocks may differ, as the RFC recommends.
const FUDGE: u16 = 300;

/// A key for TSIG, parsed from the statement `key` of BIND, as `tsig-keygen` prints it.
#[derive(Clone, PartialEq, Eq)]
pub struct TsigKey {
    /// In lower case, as signatures cover it.
    name: Name<Vec<u8>>,
    algorithm_name: Name<Vec<u8>>,
    algorithm: hmac::Algorithm,
    secret: Vec<u8>,
}

impl fmt::Debug for TsigKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TsigKey").field("name", &self.name).finish_non_exhaustive()
    }
}

impl Serialize for TsigKey {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let algorithm = self.algorithm_name.to_string();
        let algorithm = algorithm.trim_end_matches('.');
        let secret = STANDARD.encode(&self.secret);
        let text = format!("key \"{}\" {{ algorithm {algorithm}; secret \"{secret}\"; }};", self.name);
        serializer.serialize_str(&text)
    }
}

impl<'de> Deserialize<'de> for TsigKey {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

/// The reason why a text is no [`TsigKey`]. It never quotes the text.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidTsigKey {
    /// The text is not one statement `key`.
    #[error(
        "the file must contain exactly one key in tsig-keygen format: key \"NAME\" {{ algorithm hmac-sha256; secret \
         \"BASE64\"; }};"
    )]
    Syntax,
    /// The algorithm is not supported.
    #[error("the algorithm must be hmac-sha256, hmac-sha384 or hmac-sha512")]
    Algorithm,
    /// The secret is not base64.
    #[error("the secret must be base64")]
    Secret,
}

impl FromStr for TsigKey {
    type Err = InvalidTsigKey;

    fn from_str(text: &str) -> Result<Self, InvalidTsigKey> {
        let lines = text.lines().map(str::trim).filter(|line| !line.starts_with('#') && !line.starts_with("//"));
        let words = lines.flat_map(|line| line.split([' ', '\t', '"', '{', '}', ';']));
        let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
        let (["key", name, "algorithm", algorithm, "secret", secret]
        | ["key", name, "secret", secret, "algorithm", algorithm]) = words[..]
        else {
            return Err(InvalidTsigKey::Syntax);
        };
        let algorithm_name = algorithm.to_lowercase();
        let algorithm = match algorithm_name.as_str() {
            "hmac-sha256" => hmac::HMAC_SHA256,
            "hmac-sha384" => hmac::HMAC_SHA384,
            "hmac-sha512" => hmac::HMAC_SHA512,
            _ => return Err(InvalidTsigKey::Algorithm),
        };
        Ok(TsigKey {
            name: Name::vec_from_str(&name.to_lowercase()).map_err(|_| InvalidTsigKey::Syntax)?,
            algorithm_name: Name::vec_from_str(&algorithm_name).map_err(|_| InvalidTsigKey::Algorithm)?,
            algorithm,
            secret: STANDARD.decode(secret).map_err(|_| InvalidTsigKey::Secret)?,
        })
    }
}

impl TsigKey {
    /// Adds the signature to a request, and returns its MAC.
    pub(super) fn sign(&self, message: &mut AdditionalBuilder<Vec<u8>>, now: Time48) -> Vec<u8> {
        let mut signed = message.as_slice().to_vec();
        self.append_variables(&mut signed, now, FUDGE);
        let mac = hmac::sign(&hmac::Key::new(self.algorithm, &self.secret), &signed).as_ref().to_vec();
        let id = message.header().id();
        let tsig = Tsig::new(&self.algorithm_name, now, FUDGE, mac.clone(), id, TsigRcode::NOERROR, Vec::new());
        message.push((&self.name, Class::ANY, Ttl::ZERO, tsig.expect(FITS))).expect(FITS);
        mac
    }

    /// Checks the signature of the response to a request. It covers the MAC of the request, so an old response fails.
    pub(super) fn verify(&self, response: &Message<Vec<u8>>, request_mac: &[u8]) -> Result<(), DnsError> {
        let mut section = response.additional()?;
        let (start, tsig) = loop {
            let start = section.pos();
            let record = section.next().ok_or(DnsError::Unsigned)??;
            if let Some(record) = record.into_record::<Tsig<_, _>>()? {
                break (start, record.into_data());
            }
        };
        if tsig.error() != TsigRcode::NOERROR {
            return Err(DnsError::KeyRejected(tsig.error()));
        }
        // The server has signed the message as it was before the signature was added.
        let mut message = response.as_slice()[..start].to_vec();
        Header::for_message_slice_mut(&mut message).set_id(tsig.original_id());
        HeaderCounts::for_message_slice_mut(&mut message).dec_arcount();

        let mut signed = u16::try_from(request_mac.len()).expect(FITS).to_be_bytes().to_vec();
        signed.extend_from_slice(request_mac);
        signed.extend_from_slice(&message);
        self.append_variables(&mut signed, tsig.time_signed(), tsig.fudge());
        let key = hmac::Key::new(self.algorithm, &self.secret);
        hmac::verify(&key, &signed, tsig.mac_slice()).map_err(|_| DnsError::Unsigned)
    }

    /// Appends the fields of the signature that its MAC covers (section 4.3.3).
    fn append_variables(&self, signed: &mut Vec<u8>, time: Time48, fudge: u16) {
        signed.extend_from_slice(self.name.as_slice());
        signed.extend_from_slice(&Class::ANY.to_int().to_be_bytes());
        signed.extend_from_slice(&Ttl::ZERO.as_secs().to_be_bytes());
        signed.extend_from_slice(self.algorithm_name.as_slice());
        signed.extend_from_slice(&time.into_octets());
        signed.extend_from_slice(&fudge.to_be_bytes());
        // No error, and no other data.
        signed.extend_from_slice(&[0; 4]);
    }
}
