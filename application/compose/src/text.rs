//! Decodes the text files that users write.

use encoding_rs::{Encoding, UTF_8};

/// The reason why a file is not readable as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EncodingError {
    #[error("line {line} is not UTF-8: save the file as UTF-8")]
    InvalidUtf8 { line: usize },
    #[error("the file starts as UTF-16 but has invalid characters: save it as UTF-8")]
    InvalidUtf16,
    #[error("the file has NUL bytes, so it is binary, or UTF-16 without a byte order mark: save it as UTF-8")]
    NulBytes,
}

/// Decodes a file and removes its byte order mark. The file must be UTF-8, unless the mark says that it is UTF-16, which
/// is what PowerShell's `>` writes.
///
/// # Errors
/// If the bytes are not valid in that encoding. They are never replaced, because they may be part of a password.
pub fn decode_text(bytes: &[u8]) -> Result<String, EncodingError> {
    // ASCII text in unmarked UTF-16 is also valid UTF-8, and would fail later with a confusing syntax error.
    if bytes.iter().take(2).any(|byte| *byte == 0) {
        return Err(EncodingError::NulBytes);
    }
    let (encoding, mark_length) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    let content = &bytes[mark_length..];
    match encoding.decode_without_bom_handling_and_without_replacement(content) {
        Some(text) => Ok(text.into_owned()),
        None if encoding == UTF_8 => {
            let valid = &content[..Encoding::utf8_valid_up_to(content)];
            Err(EncodingError::InvalidUtf8 { line: valid.split(|byte| *byte == b'\n').count() })
        }
        None => Err(EncodingError::InvalidUtf16),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "apiVersion: v1\nkind: Ä\n";

    fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    #[test]
    fn a_marked_file_reads_like_a_clean_one() {
        for text in [TEXT, ""] {
            let marked = format!("\u{feff}{text}");
            for bytes in
                [text.into(), utf16(&marked, u16::to_le_bytes), utf16(&marked, u16::to_be_bytes), marked.into_bytes()]
            {
                assert_eq!(decode_text(&bytes).as_deref(), Ok(text));
            }
        }
    }

    #[test]
    fn utf16_without_a_mark_is_refused() {
        assert_eq!(decode_text(&utf16(TEXT, u16::to_le_bytes)), Err(EncodingError::NulBytes));
        assert_eq!(decode_text(&utf16(TEXT, u16::to_be_bytes)), Err(EncodingError::NulBytes));
    }

    #[test]
    fn invalid_bytes_are_never_replaced() {
        let latin = decode_text(b"a: 1\nb: caf\xe9\n").expect_err("another encoding");
        assert_eq!(latin.to_string(), "line 2 is not UTF-8: save the file as UTF-8");
        assert_eq!(decode_text(b"\xef\xbb\xbf\xe9"), Err(EncodingError::InvalidUtf8 { line: 1 }));
        assert_eq!(decode_text(b"\xff\xfe\x00\xd8a\x00"), Err(EncodingError::InvalidUtf16), "a lone surrogate");
        assert_eq!(decode_text(b"\xff\xfea\x00b"), Err(EncodingError::InvalidUtf16), "half a character");
    }
}
