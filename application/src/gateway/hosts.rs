//! Host names with wildcards. `*.example.com` covers all names below `example.com`, and the empty name covers all
//! names.

/// Returns whether all names of `inner` are names of `outer`.
pub fn covers(outer: &str, inner: &str) -> bool {
    outer.is_empty() || outer == inner || outer.strip_prefix('*').is_some_and(|suffix| inner.ends_with(suffix))
}

/// Returns whether a name in a certificate is valid for a host. Its wildcard stands for one label.
pub fn certifies(name: &str, host: &str) -> bool {
    if name == host {
        return true;
    }
    let Some(suffix) = name.strip_prefix('*') else { return false };
    host.find('.').is_some_and(|first_dot| host[first_dot..] == *suffix)
}

/// Returns the names that two have in common.
pub fn intersection<'a>(one: &'a str, other: &'a str) -> Option<&'a str> {
    if covers(one, other) {
        Some(other)
    } else if covers(other, one) {
        Some(one)
    } else {
        None
    }
}

/// Returns whether a name is below `localhost`. The name `localhost` itself is not, because it belongs to the API
/// server.
pub fn is_local(host: &str) -> bool {
    host.ends_with(".localhost") && host != "*.localhost"
}

/// Returns the key of a name in a table.
pub(super) fn key(host: &str) -> &str {
    host.trim_start_matches('*')
}

/// Returns the keys of the names that cover a host, the most specific first, with up to `levels` wildcards.
pub(super) fn keys(host: &str, levels: usize) -> impl Iterator<Item = &str> {
    let wildcards = host.match_indices('.').map(|(at, _)| &host[at..]).take(levels);
    [host].into_iter().chain(wildcards).chain([""])
}
