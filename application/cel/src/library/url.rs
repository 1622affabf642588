//! URLs: absolute ones and absolute paths, as Go reads them in a request.

use crate::budget::{Budget, Fault, fail};
use crate::value::{Entries, Key, Opaque, Outcome, Val};
use std::collections::BTreeMap;

pub(super) const SIGNATURES: &[(&str, &str)] = &[
    ("url", "string>url"),
    ("isURL", "string>bool"),
    ("getScheme getHost getHostname getPort getEscapedPath", ".url>string"),
    ("getQuery", ".url>map:string:list:string"),
];

pub(super) fn call<'a>(name: &str, arguments: &[Val<'a>], budget: &mut Budget) -> Outcome<'a> {
    let url = match (name, arguments) {
        ("isURL", [Val::Str(text)]) => return Ok(Val::Bool(Url::parse(text).is_some())),
        ("url", [Val::Str(text)]) if Url::parse(text).is_some() => {
            return Ok(Val::Opaque(Opaque::Url, (**text).into()));
        }
        ("url", [Val::Str(text)]) => {
            let reason = format!("parse {:?}: invalid URI for request", &**text);
            return fail(format!("URL parse error during conversion from string: {reason}"));
        }
        (_, [Val::Opaque(Opaque::Url, text)]) => Url::parse(text).ok_or(Fault::NoOverload)?,
        _ => return Err(Fault::NoOverload),
    };
    Ok(Val::string(match name {
        "getScheme" => url.scheme.to_ascii_lowercase(),
        "getHost" => url.host.to_owned(),
        "getHostname" => url.host_and_port().0.trim_matches(['[', ']']).to_owned(),
        "getPort" => url.host_and_port().1.to_owned(),
        "getEscapedPath" => url.path.bytes().map(escape).collect(),
        "getQuery" => return query(url.query, budget),
        _ => return Err(Fault::NoOverload),
    }))
}

#[derive(Default)]
pub(super) struct Url<'t> {
    scheme: &'t str,
    host: &'t str,
    path: &'t str,
    query: &'t str,
}

impl<'t> Url<'t> {
    pub(super) fn parse(text: &'t str) -> Option<Self> {
        let rest = text.split('#').next().filter(|_| !text.contains(|c: char| c.is_ascii_control()))?;
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        if rest.starts_with('/') {
            return decode(rest).map(|_| Url { path: rest, query, ..Url::default() });
        }
        let (scheme, rest) = rest.split_once(':')?;
        let is_scheme = scheme.starts_with(|c: char| c.is_ascii_alphabetic())
            && scheme.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c));
        let (authority, path) = match rest.strip_prefix("//") {
            Some(rest) => rest.split_at(rest.find('/').unwrap_or(rest.len())),
            None => ("", if rest.starts_with('/') { rest } else { "" }),
        };
        let url = Url { scheme, host: authority.rsplit('@').next()?, path, query };
        let (name, port) = url.host_and_port();
        let is_host = !authority.contains([' ', '\\', '^', '`', '{', '|', '}'])
            && name.starts_with('[') == name.ends_with(']')
            && port.bytes().all(|byte| byte.is_ascii_digit());
        (is_scheme && is_host && decode(path).is_some()).then_some(url)
    }

    fn host_and_port(&self) -> (&'t str, &'t str) {
        self.host.rsplit_once(':').filter(|_| !self.host.ends_with(']')).unwrap_or((self.host, ""))
    }
}

fn escape(byte: u8) -> String {
    if byte.is_ascii_alphanumeric() || b"-_.~!$&'()*+,;=:@[]/%".contains(&byte) {
        char::from(byte).to_string()
    } else {
        format!("%{byte:02X}")
    }
}

fn decode(text: &str) -> Option<String> {
    let mut decoded = Vec::new();
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        let mut digit = || char::from(bytes.next()?).to_digit(16);
        decoded.push(if byte == b'%' { u8::try_from(digit()? * 16 + digit()?).ok()? } else { byte });
    }
    Some(String::from_utf8_lossy(&decoded).into_owned())
}

fn query<'a>(text: &str, budget: &mut Budget) -> Outcome<'a> {
    let mut values: BTreeMap<String, Vec<Val<'a>>> = BTreeMap::new();
    for pair in text.replace('+', " ").split('&').filter(|pair| !pair.is_empty()) {
        budget.steps(3)?;
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        if let Some((name, value)) = decode(name).zip(decode(value)) {
            values.entry(name).or_default().push(Val::string(value));
        }
    }
    let mut entries = Entries::new();
    for (name, values) in values {
        entries.insert(Key::Str(name.clone()), (Val::string(name), Val::list(values)?));
    }
    Val::map(entries)
}
