//! The encodings of values in the headers of a tar archive.

use super::invalid;
use rustix::fs::Timespec;
use std::io;
use std::ops::Range;
use tar::Header;

const CHECKSUM: Range<usize> = 148..156;

/// Returns a field up to its first zero, or `None` if that is empty.
pub(super) fn text(field: &[u8]) -> Option<&[u8]> {
    field.split(|byte| *byte == 0).next().filter(|text| !text.is_empty())
}

/// Returns the path in a header.
pub(super) fn path(header: &Header) -> Vec<u8> {
    let bytes = header.as_bytes();
    let prefix = match (&bytes[257..263], &bytes[508..]) {
        // The program `star` keeps times at the end of the field.
        (b"ustar\0", b"tar\0") => text(&bytes[345..476]),
        (b"ustar\0", _) => text(&bytes[345..500]),
        // GNU's format has times here, but Go wrote a prefix until version 1.8.
        (b"ustar ", _) if number(&bytes[345..357]).and(number(&bytes[357..369])).is_err() => text(&bytes[345..500]),
        _ => None,
    };
    let name = text(&header.as_old().name).unwrap_or_default();
    prefix.map_or_else(|| name.to_vec(), |prefix| [prefix, b"/", name].concat())
}

/// Some programs add the bytes as signed numbers.
pub(super) fn has_checksum(header: &Header) -> bool {
    let mut bytes = *header.as_bytes();
    bytes[CHECKSUM].fill(b' ');
    let sum = |value: fn(u8) -> i64| bytes.into_iter().map(value).sum::<i64>();
    number(&header.as_old().cksum)
        .is_ok_and(|stated| stated == sum(i64::from) || stated == sum(|byte| byte.cast_signed().into()))
}

fn not_a_number(bytes: &[u8]) -> io::Error {
    invalid(format!("a header contains \"{}\" instead of a number", bytes[..bytes.len().min(32)].escape_ascii()))
}

/// Parses a field in octal digits or, if its first bit is set, in two's complement. An empty one is 0.
pub(super) fn number(field: &[u8]) -> io::Result<i64> {
    let parsed = match field {
        [first @ 0x80..=0xff, rest @ ..] => {
            let high = i64::from((first << 1).cast_signed() >> 1);
            rest.iter().try_fold(high, |value, byte| value.checked_mul(256)?.checked_add((*byte).into()))
        }
        _ => {
            let start = field.iter().position(|byte| !matches!(byte, 0 | b' ')).unwrap_or(field.len());
            let digits = text(&field[start..]).unwrap_or(b"0").trim_ascii_end();
            str::from_utf8(digits).ok().and_then(|digits| i64::from_str_radix(digits, 8).ok())
        }
    };
    parsed.ok_or_else(|| not_a_number(field))
}

pub(super) fn decimal<T: std::str::FromStr>(digits: &[u8]) -> io::Result<T> {
    str::from_utf8(digits).ok().and_then(|digits| digits.parse().ok()).ok_or_else(|| not_a_number(digits))
}

/// Returns the time in a record, or else that in a field. One before 1970 becomes 0, as in containerd.
pub(super) fn time(record: Option<&[u8]>, field: &[u8]) -> io::Result<Timespec> {
    let Some(record) = record else { return Ok(Timespec { tv_sec: number(field)?.max(0), tv_nsec: 0 }) };
    let mut parts = record.splitn(2, |byte| *byte == b'.');
    let tv_sec = decimal(parts.next().unwrap_or_default())?;
    let nanos: u32 = decimal(&[parts.next().unwrap_or_default(), b"000000000"].concat()[..9])?;
    Ok(if record.starts_with(b"-") { Timespec::default() } else { Timespec { tv_sec, tv_nsec: nanos.into() } })
}

/// The keys and values of a PAX header, in their order.
#[derive(Default)]
pub(super) struct Records(Vec<(Vec<u8>, Vec<u8>)>);

impl Records {
    /// Each record is `LENGTH KEY=VALUE\n`. Only the length says where it ends, since a value may have any byte.
    pub(super) fn parse(mut bytes: &[u8]) -> io::Result<Self> {
        let mut records = Vec::new();
        while !bytes.is_empty() {
            let record = bytes.iter().position(|byte| *byte == b' ').and_then(|space| {
                let (record, rest) = bytes.split_at_checked(decimal(&bytes[..space]).ok()?)?;
                let mut parts = record.get(space + 1..)?.strip_suffix(b"\n")?.splitn(2, |byte| *byte == b'=');
                bytes = rest;
                Some((parts.next()?.to_vec(), parts.next()?.to_vec()))
            });
            records.push(record.ok_or_else(|| invalid("an extended header has a malformed record"))?);
        }
        Ok(Records(records))
    }

    /// Returns the last value of a key, unless it is empty.
    pub(super) fn get(&self, key: &str) -> Option<&[u8]> {
        let (_, value) = self.0.iter().rfind(|(found, _)| found == key.as_bytes())?;
        (!value.is_empty()).then_some(value)
    }

    /// Returns the records whose keys have a prefix, without it.
    pub(super) fn with_prefix(&self, prefix: &'static str) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.0.iter().filter_map(move |(key, value)| Some((key.strip_prefix(prefix.as_bytes())?, &value[..])))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_several_encodings() {
        for (field, expected) in [
            (&b"0000644\0"[..], 0o644),
            (b"   644 \0", 0o644),
            (b"\0\0\0\0\0\0\0\0", 0),
            (b"\x80\0\0\0\0\x20\0\0", 1 << 21),
            (&[0xff; 12], -1),
        ] {
            assert_eq!(number(field).unwrap(), expected);
        }
        assert!(number(b"0000648\0").is_err() && number(&[0xbf; 12]).is_err());
    }

    #[test]
    fn records_end_by_their_length() {
        let records = Records::parse(b"16 a=\n9 path=x\n\n6 b=1\n5 b=\n").unwrap();
        assert_eq!(["a", "path", "b"].map(|key| records.get(key)), [Some(&b"\n9 path=x\n"[..]), None, None]);
        for malformed in ["7 a=1\n", "5 a=1\n", "0 a=1\n", "6 abc\n", "a=1\n"] {
            assert!(Records::parse(malformed.as_bytes()).is_err(), "{malformed:?}");
        }
    }
}
