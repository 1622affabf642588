//! Streamed responses, such as watches and logs.

use crate::errors::{Error, Result};
use crate::ports::ByteStream;
use futures_util::StreamExt as _;

/// Maximum length of a watch line in bytes: an object of the largest size with its table row.
const MAX_LINE_BYTES: usize = 16 * 1024 * 1024;

/// A response that is read line by line.
pub struct Lines {
    body: ByteStream,
    buffer: Vec<u8>,
    ended: bool,
}

impl Lines {
    pub(super) fn new(body: ByteStream) -> Self {
        Lines { body, buffer: Vec::new(), ended: false }
    }

    /// Returns the next line without its line feed, or `None` at the end. Cancel safe.
    ///
    /// # Errors
    /// When the connection breaks.
    pub async fn next(&mut self) -> Result<Option<Vec<u8>>> {
        let mut searched = 0;
        loop {
            if let Some(at) = self.buffer[searched..].iter().position(|byte| *byte == b'\n') {
                let rest = self.buffer.split_off(searched + at + 1);
                let mut line = std::mem::replace(&mut self.buffer, rest);
                line.pop();
                return Ok(Some(line));
            }
            searched = self.buffer.len();
            if self.ended {
                return Ok((!self.buffer.is_empty()).then(|| std::mem::take(&mut self.buffer)));
            }
            if searched > MAX_LINE_BYTES {
                return Err(Error::InvalidResponse(format!(
                    "a line of the response is longer than {MAX_LINE_BYTES} bytes"
                )));
            }
            match self.body.next().await {
                None => self.ended = true,
                Some(data) => self.buffer.extend_from_slice(&data?),
            }
        }
    }
}
