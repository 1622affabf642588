//! Stands in for `cipher.rs` without the feature `encryption`. No key can be made or read, so no store on a disk opens.

use std::io;

#[derive(Clone)]
pub(super) enum Cipher {}

pub(super) fn random<const N: usize>() -> io::Result<[u8; N]> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "this program was built without the `encryption` feature"))
}

impl Cipher {
    pub(super) fn new(_: &[u8]) -> Option<Self> {
        None
    }

    pub(super) fn seal(&self, _: &str, _: &[u8]) -> Vec<u8> {
        match *self {}
    }

    pub(super) fn open(&self, _: &str, _: &[u8]) -> Option<Vec<u8>> {
        match *self {}
    }
}
