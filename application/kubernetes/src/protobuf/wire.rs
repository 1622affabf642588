//! Protobuf wire format: a field reader and a small writer.

/// Value of a field on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WireValue<'a> {
    Varint(u64),
    Bytes(&'a [u8]),
    /// The bits of a `double`.
    Double(u64),
    /// Four bytes. Kubernetes' messages do not use them, but unknown fields must be skipped.
    Fixed,
}

/// Reads the fields of a message.
pub(super) struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    /// Returns the next field number and value, or `None` at the end.
    pub(super) fn next(&mut self) -> Result<Option<(u32, WireValue<'a>)>, &'static str> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        let key = self.varint()?;
        let number = u32::try_from(key >> 3).map_err(|_| "field number out of range")?;
        if number == 0 {
            return Err("field number 0");
        }
        let value = match key & 7 {
            0 => WireValue::Varint(self.varint()?),
            1 => WireValue::Double(self.take(8)?.iter().rfold(0, |bits, byte| bits << 8 | u64::from(*byte))),
            2 => {
                let length = usize::try_from(self.varint()?).map_err(|_| "length out of range")?;
                WireValue::Bytes(self.take(length)?)
            }
            5 => {
                self.take(4)?;
                WireValue::Fixed
            }
            _ => return Err("unknown wire type"),
        };
        Ok(Some((number, value)))
    }

    /// Returns the next number of a packed list.
    pub(super) fn next_packed(&mut self) -> Result<Option<u64>, &'static str> {
        if self.rest.is_empty() { Ok(None) } else { self.varint().map(Some) }
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], &'static str> {
        let (taken, rest) = self.rest.split_at_checked(length).ok_or("truncated field")?;
        self.rest = rest;
        Ok(taken)
    }

    fn varint(&mut self) -> Result<u64, &'static str> {
        let mut value = 0_u64;
        for shift in (0..64).step_by(7) {
            let (byte, rest) = self.rest.split_first().ok_or("truncated number")?;
            self.rest = rest;
            let bits = u64::from(byte & 0x7f);
            // The tenth byte contains the last of the 64 bits.
            if shift == 63 && bits > 1 {
                return Err("number out of range");
            }
            value |= bits << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err("number out of range")
    }
}

/// Writes a message.
#[derive(Debug, Default)]
pub(crate) struct Writer {
    bytes: Vec<u8>,
}

impl Writer {
    /// Writes a message field, filled by `fill`.
    pub(crate) fn message<T>(&mut self, number: u32, fill: impl FnOnce(&mut Writer) -> T) -> T {
        self.start_bytes(number, 0);
        let start = self.bytes.len();
        let result = fill(self);
        self.set_length(start);
        result
    }

    /// Replaces the zero before `start` with the length of what follows.
    fn set_length(&mut self, start: usize) {
        let length = self.bytes.len() - start;
        if let Ok(short @ ..0x80) = u8::try_from(length) {
            self.bytes[start - 1] = short;
        } else {
            let mut long = Writer::default();
            long.varint(length as u64);
            self.bytes.splice(start - 1..start, long.bytes);
        }
    }

    /// Lets `fill` write to the end of a buffer.
    pub(crate) fn append(out: &mut Vec<u8>, fill: impl FnOnce(&mut Writer)) {
        let mut writer = Writer { bytes: std::mem::take(out) };
        fill(&mut writer);
        *out = writer.bytes;
    }

    /// Writes the number and the length of a bytes field.
    pub(crate) fn start_bytes(&mut self, number: u32, length: usize) {
        self.varint(u64::from(number) << 3 | 2);
        self.varint(length as u64);
    }

    /// Writes a bytes field.
    pub(crate) fn bytes(&mut self, number: u32, bytes: &[u8]) {
        self.start_bytes(number, bytes.len());
        self.raw(bytes);
    }

    /// Writes a string field. An empty string is the default and is omitted.
    pub(crate) fn text(&mut self, number: u32, text: &str) {
        if !text.is_empty() {
            self.bytes(number, text.as_bytes());
        }
    }

    /// Writes a boolean field. `false` is the default and is omitted.
    pub(crate) fn flag(&mut self, number: u32, flag: bool) {
        if flag {
            self.varint(u64::from(number) << 3);
            self.varint(1);
        }
    }

    /// Writes an integer field, including zero.
    pub(crate) fn varint_field(&mut self, number: u32, value: u64) {
        self.varint(u64::from(number) << 3);
        self.varint(value);
    }

    /// Appends bytes without a field number.
    pub(crate) fn raw(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// Returns the encoded message.
    pub(crate) fn finish(self) -> Vec<u8> {
        self.bytes
    }

    fn varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.bytes.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.bytes.push(value as u8);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_round_trip() {
        let mut writer = Writer::default();
        writer.text(1, "hi");
        writer.text(2, "");
        writer.flag(300, true);
        writer.message(4, |w| w.bytes(1, &[0; 200]));
        let bytes = writer.finish();
        let mut reader = Reader::new(&bytes);
        assert_eq!(reader.next(), Ok(Some((1, WireValue::Bytes(b"hi")))));
        assert_eq!(reader.next(), Ok(Some((300, WireValue::Varint(1)))));
        assert!(matches!(reader.next(), Ok(Some((4, WireValue::Bytes(inner)))) if inner.len() == 203));
        assert_eq!(reader.next(), Ok(None));
    }

    #[test]
    fn broken_input_is_refused() {
        for bytes in [
            &[0x0a, 5, 1][..],
            &[0x08],
            &[0x08, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f],
            &[0x00, 0x00],
            &[0x0b],
            &[0x09, 1],
            &[0x0a, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01],
        ] {
            assert!(Reader::new(bytes).next().is_err(), "{bytes:?}");
        }
    }

    #[test]
    fn negative_numbers_take_ten_bytes() {
        let bytes = [0x08, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01];
        assert_eq!(Reader::new(&bytes).next(), Ok(Some((1, WireValue::Varint(u64::MAX)))));
    }
}
