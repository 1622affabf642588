//! Frames of text lines: length, checksum, then the lines. Such a file is readable with any text
//! tool, and torn or damaged frames are detected. A line never contains a line break, so content
//! cannot look like a frame.

/// Length of the header: `frame LENGTH CHECKSUM`, both in hexadecimal, and a line break.
pub(crate) const HEADER_LEN: usize = 24;

fn checksum(header: &[u8], body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(header);
    hasher.update(body);
    hasher.finalize()
}

/// Reserves space for a frame header, after which lines can be appended.
pub(crate) fn begin(buffer: &mut Vec<u8>) {
    buffer.clear();
    buffer.resize(HEADER_LEN, b' ');
}

/// Fills in the header for the lines after it.
pub(crate) fn finish(buffer: &mut [u8]) {
    let (header, body) = buffer.split_at_mut(HEADER_LEN);
    let length = format!("frame {:08x} ", body.len());
    let text = format!("{length}{:08x}\n", checksum(length.as_bytes(), body));
    header.copy_from_slice(text.as_bytes());
}

/// Content at an offset of a file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum FrameRead<'a> {
    /// End of the file or of its written part: zeros are preallocated space.
    End,
    /// A valid frame: its lines, with their line breaks.
    Frame(&'a [u8]),
    /// Invalid data.
    Invalid,
}

/// Returns the length of a frame's body from its header.
pub(crate) fn body_len(header: &[u8]) -> Option<usize> {
    let digits = std::str::from_utf8(header.strip_prefix(b"frame ")?.get(..8)?).ok()?;
    usize::from_str_radix(digits, 16).ok()
}

/// Returns the content at an offset where a frame is expected.
pub(crate) fn read_at(bytes: &[u8], position: usize) -> FrameRead<'_> {
    let rest = &bytes[position.min(bytes.len())..];
    if rest.iter().all(|byte| *byte == 0) {
        return FrameRead::End;
    }
    let body = rest
        .get(..HEADER_LEN)
        .and_then(body_len)
        .and_then(|length| rest.get(HEADER_LEN..HEADER_LEN.checked_add(length)?));
    let Some(body) = body else { return FrameRead::Invalid };
    let sum = format!("{:08x}\n", checksum(&rest[..15], body));
    if rest[15..HEADER_LEN] == *sum.as_bytes() { FrameRead::Frame(body) } else { FrameRead::Invalid }
}

/// Returns whether invalid data at an offset can be a torn last frame: no valid frame follows it.
pub(crate) fn can_be_torn(bytes: &[u8], position: usize) -> bool {
    let rest = bytes.get(position..).unwrap_or_default();
    let trailing =
        rest.get(..HEADER_LEN).and_then(body_len).and_then(|length| rest.get(HEADER_LEN.checked_add(length)?..));
    trailing.is_none_or(|trailing| trailing.iter().all(|byte| *byte == 0)) && !has_frame_after(bytes, position)
}

/// Returns whether any valid frame starts after an offset.
fn has_frame_after(bytes: &[u8], position: usize) -> bool {
    let rest = bytes.get(position + 1..).unwrap_or_default();
    let starts = rest.windows(6).enumerate().filter(|(_, window)| *window == b"frame ");
    starts
        .map(|(offset, _)| position + 1 + offset)
        .any(|position| matches!(read_at(bytes, position), FrameRead::Frame(_)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(text: &str) -> Vec<u8> {
        let mut buffer = Vec::new();
        begin(&mut buffer);
        buffer.extend_from_slice(text.as_bytes());
        finish(&mut buffer);
        buffer
    }

    #[test]
    fn bit_flips_and_truncations_are_detected() {
        let whole = frame("{\"a\":1}\n");
        assert_eq!(read_at(&whole, 0), FrameRead::Frame(b"{\"a\":1}\n"));
        assert_eq!(read_at(&whole, whole.len()), FrameRead::End);
        assert_eq!(read_at(&[&whole[..], &[0; 9]].concat(), whole.len()), FrameRead::End);
        for position in 0..whole.len() {
            assert_eq!(
                read_at(&whole[..position], 0),
                if position == 0 { FrameRead::End } else { FrameRead::Invalid },
                "cut at {position}"
            );
            for bit in 0..8 {
                let mut damaged = whole.clone();
                damaged[position] ^= 1 << bit;
                assert_eq!(read_at(&damaged, 0), FrameRead::Invalid, "bit {bit} of byte {position}");
            }
        }
    }

    #[test]
    fn a_valid_frame_after_damage_is_found() {
        let one = frame("1\n");
        let other = frame("2\n");
        let mut both = [one.clone(), other].concat();
        both[HEADER_LEN] = b'x';
        assert!(has_frame_after(&both, 0));
        assert!(!has_frame_after(&both, one.len()));
        assert!(!has_frame_after(&one, 0));
        // Two damaged frames cannot come from one torn write.
        both[one.len() + HEADER_LEN] = b'x';
        assert!(!can_be_torn(&both, 0) && can_be_torn(&both, one.len()));
        let room = [&one[..HEADER_LEN + 1], &[0; 99]].concat();
        assert!(can_be_torn(&room, 0));
    }
}
