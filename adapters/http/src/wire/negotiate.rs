//! Content negotiation.

use http::{HeaderMap, header};

/// Representation of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// The object or list itself.
    Json,
    /// A `meta.k8s.io` Table of the requested version.
    Table(&'static str),
    /// Metadata only, in the requested version.
    Partial(&'static str),
    /// Aggregated discovery of the requested version.
    Aggregated(&'static str),
}

const YAML: &str = "application/yaml";

/// Returns the first accepted format that this server supports, or `None`.
pub(crate) fn format(headers: &HeaderMap) -> Option<Format> {
    format_among(headers, |_| true)
}

/// Returns the first accepted format that the address supports.
pub(crate) fn format_among(headers: &HeaderMap, is_supported: impl Fn(Format) -> bool) -> Option<Format> {
    let mut ranges = media_ranges(headers).peekable();
    if ranges.peek().is_none() {
        return Some(Format::Json);
    }
    ranges.filter_map(parse_range).find(|format| is_supported(*format))
}

/// Returns whether the client prefers YAML.
pub(crate) fn prefers_yaml(headers: &HeaderMap) -> bool {
    media_ranges(headers).find(|range| parse_range(range).is_some()).is_some_and(|range| range.starts_with(YAML))
}

/// Returns whether the client prefers protobuf, as the typed clients of Go do.
pub(crate) fn prefers_protobuf(headers: &HeaderMap) -> bool {
    media_ranges(headers).next() == Some("application/vnd.kubernetes.protobuf")
}

/// Returns whether the client accepts gzip.
pub(crate) fn accepts_gzip(headers: &HeaderMap) -> bool {
    let values = headers.get_all(header::ACCEPT_ENCODING).iter().filter_map(|v| v.to_str().ok());
    values.flat_map(|v| v.split(',')).any(|encoding| {
        let (name, weight) = encoding.split_once(';').unwrap_or((encoding, ""));
        name.trim() == "gzip" && !matches!(weight.trim(), "q=0" | "q=0.0")
    })
}

/// Returns the media ranges that a client accepts, in its order.
fn media_ranges(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    let values = headers.get_all(header::ACCEPT).iter();
    values.flat_map(|v| v.to_str().unwrap_or_default().split(',')).map(str::trim).filter(|range| !range.is_empty())
}

fn parse_range(range: &str) -> Option<Format> {
    let mut parts = range.split(';').map(str::trim);
    let media_type = parts.next()?;
    if !matches!(media_type, "application/json" | YAML | "application/*" | "*/*") {
        return None;
    }
    let mut kind = "";
    let mut group = "";
    let mut version = "";
    for part in parts {
        match part.split_once('=') {
            Some(("as", value)) => kind = value,
            Some(("g", value)) => group = value,
            Some(("v", value)) => version = value,
            // Quality values, character sets and pretty printing are ignored.
            _ => {}
        }
    }
    let version = match version {
        "v1" => "v1",
        "v1beta1" => "v1beta1",
        "v2" => "v2",
        "v2beta1" => "v2beta1",
        _ => "",
    };
    match (kind, group, version) {
        ("", _, _) => Some(Format::Json),
        ("Table", "meta.k8s.io", v @ ("v1" | "v1beta1")) => Some(Format::Table(v)),
        ("PartialObjectMetadata" | "PartialObjectMetadataList", "meta.k8s.io", v @ ("v1" | "v1beta1")) => {
            Some(Format::Partial(v))
        }
        ("APIGroupDiscoveryList", "apidiscovery.k8s.io", v @ ("v2" | "v2beta1")) => Some(Format::Aggregated(v)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_supported_format_wins() {
        for (accept, expected) in [
            ("application/json;as=Table;v=v1;g=meta.k8s.io,application/json", Some(Format::Table("v1"))),
            ("application/json;as=Table;v=v1;g=other,application/json", Some(Format::Json)),
            ("application/vnd.kubernetes.protobuf,application/json", Some(Format::Json)),
            ("application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1", Some(Format::Partial("v1"))),
            ("application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList", Some(Format::Aggregated("v2"))),
            ("*/*", Some(Format::Json)),
            ("application/vnd.kubernetes.protobuf", None),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(header::ACCEPT, accept.parse().expect("a header"));
            assert_eq!(format(&headers), expected, "{accept}");
        }
        assert_eq!(format(&HeaderMap::new()), Some(Format::Json));
    }

    #[test]
    fn formats_that_a_path_does_not_support_are_skipped() {
        let plain = |accept: &str| {
            let headers = HeaderMap::from_iter([(header::ACCEPT, accept.parse().expect("a header"))]);
            (format_among(&headers, |format| format == Format::Json), prefers_yaml(&headers))
        };
        let table = "application/json;as=Table;v=v1;g=meta.k8s.io";
        assert_eq!(plain(table), (None, false));
        assert_eq!(plain(&format!("{table},application/json")), (Some(Format::Json), false));
        assert_eq!(plain("application/yaml,application/json"), (Some(Format::Json), true));
        assert_eq!(plain("text/plain,application/json,application/yaml"), (Some(Format::Json), false));
    }
}
