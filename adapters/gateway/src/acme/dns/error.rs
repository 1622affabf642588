//! The errors of DNS providers.

use dns_wire::base::iana::{Rcode, TsigRcode};
use dns_wire::base::wire::ParseError;
use std::io;
use std::process::ExitStatus;

/// The reason why a record was not changed.
#[derive(Debug, thiserror::Error)]
pub(in crate::acme) enum DnsError {
    #[error("failed to run the --acme-dns-program command: {0}")]
    Start(io::Error),
    #[error("the --acme-dns-program command failed with {0}")]
    Exit(ExitStatus),
    #[error("failed to communicate with the DNS server set by --acme-dns-server: {0}")]
    Connection(#[from] io::Error),
    #[error("the DNS server sent a malformed response: {0}")]
    Malformed(#[from] ParseError),
    #[error(
        "the DNS server rejected the TSIG key with {0}: check --acme-dns-key-file, and that both clocks are correct"
    )]
    KeyRejected(TsigRcode),
    #[error("the DNS server's response is not signed with the key in --acme-dns-key-file")]
    Unsigned,
    #[error(
        "the DNS server responded with {rcode} for {name}: check that it hosts that zone and allows the key to update \
         it"
    )]
    Refused { name: String, rcode: Rcode },
    #[error("the DNS server has no zone for {0}")]
    NoZone(String),
    #[error("{0} is a CNAME, which only --acme-dns-program can follow")]
    Alias(String),
    #[error("{0} is not a valid DNS name")]
    InvalidName(String),
    #[error("timed out updating the TXT record {0}")]
    TimedOut(String),
}
