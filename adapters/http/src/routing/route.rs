//! URL paths of objects and collections.

use http::Uri;
use percent_encoding::percent_decode_str;
use std::borrow::Cow;
use std::sync::Arc;
use steersman_apiserver::address::Address;
use steersman_apiserver::definitions::CustomKind;
use steersman_apiserver::informer::Objects;
use steersman_apiserver::resource::{BUILTIN, Resource};
use steersman_domain::Str;
use steersman_kubernetes::schema::{KINDS, Kind as WireKind};

/// Returns the kind with a plural that may include its group, such as `deployments.apps`.
pub(crate) fn described_kind(resource: &str) -> Option<&'static WireKind> {
    let (plural, group) = resource.split_once('.').unwrap_or((resource, ""));
    KINDS.iter().find(|kind| kind.plural == plural && (group.is_empty() || kind.group == group))
}

/// Returns the decoded segments of a path, or `None` if they are not UTF-8.
pub(crate) fn segments(path: &str) -> Option<Vec<Cow<'_, str>>> {
    let segments = path.trim_matches('/').split('/');
    if !path.contains('%') {
        return Some(segments.map(Cow::Borrowed).collect());
    }
    segments.map(|segment| percent_decode_str(segment).decode_utf8().ok()).collect()
}

/// Returns the object or collection of a built-in kind with a path, if there is one.
pub(crate) fn address(segments: &[&str]) -> Option<Address> {
    let (group, version, rest) = match segments {
        ["api", "v1", rest @ ..] => ("", "v1", rest),
        ["apis", group, version, rest @ ..] => (*group, *version, rest),
        _ => return None,
    };
    let find =
        |plural: &str| BUILTIN.iter().find(|r| r.plural == plural && r.group == group && r.version == version).cloned();
    address_in_group(group, rest, &find)
}

/// Returns the object or collection of a custom resource with a path, if there is one.
pub(crate) fn custom_address(path: &str, definitions: &Objects<CustomKind>) -> Option<Address> {
    let segments = segments(path)?;
    let segments: Vec<&str> = segments.iter().map(|segment| &**segment).collect();
    let ["apis", group, version, rest @ ..] = &segments[..] else { return None };
    let find = |plural: &str| {
        let definition = definitions.get(&(Str::default(), format!("{plural}.{group}").into()))?;
        Resource::of_definition(definition).find(|r| r.version == *version && r.group == *group).map(Arc::new)
    };
    address_in_group(group, rest, &find)
}

/// Rewrites the deprecated watch paths of old clients: `/api/v1/watch/pods` becomes
/// `/api/v1/pods?watch=true`.
pub(crate) fn rewrite_legacy_watch(uri: &Uri) -> Option<Uri> {
    let (root, rest) = Some(uri.path()).filter(|path| path.contains("/watch/"))?.split_once("/watch/")?;
    let depth = root.split('/').count();
    if !(root == "/api/v1" || root.starts_with("/apis/") && depth == 4) {
        return None;
    }
    let query = uri.query().map(|query| format!("&{query}")).unwrap_or_default();
    format!("{root}/{rest}?watch=true{query}").parse().ok()
}

fn address_in_group(group: &str, rest: &[&str], find: &dyn Fn(&str) -> Option<Arc<Resource>>) -> Option<Address> {
    let (namespace, rest) = match rest {
        // A namespace is itself an object: its third path segment is its own subresource.
        ["namespaces", _, "status" | "finalize" | "history"] | ["namespaces"] | ["namespaces", _]
            if group.is_empty() =>
        {
            (None, rest)
        }
        ["namespaces", namespace, rest @ ..] => (Some(Str::from(*namespace)), rest),
        _ => (None, rest),
    };
    // The path below a proxy belongs to its target.
    let rest = if rest.get(2) == Some(&"proxy") { &rest[..3] } else { rest };
    if rest.iter().any(|part| part.is_empty()) {
        return None;
    }
    let (plural, name, subresource) = match rest {
        [plural] => (plural, None, String::new()),
        [plural, name] => (plural, Some(Str::from(*name)), String::new()),
        [plural, name, subresource @ ..] => (plural, Some(Str::from(*name)), subresource.join("/")),
        [] => return None,
    };
    let wire = find(plural)?;
    let kind = wire.stored_as?;
    // The key of a dynamic object joins its namespace and its name with a slash.
    if wire.dynamic.is_some() && namespace.as_ref().is_some_and(|namespace| namespace.contains('/')) {
        return None;
    }
    // Only namespaced objects have a namespace in their address.
    let scope_matches = match (wire.namespaced, &namespace, &name) {
        (true, None, Some(_)) | (false, Some(_), _) => false,
        (true, _, _) | (false, None, _) => true,
    };
    scope_matches.then_some(Address { wire, kind, namespace, name, subresource })
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::Kind;

    fn read(path: &str) -> Option<(Kind, Option<String>, Option<String>, String)> {
        let segments = segments(path)?;
        let a = address(&segments.iter().map(|segment| &**segment).collect::<Vec<_>>())?;
        Some((a.kind, a.namespace.map(|n| n.to_string()), a.name.map(|n| n.to_string()), a.subresource))
    }

    #[test]
    fn paths_route_as_in_kubernetes() {
        let some = |s: &str| Some(s.to_owned());
        for (path, expected) in [
            ("/api/v1/pods", Some((Kind::Pod, None, None, String::new()))),
            ("/api/v1/namespaces/d/pods/a/log", Some((Kind::Pod, some("d"), some("a"), "log".into()))),
            (
                "/apis/apps/v1/namespaces/d/deployments/a/",
                Some((Kind::Deployment, some("d"), some("a"), String::new())),
            ),
            ("/api/v1/namespaces/d", Some((Kind::Namespace, None, some("d"), String::new()))),
            ("/api/v1/namespaces/d/finalize", Some((Kind::Namespace, None, some("d"), "finalize".into()))),
            ("/api/v1/namespaces/d/history", Some((Kind::Namespace, None, some("d"), "history".into()))),
            ("/api/v1/nodes/n%2Da/status", Some((Kind::Node, None, some("n-a"), "status".into()))),
            ("/apis/events.k8s.io/v1/events", Some((Kind::Event, None, None, String::new()))),
            ("/api/v1/pods/a", None),
            ("/api/v1/namespaces/d/nodes", None),
            ("/apis/steersman.internal/v1/nodeledgers", None),
            ("/apis/extensions/v1/deployments", None),
        ] {
            assert_eq!(read(path), expected, "{path}");
        }
    }

    #[test]
    fn legacy_watch_paths_are_rewritten() {
        let new = |path: &str| rewrite_legacy_watch(&path.parse().expect("a path")).map(|uri| uri.to_string());
        assert_eq!(new("/api/v1/watch/pods").as_deref(), Some("/api/v1/pods?watch=true"));
        assert_eq!(
            new("/apis/apps/v1/watch/namespaces/d/deployments/a?resourceVersion=5").as_deref(),
            Some("/apis/apps/v1/namespaces/d/deployments/a?watch=true&resourceVersion=5")
        );
        for path in ["/api/v1/pods", "/api/v1/namespaces/watch/pods", "/apis/apps/watch/v1/deployments"] {
            assert_eq!(new(path), None, "{path}");
        }
    }
}
