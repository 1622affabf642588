//! Parser of the field table.

use super::minors::{Lifetime, Minors};
use super::{Base, Field, KINDS, ListKind, ListMerge, Schema, Shape, Type, TypeId, Wire};
use serde_json::Value;
use std::collections::BTreeMap;
use steersman_domain::KubernetesVersion;

/// Source texts of the table.
pub(super) struct Sources {
    pub(super) types: &'static str,
    pub(super) defaults: &'static str,
    pub(super) neutral: &'static str,
    pub(super) values: &'static str,
    pub(super) acted: &'static str,
    pub(super) quiet: &'static str,
    pub(super) pointers: &'static str,
    pub(super) always: &'static str,
}

/// Builds the table.
///
/// # Errors
/// The invalid line or type.
pub(super) fn load(sources: &Sources) -> Result<Schema, String> {
    let mut types = read_types(sources.types)?;
    flatten(&mut types);
    add_type_meta(&mut types);
    for parsed in &mut types {
        parsed.fields.sort_by_key(|f| f.field.name);
        let wire = parsed.fields.iter().enumerate().filter(|(_, f)| f.tag > 0);
        let wire = wire.filter_map(|(at, f)| Some((f.tag, Wire::Field(u16::try_from(at).ok()?))));
        parsed.wire = wire.chain(parsed.inlined.iter().map(|(tag, id)| (*tag, Wire::Inline(*id)))).collect();
        parsed.wire.sort_by_key(|(tag, _)| *tag);
    }
    let finish = |p: TypeBuilder| Type {
        name: p.name,
        docs: p.docs,
        minors: p.minors,
        lifetimes: p.fields.iter().map(|f| f.lifetime).collect(),
        fields: p.fields.into_iter().map(|f| f.field).collect(),
        wire: p.wire,
    };
    let mut schema = Schema { types: types.into_iter().map(finish).collect() };
    for (type_name, field, value) in rows(sources.defaults, '\t') {
        find(&mut schema, type_name, field)?.default = Some(json(type_name, field, value)?);
    }
    for (type_name, field, value) in rows(sources.neutral, '\t') {
        find(&mut schema, type_name, field)?.neutral = Some(json(type_name, field, value)?);
    }
    for (type_name, field, values) in rows(sources.values, '\t') {
        let invalid = |e| format!("values of {type_name}.{field}: {e}");
        find(&mut schema, type_name, field)?.values = serde_json::from_str(values).map_err(invalid)?;
    }
    let marks: [(_, fn(&mut Field)); 4] = [
        (sources.acted, |field| field.acted = true),
        (sources.quiet, |field| field.quiet = true),
        (sources.pointers, |field| field.pointer = true),
        (sources.always, |field| field.always = true),
    ];
    for (text, set) in marks {
        for (type_name, names) in lines(text).filter_map(|l| l.split_once(' ')) {
            for name in names.split(' ') {
                mark(&mut schema, type_name, name, set)?;
            }
        }
    }
    Ok(schema)
}

/// A type under construction.
struct TypeBuilder {
    name: &'static str,
    docs: &'static str,
    minors: Minors,
    fields: Vec<TaggedField>,
    inlined: Vec<(u32, TypeId)>,
    wire: Vec<(u32, Wire)>,
}

/// A field with its protobuf number; 0 if it is inlined from another message, or has lost its number.
#[derive(Clone)]
struct TaggedField {
    tag: u32,
    lifetime: Lifetime,
    field: Field,
}

fn lines(text: &'static str) -> impl Iterator<Item = &'static str> {
    text.lines().filter(|l| !l.is_empty() && !l.starts_with('#'))
}

fn rows(text: &'static str, separator: char) -> impl Iterator<Item = (&'static str, &'static str, &'static str)> {
    lines(text).filter_map(move |l| {
        let mut parts = l.splitn(3, separator);
        Some((parts.next()?, parts.next()?, parts.next()?))
    })
}

fn json(type_name: &str, field: &str, text: &str) -> Result<Value, String> {
    serde_json::from_str(text).map_err(|e| format!("value of {type_name}.{field}: {e}"))
}

fn read_types(text: &'static str) -> Result<Vec<TypeBuilder>, String> {
    let mut ids = BTreeMap::new();
    for name in lines(text).filter_map(|l| l.strip_prefix("T\t")?.split('\t').next()) {
        let id = u16::try_from(ids.len()).map_err(|_| "too many types".to_owned())?;
        ids.insert(name, id);
    }
    // Ordered by name, so that types are found by binary search.
    for (at, id) in ids.values_mut().enumerate() {
        *id = u16::try_from(at).unwrap_or(u16::MAX);
    }
    let mut all: Vec<TypeBuilder> = Vec::with_capacity(ids.len());
    for line in lines(text) {
        let parts: Vec<&'static str> = line.split('\t').collect();
        match parts.as_slice() {
            ["T", name, flags, docs] => {
                let minors = Lifetime::from_flags(flags).ok_or_else(|| format!("versions in {line:?}"))?.present;
                all.push(TypeBuilder { name, docs, minors, fields: Vec::new(), inlined: Vec::new(), wire: Vec::new() });
            }
            ["F", name, tag, kind, flags, docs] => {
                let parsed = all.last_mut().ok_or("field without a type")?;
                let tag: u32 = tag.parse().map_err(|_| format!("field number in {line:?}"))?;
                let lifetime = Lifetime::from_flags(flags).ok_or_else(|| format!("versions in {line:?}"))?;
                let (shape, base_name) = split_shape(kind);
                let base = base(base_name, &ids).ok_or_else(|| format!("unknown type in {line:?}"))?;
                match (*name, base) {
                    ("-", Base::Object(id)) => parsed.inlined.push((tag, id)),
                    ("-", _) => return Err(format!("only messages can be inlined: {line:?}")),
                    _ => {
                        parsed.fields.push(TaggedField { tag, lifetime, field: field(name, base, shape, flags, docs) })
                    }
                }
            }
            _ => return Err(format!("cannot read {line:?}")),
        }
    }
    all.sort_by_key(|t| t.name);
    Ok(all)
}

fn split_shape(kind: &'static str) -> (Shape, &'static str) {
    match (kind.strip_prefix('['), kind.strip_prefix('{')) {
        (Some(base_name), _) => (Shape::List(ListKind::Atomic), base_name),
        (_, Some(base_name)) => (Shape::Map, base_name),
        _ => (Shape::One, kind),
    }
}

fn base(base_name: &str, ids: &BTreeMap<&str, u16>) -> Option<Base> {
    Some(match base_name {
        "string" => Base::String,
        "int32" => Base::Int32,
        "int64" => Base::Int64,
        "bool" => Base::Bool,
        "bytes" => Base::Bytes,
        "quantity" => Base::Quantity,
        "intstr" => Base::IntOrString,
        "time" => Base::Time,
        "microtime" => Base::MicroTime,
        "raw" => Base::Raw,
        name => Base::Object(TypeId(*ids.get(name)?)),
    })
}

fn field(name: &'static str, base: Base, shape: Shape, flags: &'static str, docs: &'static str) -> Field {
    let mut field = Field {
        name,
        base,
        shape,
        required: false,
        always: false,
        pointer: false,
        acted: false,
        merge: ListMerge::Replace,
        retain_keys: false,
        atomic: false,
        keys: Vec::new(),
        default: None,
        neutral: None,
        quiet: false,
        values: Vec::new(),
        docs,
    };
    for flag in flags.split(' ') {
        match flag.split_once('=').unwrap_or((flag, "")) {
            ("required", _) => (field.required, field.always) = (true, true),
            ("pointer", _) => field.pointer = true,
            ("set", _) => field.shape = Shape::List(ListKind::Set),
            ("map", _) => field.shape = Shape::List(ListKind::Map),
            ("keys", keys) => field.keys = keys.split(',').collect(),
            ("merge", "") => field.merge = ListMerge::Union,
            ("merge", key) => field.merge = ListMerge::By(key),
            ("retain", _) => field.retain_keys = true,
            ("atomicmap", _) => field.atomic = true,
            _ => {}
        }
    }
    field
}

/// Adds the fields of inlined messages to their parent types.
fn flatten(types: &mut [TypeBuilder]) {
    fn inlined(types: &[TypeBuilder], at: usize) -> Vec<TaggedField> {
        let mut fields = Vec::new();
        for inner in types[at].inlined.iter().map(|(_, id)| usize::from(id.0)) {
            fields.extend(types[inner].fields.iter().map(|own| TaggedField { tag: 0, ..own.clone() }));
            fields.extend(inlined(types, inner));
        }
        fields
    }
    let added: Vec<_> = (0..types.len()).map(|at| inlined(types, at)).collect();
    types.iter_mut().zip(added).for_each(|(parsed, fields)| parsed.fields.extend(fields));
}

/// Adds `apiVersion` and `kind` to top-level types. In protobuf they are in the envelope.
fn add_type_meta(types: &mut [TypeBuilder]) {
    const API_VERSION: &str = "APIVersion defines the versioned schema of this representation of an object.";
    const KIND: &str = "The REST resource that this object represents, in CamelCase.";
    for parsed in types.iter_mut() {
        let is_top_level = KINDS.iter().any(|k| k.type_name == parsed.name)
            || matches!(parsed.name, "meta.v1.DeleteOptions" | "meta.v1.Status");
        if is_top_level {
            for (name, docs) in [("apiVersion", API_VERSION), ("kind", KIND)] {
                let mut field = field(name, Base::String, Shape::One, "-", docs);
                field.acted = true;
                parsed.fields.push(TaggedField { tag: 0, lifetime: Lifetime::ALWAYS_OPTIONAL, field });
            }
        }
    }
}

fn find<'a>(schema: &'a mut Schema, type_name: &str, name: &str) -> Result<&'a mut Field, String> {
    let id = schema.named(type_name).ok_or_else(|| format!("no type {type_name}"))?;
    let fields = &mut schema.types[usize::from(id.0)].fields;
    fields.iter_mut().find(|f| f.name == name).ok_or_else(|| format!("{type_name} has no field {name}"))
}

/// Applies `set` to the named field, or for `*` to all fields that the type has had from its start. A type
/// name that ends with `*` is a prefix, and selects all fields of those types.
fn mark(schema: &mut Schema, type_name: &str, name: &str, set: impl Fn(&mut Field)) -> Result<(), String> {
    if let Some(prefix) = type_name.strip_suffix('*') {
        let types = schema.types.iter_mut().filter(|ty| ty.name.starts_with(prefix));
        types.flat_map(|ty| &mut ty.fields).for_each(set);
    } else if name == "*" {
        let id = schema.named(type_name).ok_or_else(|| format!("no type {type_name}"))?;
        let ty = &mut schema.types[usize::from(id.0)];
        for (field, lifetime) in ty.fields.iter_mut().zip(&ty.lifetimes) {
            if lifetime.present.has_begun(KubernetesVersion::OLDEST) {
                set(field);
            }
        }
    } else {
        set(find(schema, type_name, name)?);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_for_an_unknown_field_is_rejected() {
        let sources = Sources {
            types: "T\tcore.v1.Thing\t-\tA thing.\nF\tname\t1\tstring\t-\tIts name.\n",
            defaults: "core.v1.Thing\tnmae\t\"x\"\n",
            neutral: "",
            values: "",
            acted: "",
            quiet: "",
            pointers: "",
            always: "",
        };
        assert_eq!(load(&sources).err().as_deref(), Some("core.v1.Thing has no field nmae"));
    }

    #[test]
    fn a_reference_to_an_unknown_type_is_refused() {
        let types = "T\ta\t-\tb\nF\tname\t1\tnowhere\t-\tx\n";
        let sources =
            Sources { types, defaults: "", neutral: "", values: "", acted: "", quiet: "", pointers: "", always: "" };
        assert!(load(&sources).err().is_some_and(|e| e.contains("unknown type")));
    }
}
