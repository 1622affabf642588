//! Decodes the frames of a SPDY/3.1 client from bytes in pieces of any size.

use super::dictionary;
use bytes::{Buf as _, Bytes, BytesMut};
use flate2::{Decompress, FlushDecompress};

/// The control bit and the version, in the first word of a control frame.
pub(super) const CONTROL: u32 = 0x8003_0000;
pub(super) const SYN_STREAM: u32 = 1;
pub(super) const SYN_REPLY: u32 = 2;
pub(super) const RST_STREAM: u32 = 3;
pub(super) const PING: u32 = 6;
pub(super) const GOAWAY: u32 = 7;
pub(super) const HEADERS: u32 = 8;
/// Flag of the last frame that one side sends on a stream.
pub(super) const FIN: u8 = 1;

const HEADER_BYTES: usize = 8;
const STREAM_MASK: u32 = 0x7fff_ffff;
/// Maximum payload of a control frame. Data frames need no limit, since they are not buffered.
pub(super) const MAX_CONTROL_BYTES: usize = 16 * 1024;
/// Maximum size of a header block after decompression. Those of kubectl have about 60 bytes.
pub(super) const MAX_HEADER_BLOCK_BYTES: usize = 16 * 1024;

/// The headers of a stream, with names in lower case.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Headers(pub(super) Vec<(String, String)>);

impl Headers {
    /// Returns the value of a header, or an empty string.
    pub(crate) fn get(&self, name: &str) -> &str {
        self.0.iter().find(|(known, _)| known == name).map_or("", |(_, value)| value)
    }
}

/// A frame or a part of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Frame {
    Open(u32, Headers),
    Data(u32, Bytes),
    /// The flag `FIN` of the preceding frame.
    End(u32),
    Reset(u32),
    Ping(u32),
}

/// A violation of the protocol, which ends the session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum DecodeError {
    #[error("a control frame does not use SPDY version 3")]
    Version,
    #[error("a control frame exceeds {MAX_CONTROL_BYTES} bytes")]
    FrameTooLarge,
    #[error("a header block exceeds {MAX_HEADER_BLOCK_BYTES} bytes")]
    HeadersTooLarge,
    #[error("a frame or its header block is malformed")]
    Malformed,
    #[error("the IDs of new streams must be odd and increase")]
    StreamId,
}

impl From<bytes::TryGetError> for DecodeError {
    fn from(_: bytes::TryGetError) -> Self {
        DecodeError::Malformed
    }
}

/// The part of the current frame that was not returned yet.
#[derive(Default)]
struct Remainder {
    stream: u32,
    data_bytes: usize,
    has_fin: bool,
}

pub(super) struct Decoder {
    buffer: BytesMut,
    remainder: Remainder,
    /// All header blocks of a session form one zlib stream.
    inflater: Decompress,
    last_stream: u32,
}

impl Decoder {
    pub(super) fn new() -> Self {
        let inflater = Decompress::new(true);
        Decoder { buffer: BytesMut::new(), remainder: Remainder::default(), inflater, last_stream: 0 }
    }

    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// Returns the next frame, or `None` if more bytes are needed.
    pub(super) fn next(&mut self) -> Result<Option<Frame>, DecodeError> {
        loop {
            let remainder = &mut self.remainder;
            if remainder.data_bytes > 0 {
                let bytes = self.buffer.split_to(remainder.data_bytes.min(self.buffer.len())).freeze();
                remainder.data_bytes -= bytes.len();
                return Ok((!bytes.is_empty()).then_some(Frame::Data(remainder.stream, bytes)));
            }
            if std::mem::take(&mut remainder.has_fin) {
                return Ok(Some(Frame::End(remainder.stream)));
            }
            let Some(mut header) = self.buffer.get(..HEADER_BYTES) else { return Ok(None) };
            let first = header.get_u32();
            let has_fin = header.get_u8() & FIN != 0;
            let length = usize::try_from(header.get_uint(3)).map_err(|_| DecodeError::Malformed)?;
            if first & !STREAM_MASK == 0 {
                self.buffer.advance(HEADER_BYTES);
                self.remainder = Remainder { stream: first, data_bytes: length, has_fin };
            } else if first & 0xffff_0000 != CONTROL {
                return Err(DecodeError::Version);
            } else if length > MAX_CONTROL_BYTES {
                return Err(DecodeError::FrameTooLarge);
            } else if self.buffer.len() < HEADER_BYTES + length {
                return Ok(None);
            } else {
                let frame = self.buffer.split_to(HEADER_BYTES + length);
                if let Some(frame) = self.control(first & 0xffff, has_fin, &frame[HEADER_BYTES..])? {
                    return Ok(Some(frame));
                }
            }
        }
    }

    /// Decodes the payload of a control frame. Returns `None` for frames without effect.
    fn control(&mut self, kind: u32, has_fin: bool, mut payload: &[u8]) -> Result<Option<Frame>, DecodeError> {
        match kind {
            SYN_STREAM => {
                let stream = payload.try_get_u32()? & STREAM_MASK;
                if stream.is_multiple_of(2) || stream <= self.last_stream {
                    return Err(DecodeError::StreamId);
                }
                self.last_stream = stream;
                // The associated stream, the priority and the credential slot come first.
                let headers = self.headers(payload.get(6..).ok_or(DecodeError::Malformed)?)?;
                self.remainder = Remainder { stream, data_bytes: 0, has_fin };
                Ok(Some(Frame::Open(stream, headers)))
            }
            SYN_REPLY | HEADERS => {
                self.remainder = Remainder { stream: payload.try_get_u32()? & STREAM_MASK, data_bytes: 0, has_fin };
                // Later blocks may refer to this one.
                self.headers(payload).map(|_| None)
            }
            RST_STREAM => Ok(Some(Frame::Reset(payload.try_get_u32()? & STREAM_MASK))),
            PING => Ok(Some(Frame::Ping(payload.try_get_u32()?))),
            _ => Ok(None),
        }
    }

    fn headers(&mut self, compressed: &[u8]) -> Result<Headers, DecodeError> {
        let block = self.inflate(compressed)?;
        let mut rest = &block[..];
        let count = rest.try_get_u32()?;
        let mut text = || -> Result<String, DecodeError> {
            let length = rest.try_get_u32()? as usize;
            let text = rest.split_off(..length).ok_or(DecodeError::Malformed)?;
            Ok(String::from_utf8_lossy(text).into_owned())
        };
        let pairs = (0..count).map(|_| Ok((text()?.to_ascii_lowercase(), text()?)));
        pairs.collect::<Result<_, DecodeError>>().map(Headers)
    }

    fn inflate(&mut self, mut compressed: &[u8]) -> Result<Vec<u8>, DecodeError> {
        let mut block = Vec::with_capacity(MAX_HEADER_BLOCK_BYTES + 1);
        while !compressed.is_empty() {
            let before = self.inflater.total_in();
            let result = self.inflater.decompress_vec(compressed, &mut block, FlushDecompress::Sync);
            let read = usize::try_from(self.inflater.total_in() - before).map_err(|_| DecodeError::Malformed)?;
            compressed = compressed.get(read..).ok_or(DecodeError::Malformed)?;
            match result {
                _ if block.len() > MAX_HEADER_BLOCK_BYTES => return Err(DecodeError::HeadersTooLarge),
                Err(error) if error.needs_dictionary() == Some(dictionary::ID) => {
                    self.inflater.set_dictionary(&dictionary::bytes()).map_err(|_| DecodeError::Malformed)?;
                }
                Ok(_) if read > 0 => {}
                Ok(_) | Err(_) => return Err(DecodeError::Malformed),
            }
        }
        Ok(block)
    }
}
