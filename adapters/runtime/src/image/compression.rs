//! Decompression of layers and archives. The first bytes decide, since media types are often wrong.

use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};
use std::io::{self, BufRead, BufReader, Read};

/// Size of buffers for files of many megabytes.
pub(super) const BUFFER_BYTES: usize = 256 * 1024;

/// Returns the suffix of the media type of a layer that starts with these bytes.
pub(super) fn media_suffix(start: &[u8]) -> &'static str {
    match start {
        [0x1f, 0x8b, ..] => "+gzip",
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => "+zstd",
        _ => "",
    }
}

/// Returns the content of a stream that is plain, or compressed with gzip or zstd.
pub(super) fn decompress<'a>(source: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let mut source = BufReader::with_capacity(BUFFER_BYTES, source);
    Ok(match media_suffix(source.fill_buf()?) {
        "+gzip" => Box::new(flate2::bufread::MultiGzDecoder::new(source)),
        "+zstd" => Box::new(ZstdFrames { source, decoder: FrameDecoder::new(), is_in_frame: false }),
        _ => Box::new(source),
    })
}

/// Reads all frames of a zstd stream. Layers in the format `zstd:chunked` have one per file.
struct ZstdFrames<R> {
    source: R,
    decoder: FrameDecoder,
    is_in_frame: bool,
}

impl<R: BufRead> Read for ZstdFrames<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let invalid = |error: FrameDecoderError| io::Error::new(io::ErrorKind::InvalidData, error.to_string());
        while !buffer.is_empty() {
            if !self.is_in_frame {
                if self.source.fill_buf()?.is_empty() {
                    break;
                }
                match self.decoder.reset(&mut self.source) {
                    Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
                        length, ..
                    })) => {
                        io::copy(&mut (&mut self.source).take(length.into()), &mut io::sink())?;
                        continue;
                    }
                    other => other.map_err(invalid)?,
                }
            }
            while self.decoder.can_collect() == 0 && !self.decoder.is_finished() {
                self.decoder.decode_blocks(&mut self.source, BlockDecodingStrategy::UptoBlocks(1)).map_err(invalid)?;
            }
            let read = self.decoder.read(buffer)?;
            self.is_in_frame = read > 0;
            if read > 0 {
                return Ok(read);
            }
        }
        Ok(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ruzstd::encoding::{CompressionLevel, compress_to_vec};

    #[test]
    fn all_zstd_frames_are_read() {
        let frame = |text: &str| compress_to_vec(text.as_bytes(), CompressionLevel::Fastest);
        let skippable = vec![0x50, 0x2a, 0x4d, 0x18, 2, 0, 0, 0, 7, 7];
        let stream = [frame("one "), skippable.clone(), frame("two"), skippable].concat();
        assert_eq!(io::read_to_string(decompress(&stream[..]).unwrap()).unwrap(), "one two");
        assert!(io::read_to_string(decompress(&stream[..8]).unwrap()).is_err());
    }
}
