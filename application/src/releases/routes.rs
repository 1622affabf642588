//! The Gateway API routes in a release.
//!
//! The release controller writes with its own permissions, and the role `edit` does not cover routes. Anyone with that
//! role can replace the Secrets that hold a record, so a record alone is not enough to have a route written. The Release
//! must also have a checksum of its routes, which the server accepts only from a user who may change them.

use super::record::{Entry, Record, RecordName, Reference, ReleasedKind, released};
use super::{Release, Str};
use serde_json::json;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use steersman_domain::views::gateway_api::GATEWAY_GROUP;

const API_VERSION: &str = "gateway.networking.k8s.io/v1";

/// On a Release: a checksum of its HTTPRoutes. Setting it requires permission to change them.
pub const HTTP_ROUTES: &str = "steersman.io/httproutes";
/// On a Release: a checksum of its GRPCRoutes. Setting it requires permission to change them.
pub const GRPC_ROUTES: &str = "steersman.io/grpcroutes";

/// The kinds of routes that a release writes and undoes, each with the annotation for its checksum.
pub const ROUTE_KINDS: [(ReleasedKind, &str); 2] = [
    (released(GATEWAY_GROUP, API_VERSION, "HTTPRoute", "httproutes"), HTTP_ROUTES),
    (released(GATEWAY_GROUP, API_VERSION, "GRPCRoute", "grpcroutes"), GRPC_ROUTES),
];

/// The checksums of a record's routes, by annotation.
pub type RouteChecksums = BTreeMap<String, String>;

impl Reference {
    /// Returns whether the object is an HTTPRoute or a GRPCRoute.
    pub fn is_gateway_route(&self) -> bool {
        ROUTE_KINDS.iter().any(|(released, _)| released.kind == self.kind)
    }
}

impl Record {
    /// Returns a checksum for each kind of route that the record writes or deletes.
    pub fn route_checksums(&self) -> RouteChecksums {
        let mut checksums = BTreeMap::new();
        for (ReleasedKind { kind, .. }, annotation) in ROUTE_KINDS {
            let written: Vec<&Entry> = self.objects.iter().filter(|entry| entry.reference.kind == kind).collect();
            let removed: Vec<&Reference> = self.removed.iter().filter(|reference| reference.kind == kind).collect();
            if written.is_empty() && removed.is_empty() {
                continue;
            }
            let mut routes = json!([written, removed]);
            // The order of keys depends on a serde_json feature, which a host program may turn on.
            routes.sort_all_objects();
            checksums.insert(annotation.to_owned(), format!("{:x}", Sha256::digest(routes.to_string())));
        }
        checksums
    }

    /// Makes the record leave all HTTPRoutes and GRPCRoutes alone.
    pub fn remove_gateway_routes(&mut self) {
        self.objects.retain(|entry| !entry.reference.is_gateway_route());
        self.removed.retain(|reference| !reference.is_gateway_route());
    }
}

impl Release {
    /// Returns whether the routes in one of the release's records are the ones that it was created with.
    pub fn authorizes_routes(&self, record: &Record, name: RecordName) -> bool {
        record.route_checksums().iter().all(|(annotation, checksum)| {
            let expected = match name {
                RecordName::Manifests => self.metadata.annotations.get(annotation).map(Str::as_str),
                RecordName::Before => {
                    self.status.as_ref().and_then(|status| status.saved_routes.get(annotation)).map(String::as_str)
                }
            };
            expected == Some(checksum)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route(kind: &str, port: u16) -> Entry {
        let reference = Reference { kind: kind.to_owned(), name: "shop".to_owned() };
        Entry { reference, stage: 0, manifest: json!({"spec": {"rules": [{"backendRefs": [{"port": port}]}]}}) }
    }

    fn record(objects: &[Entry]) -> Record {
        Record { objects: objects.to_vec(), ..Record::default() }
    }

    #[test]
    fn a_replaced_record_cannot_change_add_or_delete_a_route() {
        let sent = record(&[route("HTTPRoute", 80)]);
        let mut release = Release::default();
        for (annotation, checksum) in sent.route_checksums() {
            release.metadata.annotations.insert(annotation.as_str(), checksum.into());
        }
        assert!(release.authorizes_routes(&sent, RecordName::Manifests));
        assert!(!release.authorizes_routes(&sent, RecordName::Before));
        let changed = record(&[route("HTTPRoute", 81)]);
        let added = record(&[route("HTTPRoute", 80), route("GRPCRoute", 80)]);
        let deleting = Record { removed: vec![route("HTTPRoute", 80).reference], ..sent };
        for forged in [changed, added, deleting] {
            assert!(!release.authorizes_routes(&forged, RecordName::Manifests), "{forged:?}");
        }
    }

    #[test]
    fn a_rollback_keeps_a_route_that_the_earlier_release_applied_without_recording_it() {
        let running = record(&[route("HTTPRoute", 80), route("GRPCRoute", 80)]);
        let earlier = Record { routes: vec![route("HTTPRoute", 80).reference], ..Record::default() };
        assert_eq!(earlier.for_rollback(&running).removed, [route("GRPCRoute", 80).reference]);
    }
}
