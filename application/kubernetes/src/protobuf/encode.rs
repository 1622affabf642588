//! Encodes JSON as messages by the field table, in one pass without a tree. Like Go's typed clients, it drops unknown
//! fields. It also drops values of a wrong type, so that one old object cannot break a list.

use super::wire::Writer;
use crate::schema::{Base, Field, Shape, Type, TypeId, Wire, schema};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use std::fmt;
use std::sync::LazyLock;

/// The numbers of a field, from the outermost inlined message to the field itself; empty if it has none.
type Numbers = Vec<u32>;

/// Indexed by type, and then like its fields.
static NUMBERS: LazyLock<Vec<Vec<Numbers>>> = LazyLock::new(|| {
    let of_type = |ty: &Type| ty.fields.iter().map(|field| numbers(ty, field.name).unwrap_or_default()).collect();
    schema().types.iter().map(of_type).collect()
});

fn numbers(ty: &Type, name: &str) -> Option<Numbers> {
    ty.wire.iter().find_map(|(number, wire)| match wire {
        Wire::Field(at) => (ty.fields[usize::from(*at)].name == name).then(|| vec![*number]),
        Wire::Inline(inner) => Some([vec![*number], numbers(schema().get(*inner), name)?].concat()),
    })
}

/// Appends the JSON of an object as a field with a message.
pub(super) fn message(out: &mut Writer, number: u32, id: TypeId, json: &[u8]) {
    let value = Encoder { out, number, base: Base::Object(id), shape: Shape::One };
    // Text that is not JSON gives the fields before the fault.
    _ = value.deserialize(&mut serde_json::Deserializer::from_slice(json));
}

/// Writes one JSON value as a field.
struct Encoder<'a> {
    out: &'a mut Writer,
    number: u32,
    base: Base,
    shape: Shape,
}

impl Encoder<'_> {
    fn integer(self, value: i64) {
        let bits = value.cast_unsigned();
        match (self.shape, self.base) {
            (Shape::One, Base::Int32 | Base::Int64) => self.out.varint_field(self.number, bits),
            (Shape::One, Base::IntOrString) => self.out.message(self.number, |out| out.varint_field(2, bits)),
            _ => self.amount(value),
        }
    }

    fn amount(self, value: impl ToString) {
        if (self.shape, self.base) == (Shape::One, Base::Quantity) {
            self.out.message(self.number, |out| out.text(1, &value.to_string()));
        }
    }
}

impl<'de> DeserializeSeed<'de> for Encoder<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        if (self.shape, self.base) != (Shape::One, Base::Raw) {
            return deserializer.deserialize_any(self);
        }
        let raw: Option<&RawValue> = serde::Deserialize::deserialize(deserializer)?;
        raw.inspect(|raw| self.out.message(self.number, |out| out.text(1, raw.get())));
        Ok(())
    }
}

impl<'de> Visitor<'de> for Encoder<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        if (self.shape, self.base) == (Shape::One, Base::Bool) {
            self.out.varint_field(self.number, value.into());
        }
        Ok(())
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<(), E> {
        self.integer(value);
        Ok(())
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<(), E> {
        match i64::try_from(value) {
            Ok(value) => self.integer(value),
            Err(_) => self.amount(value),
        }
        Ok(())
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<(), E> {
        self.amount(value);
        Ok(())
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<(), E> {
        let Encoder { out, number, base, shape: Shape::One } = self else { return Ok(()) };
        match base {
            Base::String => out.bytes(number, text.as_bytes()),
            Base::Bytes => STANDARD.decode(text).into_iter().for_each(|bytes| out.bytes(number, &bytes)),
            Base::Quantity => out.message(number, |out| out.text(1, text)),
            Base::IntOrString => out.message(number, |out| {
                out.varint_field(1, 1);
                out.text(3, text);
            }),
            Base::Time | Base::MicroTime => text.parse().into_iter().for_each(|time| write_time(out, number, time)),
            Base::Int32 | Base::Int64 | Base::Bool | Base::Raw | Base::Object(_) => {}
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let Encoder { out, number, base, shape: Shape::List(_) } = self else {
            return IgnoredAny.visit_seq(items).map(drop);
        };
        while items.next_element_seed(Encoder { out, number, base, shape: Shape::One })?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        let Encoder { out, number, base, shape } = self;
        match (shape, base) {
            (Shape::One, Base::Object(id)) => out.message(number, |out| write_fields(out, id, members)),
            (Shape::Map, _) => {
                while let Some(key) = members.next_key::<steersman_domain::Str>()? {
                    out.message(number, |out| write_entry(out, &key, base, &mut members))?;
                }
                Ok(())
            }
            _ => IgnoredAny.visit_map(members).map(drop),
        }
    }
}

/// Both fields are written, since an empty message means that there is no time.
fn write_time(out: &mut Writer, number: u32, time: Timestamp) {
    out.message(number, |out| {
        out.varint_field(1, time.as_second().cast_unsigned());
        out.varint_field(2, i64::from(time.subsec_nanosecond()).cast_unsigned());
    });
}

fn write_entry<'de, A: MapAccess<'de>>(out: &mut Writer, key: &str, base: Base, map: &mut A) -> Result<(), A::Error> {
    out.text(1, key);
    if base != Base::Raw {
        return map.next_value_seed(Encoder { out, number: 2, base, shape: Shape::One });
    }
    // The only maps of raw values are the `extra` of users, whose values are lists.
    let shape = Shape::List(crate::schema::ListKind::Atomic);
    out.message(2, |out| map.next_value_seed(Encoder { out, number: 1, base: Base::String, shape }))
}

fn write_fields<'de, A: MapAccess<'de>>(out: &mut Writer, id: TypeId, mut members: A) -> Result<(), A::Error> {
    let ty = schema().get(id);
    while let Some(found) = members.next_key_seed(Position(ty))? {
        match found {
            Some(at) => write_field(out, &ty.fields[at], &NUMBERS[usize::from(id.0)][at], &mut members)?,
            None => _ = members.next_value::<IgnoredAny>()?,
        }
    }
    Ok(())
}

/// An inlined message is repeated for each of its fields, which readers merge.
fn write_field<'de, A: MapAccess<'de>>(
    out: &mut Writer,
    field: &Field,
    numbers: &[u32],
    members: &mut A,
) -> Result<(), A::Error> {
    match *numbers {
        [] => members.next_value::<IgnoredAny>().map(drop),
        [number] => members.next_value_seed(Encoder { out, number, base: field.base, shape: field.shape }),
        [outer, ref inner @ ..] => out.message(outer, |out| write_field(out, field, inner, members)),
    }
}

/// Reads the name of a field as its index in a type.
struct Position<'a>(&'a Type);

impl<'de> DeserializeSeed<'de> for Position<'_> {
    type Value = Option<usize>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl Visitor<'_> for Position<'_> {
    type Value = Option<usize>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a field name")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Self::Value, E> {
        Ok(self.0.position(name))
    }
}
