//! The URL paths of the built-in kinds.

use crate::ports::encode;
use steersman_domain::Kind;

/// Returns the URL path of a kind's collection, in one namespace or across all of them.
pub fn path_of(kind: Kind, namespace: Option<&str>) -> String {
    let info = kind.info();
    let mut path = format!("/{}/{}", if info.group.is_empty() { "api" } else { "apis" }, info.api_version);
    if let Some(namespace) = namespace {
        path.push_str("/namespaces/");
        encode(namespace, &mut path);
    }
    format!("{path}/{}", info.plural)
}
