//! A gzip encoder that stops compressing while the data does not shrink.
//!
//! Volumes are often full of photos, video and other compressed files. Deflating those costs more CPU time than all the
//! rest of a backup, and saves nothing.

use flate2::{Compress, Compression, Crc, FlushCompress, Status};
use std::io::{self, Write};

/// A header without a name or a time.
const HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff];
/// The amount of input on which compression is tried.
const SAMPLE_BYTES: usize = 128 * 1024;
/// The amount of input that is stored as it is after a sample that did not shrink. Samples then take 3% of such data.
const STORED_BYTES: usize = 32 * SAMPLE_BYTES;
/// The most that one stored deflate block can hold.
const MAX_BLOCK_BYTES: usize = u16::MAX as usize;
const OUTPUT_BYTES: usize = 64 * 1024;

pub(super) struct GzipWriter<W: Write> {
    to: W,
    deflate: Compress,
    crc: Crc,
    output: Vec<u8>,
    mode: Mode,
}

enum Mode {
    /// Compressing a sample, of which `input` bytes have so far become `output` bytes.
    Sampling { input: usize, output: usize },
    /// Storing this many more bytes.
    Storing(usize),
}

impl<W: Write> GzipWriter<W> {
    pub(super) fn new(mut to: W) -> io::Result<Self> {
        to.write_all(&HEADER)?;
        let deflate = Compress::new(Compression::fast(), false);
        let mode = Mode::Sampling { input: 0, output: 0 };
        Ok(GzipWriter { to, deflate, crc: Crc::new(), output: Vec::with_capacity(OUTPUT_BYTES), mode })
    }

    /// Compresses all of `data`, and returns the number of bytes that this wrote.
    fn compress(&mut self, mut data: &[u8], flush: FlushCompress) -> io::Result<usize> {
        let mut written = 0;
        loop {
            let before = self.deflate.total_in();
            self.output.clear();
            let status = self.deflate.compress_vec(data, &mut self.output, flush).map_err(io::Error::other)?;
            data = &data[(self.deflate.total_in() - before) as usize..];
            self.to.write_all(&self.output)?;
            written += self.output.len();
            let has_room_left = self.output.len() < self.output.capacity();
            if status == Status::StreamEnd || (data.is_empty() && has_room_left && flush != FlushCompress::Finish) {
                return Ok(written);
            }
        }
    }

    /// Writes a stored block. The stream is at a byte boundary after a sample's flush, and after each such block.
    fn store(&mut self, data: &[u8]) -> io::Result<()> {
        let length = u16::try_from(data.len()).map_err(io::Error::other)?;
        self.output.clear();
        self.output.push(0);
        self.output.extend(length.to_le_bytes().into_iter().chain((!length).to_le_bytes()));
        self.output.extend_from_slice(data);
        self.to.write_all(&self.output)
    }

    pub(super) fn finish(mut self) -> io::Result<W> {
        self.compress(&[], FlushCompress::Finish)?;
        self.to.write_all(&[self.crc.sum().to_le_bytes(), self.crc.amount().to_le_bytes()].concat())?;
        Ok(self.to)
    }
}

impl<W: Write> Write for GzipWriter<W> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let taken = match self.mode {
            Mode::Storing(left) => {
                let block = &data[..data.len().min(left).min(MAX_BLOCK_BYTES)];
                self.store(block)?;
                let left = left - block.len();
                self.mode = if left > 0 { Mode::Storing(left) } else { Mode::Sampling { input: 0, output: 0 } };
                block
            }
            Mode::Sampling { input, output } => {
                let part = &data[..data.len().min(SAMPLE_BYTES - input)];
                let input = input + part.len();
                let is_complete = input == SAMPLE_BYTES;
                let output = output
                    + self.compress(part, if is_complete { FlushCompress::Sync } else { FlushCompress::None })?;
                self.mode = if !is_complete {
                    Mode::Sampling { input, output }
                } else if output < input - input / 20 {
                    Mode::Sampling { input: 0, output: 0 }
                } else {
                    // The compressor never sees the stored bytes, so it must not refer back past them.
                    self.deflate.reset();
                    Mode::Storing(STORED_BYTES)
                };
                part
            }
        };
        self.crc.update(taken);
        Ok(taken.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::read::GzDecoder;
    use std::io::Read as _;
    use xxhash_rust::xxh3::xxh3_64;

    fn noise(bytes: usize) -> Vec<u8> {
        (0..bytes as u64 / 8).flat_map(|number| xxh3_64(&number.to_le_bytes()).to_le_bytes()).collect()
    }

    /// Returns the size of the archive, after checking that it decodes to the input.
    fn round_trip(data: &[u8], chunk_bytes: usize) -> usize {
        let mut writer = GzipWriter::new(Vec::new()).expect("in memory");
        data.chunks(chunk_bytes).for_each(|chunk| writer.write_all(chunk).expect("in memory"));
        let archive = writer.finish().expect("in memory");
        let mut decoded = Vec::new();
        GzDecoder::new(&archive[..]).read_to_end(&mut decoded).expect("valid gzip");
        assert!(decoded == data, "{} bytes in chunks of {chunk_bytes}", data.len());
        archive.len()
    }

    #[test]
    fn text_shrinks_again_after_incompressible_data() {
        let text = b"INSERT INTO orders VALUES (1, 'tea');\n".repeat(30_000);
        let random = noise(SAMPLE_BYTES * 2 + STORED_BYTES);
        let mixed = [&text[..], &random, &text, &random[..SAMPLE_BYTES * 3]].concat();
        for chunk_bytes in [1000, 65_536, 1 << 20] {
            assert!(round_trip(&mixed, chunk_bytes) < mixed.len() - text.len() * 3 / 2);
        }
        for length in [0, 1, SAMPLE_BYTES, SAMPLE_BYTES + 1, SAMPLE_BYTES + STORED_BYTES] {
            round_trip(&random[..length], 65_536);
        }
    }
}
