//! Patterns of URL paths, such as `/apis/steersman.io/v1/nodes/{node}/metrics`:
//!
//! | Segment | Matches |
//! |---|---|
//! | `metrics` | itself |
//! | `{node}` | any segment |
//! | `{resource}` | a plural of Kubernetes, with or without its group, such as `deployments.apps` |
//! | `{path..}` | all segments that follow, possibly none |

use crate::routing::route::described_kind;

/// Segments that stand in a path for the parameters of its pattern, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PathParams(Vec<(&'static str, String)>);

impl PathParams {
    /// Parses the segments of a path. Returns `None` if they do not match the pattern.
    pub(crate) fn parse(pattern: &'static str, segments: &[&str]) -> Option<Self> {
        // Every request for a custom object fails on all patterns, so this must be cheap.
        let path = segments.iter().flat_map(|segment| [b'/'].into_iter().chain(segment.bytes()));
        if pattern.bytes().take_while(|byte| *byte != b'{').zip(path).any(|(expected, found)| expected != found) {
            return None;
        }
        let mut params = Vec::new();
        let mut segments = segments.iter();
        for expected in pattern.trim_start_matches('/').split('/') {
            let Some(name) = parameter(expected) else {
                segments.next().filter(|segment| **segment == expected)?;
                continue;
            };
            if let Some(name) = name.strip_suffix("..") {
                params.extend(segments.map(|segment| (name, (*segment).to_owned())));
                return Some(PathParams(params));
            }
            let segment = segments.next()?;
            if name == "resource" {
                described_kind(segment)?;
            }
            params.push((name, (*segment).to_owned()));
        }
        segments.next().is_none().then_some(PathParams(params))
    }

    /// Returns a parameter, or an empty string if the path has none.
    pub(crate) fn get(&self, name: &str) -> &str {
        self.find(name).unwrap_or_default()
    }

    /// Returns a parameter, or `None` if the path has none.
    pub(crate) fn find(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(key, _)| *key == name).map(|(_, value)| value.as_str())
    }

    /// Returns all parameters.
    pub(crate) fn all(&self) -> Vec<&str> {
        self.0.iter().map(|(_, value)| value.as_str()).collect()
    }
}

/// Returns the name in a segment such as `{node}`.
fn parameter(segment: &'static str) -> Option<&'static str> {
    segment.strip_prefix('{')?.strip_suffix('}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_capture_segments() {
        for (pattern, path, expected) in [
            ("/version", "version", Some(&[][..])),
            ("/version", "version/x", None),
            ("/nodes/{node}/logs", "nodes/n1/logs", Some(&["n1"])),
            ("/nodes/{node}/logs", "nodes/n1", None),
            ("/servers/{path..}", "servers", Some(&[])),
            ("/servers/{path..}", "servers/a/lead", Some(&["a", "lead"])),
            ("/{resource}/{name}", "deployments.apps/web", Some(&["deployments.apps", "web"])),
            ("/{resource}/{name}", "nothings/web", None),
        ] {
            let segments: Vec<&str> = path.split('/').collect();
            let params = PathParams::parse(pattern, &segments);
            assert_eq!(params.as_ref().map(PathParams::all).as_deref(), expected, "{pattern} {path}");
        }
        let params = PathParams::parse("/nodes/{node}", &["nodes", "n1"]).expect("matches");
        assert_eq!((params.get("node"), params.get("id"), params.find("id")), ("n1", "", None));
    }
}
