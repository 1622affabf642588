//! SHA-256 digests of blobs and streams.

use ring::digest::{Context, SHA256};
use std::io::{self, Read, Write};

/// Returns the digest of a blob.
pub(super) fn digest_of(bytes: &[u8]) -> String {
    let mut hashed = Hashed::new(());
    hashed.add(bytes);
    hashed.digest()
}

/// A reader or writer that hashes all bytes that pass.
pub(super) struct Hashed<T> {
    inner: T,
    context: Context,
    length: u64,
}

impl<T> Hashed<T> {
    pub(super) fn new(inner: T) -> Self {
        Hashed { inner, context: Context::new(&SHA256), length: 0 }
    }

    /// Returns the number of bytes so far.
    pub(super) fn length(&self) -> u64 {
        self.length
    }

    /// Returns the digest of the bytes so far.
    pub(super) fn digest(&self) -> String {
        format!("sha256:{}", hex::encode(self.context.clone().finish()))
    }

    fn add(&mut self, bytes: &[u8]) {
        self.context.update(bytes);
        self.length += bytes.len() as u64;
    }
}

impl<T: Read> Read for Hashed<T> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.inner.read(buffer).inspect(|read| self.add(&buffer[..*read]))
    }
}

impl<T: Write> Write for Hashed<T> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.inner.write(bytes).inspect(|written| self.add(&bytes[..*written]))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}
