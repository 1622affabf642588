//! PEM blocks (RFC 7468).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::collections::BTreeSet;
use std::fmt;

/// The label of a block with an X.509 certificate.
pub const CERTIFICATE: &str = "CERTIFICATE";
const LINE_CHARS: usize = 64;

/// One block. It is displayed without its headers.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PemBlock {
    /// The words after `BEGIN`.
    pub label: String,
    /// True if the block has lines such as `Proc-Type: 4,ENCRYPTED`.
    pub has_headers: bool,
    /// The decoded content.
    pub der: Vec<u8>,
}

impl PemBlock {
    /// Creates a block with a certificate.
    pub fn certificate(der: &[u8]) -> Self {
        PemBlock { label: CERTIFICATE.into(), has_headers: false, der: der.to_vec() }
    }

    /// Returns the blocks in a string. As in Go, malformed blocks and any text between blocks are skipped.
    pub fn all(text: &str) -> Vec<Self> {
        let mut blocks = Vec::new();
        let mut open_label = None;
        let mut has_headers = false;
        let mut base64 = String::new();
        for line in text.lines().map(str::trim_end) {
            if let Some(label) = label_after("-----BEGIN ", line) {
                open_label = Some(label);
                has_headers = false;
                base64.clear();
            } else if let Some(label) = label_after("-----END ", line) {
                if open_label.take() == Some(label)
                    && let Ok(der) = STANDARD.decode(&base64)
                {
                    blocks.push(PemBlock { label: label.into(), has_headers, der });
                }
            } else if line.contains(':') {
                has_headers = true;
            } else {
                base64.extend(line.split_whitespace());
            }
        }
        blocks
    }
}

fn label_after<'a>(marker: &str, line: &'a str) -> Option<&'a str> {
    line.strip_prefix(marker)?.strip_suffix("-----")
}

impl fmt::Display for PemBlock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let base64 = STANDARD.encode(&self.der);
        writeln!(f, "-----BEGIN {}-----", self.label)?;
        for at in (0..base64.len()).step_by(LINE_CHARS) {
            writeln!(f, "{}", &base64[at..base64.len().min(at + LINE_CHARS)])?;
        }
        writeln!(f, "-----END {}-----", self.label)
    }
}

/// Returns the distinct certificates in these strings, in order, without headers or comments.
pub fn distinct_certificates<'a>(texts: impl IntoIterator<Item = &'a str>) -> String {
    let mut seen = BTreeSet::new();
    let mut joined = String::new();
    for block in texts.into_iter().flat_map(PemBlock::all) {
        if block.label == CERTIFICATE && seen.insert(block.der.clone()) {
            joined.push_str(&block.to_string());
        }
    }
    joined
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_and_malformed_blocks_are_skipped() {
        let long = PemBlock::certificate(&[7; 100]);
        let text = format!(
            "subject: a\n{long}-----BEGIN CERTIFICATE-----\n!\n-----END CERTIFICATE-----\n\
             -----BEGIN KEY-----\r\nProc-Type: 4\r\n\r\nYQ==\r\n-----END KEY-----\r\n-----BEGIN A-----\n-----END B-----"
        );
        let key = PemBlock { label: "KEY".into(), has_headers: true, der: b"a".to_vec() };
        assert_eq!(PemBlock::all(&text), [long.clone(), key]);
        assert_eq!(long.to_string().lines().map(str::len).collect::<Vec<_>>(), [27, 64, 64, 8, 25]);
        assert_eq!(distinct_certificates([text.as_str(), text.as_str()]), long.to_string());
    }
}
