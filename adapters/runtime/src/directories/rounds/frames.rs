//! The frames of rounds, on sockets and in files: two lengths of four bytes each, a header in JSON, and a payload.

use bytes::{Buf as _, Bytes, BytesMut};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::{self, Read, Write};

/// Maximum size of a header or a payload. The largest ones hold the extended attributes of a file.
const MAX_BYTES: usize = 16 << 20;
const PREFIX_BYTES: usize = 8;

/// Returns the error for data that breaks the format of rounds.
pub(super) fn invalid(message: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.into())
}

fn checked(length: usize) -> io::Result<usize> {
    if length > MAX_BYTES {
        return Err(invalid("a sync frame exceeds 16 MiB"));
    }
    Ok(length)
}

/// Returns the lengths of header and payload.
fn lengths(mut prefix: &[u8]) -> io::Result<(usize, usize)> {
    let header = checked(prefix.get_u32() as usize)?;
    let payload = checked(prefix.get_u32() as usize)?;
    Ok((header, payload))
}

pub(super) fn write(to: &mut (impl Write + ?Sized), header: &impl Serialize, payload: &[u8]) -> io::Result<()> {
    let mut start = vec![0; PREFIX_BYTES];
    serde_json::to_writer(&mut start, header)?;
    let header_length = checked(start.len() - PREFIX_BYTES)? as u32;
    let payload_length = checked(payload.len())? as u32;
    start[..4].copy_from_slice(&header_length.to_be_bytes());
    start[4..PREFIX_BYTES].copy_from_slice(&payload_length.to_be_bytes());
    to.write_all(&start)?;
    to.write_all(payload)
}

/// Reads a frame. Returns its header, and leaves its payload in `payload`.
pub(super) fn read<T: DeserializeOwned>(from: &mut impl Read, payload: &mut Vec<u8>) -> io::Result<T> {
    let mut prefix = [0; PREFIX_BYTES];
    fill(from, &mut prefix)?;
    let (header_length, payload_length) = lengths(&prefix)?;
    let mut header = vec![0; header_length];
    fill(from, &mut header)?;
    payload.resize(payload_length, 0);
    fill(from, payload)?;
    Ok(serde_json::from_slice(&header)?)
}

fn fill(from: &mut impl Read, buffer: &mut [u8]) -> io::Result<()> {
    from.read_exact(buffer).map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof => invalid("the sync data ended unexpectedly"),
        _ => error,
    })
}

/// Removes the first frame from a buffer, if it is complete.
pub(super) fn take<T: DeserializeOwned>(buffer: &mut BytesMut) -> io::Result<Option<(T, Bytes)>> {
    let Some(prefix) = buffer.get(..PREFIX_BYTES) else { return Ok(None) };
    let (header_length, payload_length) = lengths(prefix)?;
    if buffer.len() < PREFIX_BYTES + header_length + payload_length {
        return Ok(None);
    }
    buffer.advance(PREFIX_BYTES);
    let header = serde_json::from_slice(&buffer.split_to(header_length))?;
    Ok(Some((header, buffer.split_to(payload_length).freeze())))
}
