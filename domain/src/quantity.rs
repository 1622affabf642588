//! Resource quantities in Kubernetes notation (`500m`, `1.5`, `64Mi`, `1e3`).
//!
//! The original text is kept, arithmetic uses integers, and different spellings of an amount compare equal. The grammar
//! comes from "Quantity" in the Kubernetes API reference.

use crate::Str;
use crate::entity::Omit;
use serde::de::{Deserialize, Deserializer, Error, Visitor};
use serde::ser::{Serialize, Serializer};
use std::fmt;

const NANO: i128 = 1_000_000_000;
/// The largest amount that a quantity contributes to a sum: 2^63 - 1 units.
const MAX_NANO: i128 = i64::MAX as i128 * NANO;

/// An amount of a resource. It keeps its original text, and stores the value in billionths of a unit, rounded up.
#[derive(Clone, Default)]
pub struct Quantity {
    nano: i128,
    written: Str,
}

/// An invalid quantity.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a quantity: use a number with an optional suffix, such as 500m, 2 or 64Mi")]
pub struct InvalidQuantity(pub String);

impl Quantity {
    /// Converts thousandths of a unit (millicores for CPU).
    pub fn from_milli(milli: i64) -> Self {
        let written = match milli % 1000 {
            0 => (milli / 1000).to_string(),
            _ => format!("{milli}m"),
        };
        Quantity { nano: i128::from(milli) * (NANO / 1000), written: written.into() }
    }

    /// Converts whole units (bytes for memory), written with the largest exact binary suffix.
    pub fn from_bytes(bytes: i64) -> Self {
        let mut value = bytes;
        let mut suffix = "";
        for next in ["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"] {
            if value == 0 || value % 1024 != 0 {
                break;
            }
            value /= 1024;
            suffix = next;
        }
        Quantity { nano: i128::from(bytes) * NANO, written: format!("{value}{suffix}").into() }
    }

    /// Converts whole units, written as a plain number.
    pub fn from_units(units: i64) -> Self {
        Quantity { nano: i128::from(units) * NANO, written: units.to_string().into() }
    }

    /// Parses a quantity.
    pub fn parse(text: &str) -> Result<Self, InvalidQuantity> {
        let nano = parse_nano(text.trim()).ok_or_else(|| InvalidQuantity(text.to_owned()))?;
        Ok(Quantity { nano, written: text.into() })
    }

    /// Returns thousandths of a unit, rounded up and saturating.
    pub fn milli(&self) -> i64 {
        saturate(div_ceil(self.nano, NANO / 1000))
    }

    /// Returns whole units, rounded up and saturating.
    pub fn value(&self) -> i64 {
        saturate(div_ceil(self.nano, NANO))
    }

    /// Returns the exact amount without its text. Amounts are clamped to the 64-bit maximum so that sums stay exact.
    pub fn amount(&self) -> Amount {
        Amount(self.nano.clamp(-MAX_NANO, MAX_NANO))
    }

    /// Returns whether the amount is below zero.
    pub fn is_negative(&self) -> bool {
        self.nano < 0
    }

    /// Returns the original text.
    pub fn as_str(&self) -> &str {
        if self.written.is_empty() { "0" } else { &self.written }
    }

    /// Returns the amount in the canonical notation that Kubernetes stores, which has no fraction and uses the largest
    /// exact suffix. A binary suffix stays binary, and an exponent stays an exponent. For example, `0.1` becomes
    /// `100m`, `1024Mi` becomes `1Gi`, and `1000e3` becomes `1e6`.
    #[must_use]
    pub fn canonical(&self) -> Quantity {
        let text = self.as_str();
        let decimal = Amount(self.nano).quantity();
        let units = i64::try_from(self.nano / NANO).ok().filter(|_| self.nano % NANO == 0);
        match units {
            // Amounts below 1 Ki and fractions of a byte have no binary suffix.
            Some(units) if text.ends_with('i') && units.unsigned_abs() >= 1024 => Quantity::from_bytes(units),
            _ if text.ends_with(|c: char| c.is_ascii_digit()) && text.contains(['e', 'E']) => {
                with_text(self.nano, exponential(decimal.as_str()))
            }
            _ => decimal,
        }
    }
}

/// Replaces a decimal suffix with an exponent.
fn exponential(decimal: &str) -> String {
    const EXPONENTS: [(char, &str); 9] = [
        ('n', "e-9"),
        ('u', "e-6"),
        ('m', "e-3"),
        ('k', "e3"),
        ('M', "e6"),
        ('G', "e9"),
        ('T', "e12"),
        ('P', "e15"),
        ('E', "e18"),
    ];
    let exponent = EXPONENTS.iter().find_map(|(suffix, e)| Some(format!("{}{e}", decimal.strip_suffix(*suffix)?)));
    exponent.unwrap_or_else(|| decimal.to_owned())
}

/// An exact amount for sums, in billionths of a unit; may be negative.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Amount(i128);

impl Amount {
    /// Zero.
    pub const ZERO: Amount = Amount(0);

    /// Converts whole units.
    pub const fn units(units: i64) -> Self {
        Amount(units as i128 * NANO)
    }

    /// Formats the amount like Kubernetes, with the largest exact suffix: `1500m`, `12`, `2k`.
    pub fn quantity(self) -> Quantity {
        const SUFFIXES: [&str; 9] = ["", "k", "M", "G", "T", "P", "E", "n", "u"];
        let (mut value, mut suffix) = match self.0 {
            0 => (0, 0),
            nano if nano % NANO == 0 => (nano / NANO, 0),
            nano if nano % (NANO / 1000) == 0 => return with_text(self.0, format!("{}m", nano / (NANO / 1000))),
            nano if nano % 1000 == 0 => (nano / 1000, 8),
            nano => (nano, 7),
        };
        while value != 0 && value % 1000 == 0 && suffix < 6 {
            value /= 1000;
            suffix += 1;
        }
        with_text(self.0, format!("{value}{}", SUFFIXES[suffix]))
    }

    /// Returns the ratio `self / other` if it exceeds `max`, as a whole part and millionths.
    pub fn over(self, other: Amount, max: Amount) -> Option<(i128, i128)> {
        // If the product overflows, no amount can exceed it.
        let allowed = other.0.checked_mul(max.0)? / NANO;
        if other.0 <= 0 || self.0 <= allowed {
            return None;
        }
        let millionths = (self.0.saturating_mul(1_000_000) + other.0 / 2) / other.0;
        Some((millionths / 1_000_000, millionths % 1_000_000))
    }

    /// Like [`Amount::quantity`], but for bytes: uses a binary suffix if the result is at least as short.
    pub fn bytes(self) -> Quantity {
        let decimal = self.quantity();
        match i64::try_from(self.0 / NANO) {
            Ok(units) if self.0 % NANO == 0 => {
                let binary = Quantity::from_bytes(units);
                if binary.as_str().len() <= decimal.as_str().len() { binary } else { decimal }
            }
            _ => decimal,
        }
    }
}

fn with_text(nano: i128, text: String) -> Quantity {
    Quantity { nano, written: text.into() }
}

impl std::ops::Add for Amount {
    type Output = Amount;
    fn add(self, other: Amount) -> Amount {
        Amount(self.0.saturating_add(other.0))
    }
}

impl std::ops::Sub for Amount {
    type Output = Amount;
    fn sub(self, other: Amount) -> Amount {
        Amount(self.0.saturating_sub(other.0))
    }
}

impl Serialize for Amount {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.quantity().as_str())
    }
}

impl<'de> Deserialize<'de> for Amount {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Quantity::deserialize(deserializer).map(|quantity| Amount(quantity.nano))
    }
}

fn saturate(value: i128) -> i64 {
    i64::try_from(value).unwrap_or(if value < 0 { i64::MIN } else { i64::MAX })
}

fn div_ceil(value: i128, by: i128) -> i128 {
    value.div_euclid(by) + i128::from(value.rem_euclid(by) != 0)
}

fn parse_nano(text: &str) -> Option<i128> {
    let (negative, rest) = match text.as_bytes().first()? {
        b'-' => (true, &text[1..]),
        b'+' => (false, &text[1..]),
        _ => (false, text),
    };
    let digits_end = rest.bytes().position(|b| !b.is_ascii_digit() && b != b'.').unwrap_or(rest.len());
    let (number, suffix) = rest.split_at(digits_end);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if (whole.is_empty() && fraction.is_empty()) || fraction.contains('.') || number.len() > 40 {
        return None;
    }
    let (numerator, denominator) = scale(suffix)?;
    let mantissa: i128 = format!("{whole}{fraction}").parse().ok()?;
    let shift = 10_i128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    let scaled = mantissa.checked_mul(numerator)?;
    let nano = div_ceil(scaled.checked_mul(NANO)?, shift.checked_mul(denominator)?);
    Some(if negative { -nano } else { nano })
}

/// Returns a suffix's factor as (numerator, denominator).
fn scale(suffix: &str) -> Option<(i128, i128)> {
    let binary = |power: u32| Some((1024_i128.pow(power), 1));
    match suffix {
        "" => Some((1, 1)),
        "n" => Some((1, NANO)),
        "u" => Some((1, 1_000_000)),
        "m" => Some((1, 1000)),
        "k" => Some((1000, 1)),
        "M" => Some((1_000_000, 1)),
        "G" => Some((NANO, 1)),
        "T" => Some((NANO * 1000, 1)),
        "P" => Some((NANO * 1_000_000, 1)),
        "E" => Some((NANO * NANO, 1)),
        "Ki" => binary(1),
        "Mi" => binary(2),
        "Gi" => binary(3),
        "Ti" => binary(4),
        "Pi" => binary(5),
        "Ei" => binary(6),
        _ => {
            let exponent: i32 = suffix.strip_prefix(['e', 'E'])?.parse().ok()?;
            let power = 10_i128.checked_pow(exponent.unsigned_abs()).filter(|_| exponent.abs() <= 18)?;
            Some(if exponent < 0 { (1, power) } else { (power, 1) })
        }
    }
}

impl PartialEq for Quantity {
    fn eq(&self, other: &Self) -> bool {
        self.nano == other.nano
    }
}

impl Eq for Quantity {}

impl fmt::Display for Quantity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for Quantity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl Omit for Quantity {
    fn omit(&self) -> bool {
        self.written.is_empty()
    }
}

impl Serialize for Quantity {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for Quantity {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Text;
        impl Visitor<'_> for Text {
            type Value = Quantity;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a quantity such as 500m, 2 or 64Mi")
            }
            fn visit_str<E: Error>(self, v: &str) -> Result<Quantity, E> {
                Quantity::parse(v).map_err(E::custom)
            }
            fn visit_u64<E: Error>(self, v: u64) -> Result<Quantity, E> {
                Quantity::parse(&v.to_string()).map_err(E::custom)
            }
            fn visit_i64<E: Error>(self, v: i64) -> Result<Quantity, E> {
                Quantity::parse(&v.to_string()).map_err(E::custom)
            }
            fn visit_f64<E: Error>(self, v: f64) -> Result<Quantity, E> {
                Quantity::parse(&v.to_string()).map_err(E::custom)
            }
        }
        deserializer.deserialize_any(Text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_what_kubernetes_reads() {
        for (text, milli) in [
            ("1", 1000),
            ("500m", 500),
            ("0.5", 500),
            (".5", 500),
            ("1.5Gi", 1_610_612_736_000),
            ("1e3", 1_000_000),
            ("1E", 1_000_000_000_000_000_000_000_i128.min(i64::MAX.into()) as i64),
            ("-2", -2000),
            ("1n", 1),
            ("100u", 1),
            ("12e-1", 1200),
        ] {
            assert_eq!(Quantity::parse(text).map(|q| q.milli()), Ok(milli), "{text}");
        }
        for text in ["", "1.2.3", "Mi", "1 Gi", "1gb", "--1", "e3", "1e99"] {
            assert!(Quantity::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn keeps_its_written_form() {
        let q: Quantity = serde_json::from_str("\"0.5\"").expect("a quantity");
        assert_eq!((q.as_str(), q.milli(), q.value()), ("0.5", 500, 1));
        assert_eq!(Quantity::from_bytes(64 << 20).as_str(), "64Mi");
        assert_eq!(Quantity::from_milli(1500).as_str(), "1500m");
    }

    #[test]
    fn one_amount_has_one_canonical_spelling() {
        for (text, canonical) in [
            ("0.1", "100m"),
            ("100m", "100m"),
            ("1000m", "1"),
            ("+2", "2"),
            ("0", "0"),
            ("0Mi", "0"),
            ("65536Ki", "64Mi"),
            ("64Mi", "64Mi"),
            ("1.5Gi", "1536Mi"),
            ("0.5Ki", "512"),
            ("1000", "1k"),
            ("67108864", "67108864"),
            ("1000e3", "1e6"),
            ("12E-1", "1200e-3"),
            ("1E", "1E"),
            ("-2048Ki", "-2Mi"),
        ] {
            let quantity = Quantity::parse(text).expect("a quantity");
            assert_eq!(quantity.canonical().as_str(), canonical, "{text}");
            assert_eq!(quantity.canonical(), quantity, "the amount of {text} stays");
        }
        assert_ne!(Quantity::parse("1M"), Quantity::parse("1Mi"));
    }

    #[test]
    fn amounts_use_the_shortest_notation() {
        for (text, decimal, bytes) in [
            ("0", "0", "0"),
            ("0.5", "500m", "500m"),
            ("1.5", "1500m", "1500m"),
            ("1000", "1k", "1k"),
            ("1024", "1024", "1Ki"),
            ("-3000", "-3k", "-3k"),
            ("128Mi", "134217728", "128Mi"),
            ("1.5Gi", "1610612736", "1536Mi"),
            ("2G", "2G", "2G"),
            ("2500000u", "2500m", "2500m"),
            ("7u", "7u", "7u"),
            ("7n", "7n", "7n"),
            ("1E", "1E", "1E"),
        ] {
            let amount = Quantity::parse(text).expect("a quantity").amount();
            assert_eq!((amount.quantity().as_str(), amount.bytes().as_str()), (decimal, bytes), "{text}");
            let json = serde_json::to_string(&amount).expect("text");
            assert_eq!(serde_json::from_str::<Amount>(&json).expect("an amount"), amount, "{json}");
        }
        let max = Quantity::parse("99999999E").expect("a quantity").amount();
        assert_eq!(max, Amount::units(i64::MAX));
        assert_eq!(max + max - max, max, "sums of the largest are exact");
    }
}
