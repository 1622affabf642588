//! Streamed responses, such as watches and logs.

use crate::errors::{Error, Result};
use crate::ports::ByteStream;
use futures_util::StreamExt as _;

/// The most bytes of one line to keep in memory. A watch line has at most an object of the largest size and its table row.
const MAX_LINE_BYTES: usize = 16 * 1024 * 1024;

/// A response that is read line by line.
pub struct Lines {
    body: ByteStream,
    buffer: Vec<u8>,
    ended: bool,
}

/// A line without its line feed, or a part of a very long one.
#[derive(Debug)]
pub struct Piece {
    pub bytes: Vec<u8>,
    /// False if the line continues in the next piece.
    pub ends_line: bool,
}

impl Lines {
    pub(super) fn new(body: ByteStream) -> Self {
        Lines { body, buffer: Vec::new(), ended: false }
    }

    /// Returns the next line without its line feed, or `None` at the end. Cancel safe.
    ///
    /// # Errors
    /// When the connection breaks, or the line is too long.
    pub async fn next(&mut self) -> Result<Option<Vec<u8>>> {
        match self.next_piece().await? {
            Some(Piece { ends_line: false, .. }) => {
                Err(Error::InvalidResponse(format!("a line of the response is longer than {MAX_LINE_BYTES} bytes")))
            }
            piece => Ok(piece.map(|piece| piece.bytes)),
        }
    }

    /// Like [`next`](Self::next), for logs, whose lines can have any length.
    ///
    /// # Errors
    /// When the connection breaks.
    pub async fn next_piece(&mut self) -> Result<Option<Piece>> {
        let mut searched = 0;
        loop {
            if let Some(at) = self.buffer[searched..].iter().position(|byte| *byte == b'\n') {
                let mut bytes = self.take(searched + at + 1);
                bytes.pop();
                return Ok(Some(Piece { bytes, ends_line: true }));
            }
            searched = self.buffer.len();
            if self.ended {
                return Ok((searched > 0).then(|| Piece { bytes: self.take(searched), ends_line: true }));
            }
            if searched > MAX_LINE_BYTES {
                // Keeping the last character avoids splitting it, and leaves a piece that ends the line.
                let last = (searched - 4..searched).rfind(|at| self.buffer[*at] & 0xc0 != 0x80);
                return Ok(Some(Piece { bytes: self.take(last.unwrap_or(searched - 1)), ends_line: false }));
            }
            match self.body.next().await {
                None => self.ended = true,
                Some(data) => self.buffer.extend_from_slice(&data?),
            }
        }
    }

    fn take(&mut self, count: usize) -> Vec<u8> {
        let rest = self.buffer.split_off(count);
        std::mem::replace(&mut self.buffer, rest)
    }
}
