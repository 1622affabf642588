//! Named formats of strings, such as `format.dns1123Label()`.

use super::url::Url;
use crate::budget::{Budget, Fault};
use crate::text;
use crate::value::{Opaque, Outcome, Val};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use steersman_domain::names;

const FORMATS: &str = "format.dns1123Label format.dns1123Subdomain format.dns1035Label format.qualifiedName \
    format.dns1123LabelPrefix format.dns1123SubdomainPrefix format.dns1035LabelPrefix format.labelValue format.uri \
    format.uuid format.byte format.date format.datetime";

pub(super) const SIGNATURES: &[(&str, &str)] =
    &[(FORMATS, ">format"), ("format.named", "string>opt:format"), ("validate", ".format,string>opt:list:string")];

pub(super) fn call<'a>(name: &str, arguments: &[Val<'a>], _: &mut Budget) -> Outcome<'a> {
    let format = |name: &str| Val::Opaque(Opaque::Format, name.trim_start_matches("format.").into());
    match (name, arguments) {
        ("format.named", [Val::Str(name)]) => {
            Val::optional(FORMATS.split(' ').find(|known| known.strip_prefix("format.") == Some(name)).map(format))
        }
        ("validate", [Val::Opaque(Opaque::Format, name), Val::Str(text)]) => match validate(name, text) {
            Ok(()) => Ok(Val::NONE),
            Err(message) => Val::optional(Some(Val::list(vec![Val::string(message)])?)),
        },
        (_, []) => Ok(format(name)),
        _ => Err(Fault::NoOverload),
    }
}

fn validate(format: &str, text: &str) -> Result<(), String> {
    let require = |is_valid: bool, message: &str| if is_valid { Ok(()) } else { Err(message.to_owned()) };
    if let Some(format) = format.strip_suffix("Prefix") {
        // A generated suffix follows, so a prefix may end with a dash.
        let stem = text.strip_suffix('-').filter(|stem| !stem.is_empty());
        return validate(format, &stem.map_or_else(|| text.to_owned(), |stem| format!("{stem}a")));
    }
    match format {
        "dns1123Label" => names::label(text),
        "dns1123Subdomain" => names::subdomain(text),
        "dns1035Label" => names::label_1035(text),
        "qualifiedName" => names::qualified_name(text),
        "labelValue" => names::label_value(text),
        "uri" => require(Url::parse(text).is_some(), "invalid URI"),
        "uuid" => {
            let digits = text.replace('-', "");
            let is_uuid = digits.len() == 32 && text.len() <= 36 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
            require(is_uuid, "does not match the UUID format")
        }
        "byte" => require(STANDARD.decode(text).is_ok(), "invalid base64"),
        "date" => require(text::date(text).is_some(), "invalid date"),
        _ => require(text::timestamp(text).is_some(), "invalid datetime"),
    }
}
