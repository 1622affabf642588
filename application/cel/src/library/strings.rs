//! Functions of strings. Positions count characters.

use crate::budget::{Budget, Fault, STEP, fail};
use crate::value::{List, Outcome, Val};

pub(super) const SIGNATURES: &[(&str, &str)] = &[
    ("contains startsWith endsWith", ".string,string>bool"),
    ("lowerAscii upperAscii trim reverse", ".string>string"),
    ("charAt", ".string,int>string"),
    ("indexOf lastIndexOf", ".string,string>int .string,string,int>int"),
    ("substring", ".string,int>string .string,int,int>string"),
    ("replace", ".string,string,string>string .string,string,string,int>string"),
    ("split", ".string,string>list:string .string,string,int>list:string"),
    ("join", ".list:string>string .list:string,string>string"),
    ("strings.quote jsonpatch.escapeKey", "string>string"),
];

pub(super) fn call<'a>(name: &str, arguments: &[Val<'a>], budget: &mut Budget) -> Outcome<'a> {
    let (text, rest): (&str, _) = match (name, arguments) {
        ("join", [Val::List(list)]) => return join(list, "", budget),
        ("join", [Val::List(list), Val::Str(separator)]) => return join(list, separator, budget),
        (_, [Val::Str(text), rest @ ..]) => (text, rest),
        _ => return Err(Fault::NoOverload),
    };
    Ok(match (name, rest) {
        ("contains", [Val::Str(part)]) => Val::Bool(text.contains(&**part)),
        ("startsWith", [Val::Str(part)]) => Val::Bool(text.starts_with(&**part)),
        ("endsWith", [Val::Str(part)]) => Val::Bool(text.ends_with(&**part)),
        ("lowerAscii", []) => Val::string(text.to_ascii_lowercase()),
        ("upperAscii", []) => Val::string(text.to_ascii_uppercase()),
        ("trim", []) => Val::string(text.trim()),
        ("reverse", []) => Val::string(text.chars().rev().collect::<String>()),
        ("charAt", [Val::Int(at)]) => Val::string(text[offset(text, *at)?..].chars().take(1).collect::<String>()),
        ("indexOf", [Val::Str(part)]) => index(text, text.find(&**part)),
        ("indexOf", [Val::Str(part), Val::Int(from)]) => {
            let start = offset(text, *from)?;
            index(text, text[start..].find(&**part).map(|found| start + found))
        }
        ("lastIndexOf", [Val::Str(part)]) => index(text, text.rfind(&**part)),
        ("lastIndexOf", [Val::Str(part), Val::Int(from)]) => {
            let end = text.floor_char_boundary(offset(text, *from)? + part.len());
            index(text, text[..end].rfind(&**part))
        }
        ("substring", [Val::Int(start)]) => Val::string(&text[offset(text, *start)?..]),
        ("substring", [Val::Int(start), Val::Int(end)]) if start > end => {
            return fail(format!("invalid substring range. start: {start}, end: {end}"));
        }
        ("substring", [Val::Int(start), Val::Int(end)]) => {
            Val::string(&text[offset(text, *start)?..offset(text, *end)?])
        }
        ("replace", [Val::Str(old), Val::Str(new), limit @ ..]) => {
            let count = text.matches(&**old).take(limit_of(limit)?).count();
            budget.charge(count.saturating_mul(new.len()))?;
            Val::string(text.replacen(&**old, new, count))
        }
        ("split", [Val::Str(separator), limit @ ..]) => split(text, separator, limit_of(limit)?, budget)?,
        ("strings.quote", []) => Val::string(quote(text)),
        ("jsonpatch.escapeKey", []) => Val::string(text.replace('~', "~0").replace('/', "~1")),
        _ => return Err(Fault::NoOverload),
    })
}

/// Returns the byte offset of a character, or of the end.
fn offset(text: &str, position: i64) -> Result<usize, Fault> {
    let mut offsets = text.char_indices().map(|(offset, _)| offset).chain([text.len()]);
    let found = usize::try_from(position).ok().and_then(|position| offsets.nth(position));
    found.ok_or_else(|| Fault::Failed(format!("index out of range: {position}")))
}

fn index<'a>(text: &str, offset: Option<usize>) -> Val<'a> {
    offset.map_or(Val::Int(-1), |offset| Val::count(text[..offset].chars().count()))
}

/// Reads an optional count. A negative one means no limit.
fn limit_of(arguments: &[Val<'_>]) -> Result<usize, Fault> {
    match arguments {
        [] => Ok(usize::MAX),
        [Val::Int(limit)] => Ok(usize::try_from(*limit).unwrap_or(usize::MAX)),
        _ => Err(Fault::NoOverload),
    }
}

fn split<'a>(text: &str, separator: &str, limit: usize, budget: &mut Budget) -> Outcome<'a> {
    let parts: Box<dyn Iterator<Item = &str>> = if separator.is_empty() {
        let characters = text.char_indices().take(limit).enumerate();
        Box::new(characters.map(|(n, (at, c))| if n + 1 == limit { &text[at..] } else { &text[at..at + c.len_utf8()] }))
    } else {
        Box::new(text.splitn(limit, separator))
    };
    Val::list(parts.map(|part| budget.charge(STEP).map(|()| Val::string(part))).collect::<Result<_, _>>()?)
}

fn join<'a>(list: &List<'a>, separator: &str, budget: &mut Budget) -> Outcome<'a> {
    let mut joined = String::new();
    for (index, item) in list.iter().enumerate() {
        let Val::Str(text) = item? else { return Err(Fault::NoOverload) };
        budget.charge(1 + text.len() + separator.len())?;
        joined.push_str(if index == 0 { "" } else { separator });
        joined.push_str(&text);
    }
    Ok(Val::string(joined))
}

pub(super) fn quote(text: &str) -> String {
    let mut quoted = String::from('"');
    for c in text.chars() {
        match "\x07\x08\x0c\n\r\t\x0b\\\"".find(c) {
            Some(index) => quoted.extend(['\\', char::from(b"abfnrtv\\\""[index])]),
            None => quoted.push(c),
        }
    }
    quoted + "\""
}
