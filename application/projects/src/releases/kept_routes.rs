//! Lets a user without permission for Gateway API routes roll back everything else.

use crate::api::ApiRequest;
use crate::errors::{Error, Result};
use crate::releases::history::History;
use serde_json::json;
use steersman_application::releases::{ROUTE_KINDS, Record, Reference, ReleasedKind};

/// Takes the routes out of a rollback if the user may not change them. Returns a note if the rollback would otherwise
/// have changed any of the `running` release's routes, and fails if those routes may depend on a Service that it changes.
pub(super) async fn keep_forbidden_routes(
    history: History<'_>,
    running: &Record,
    rollback: &mut Record,
) -> Result<Option<String>> {
    let checksums = rollback.route_checksums();
    let mut is_allowed = true;
    for (kind, _) in ROUTE_KINDS.iter().filter(|(_, annotation)| checksums.contains_key(*annotation)) {
        is_allowed &= may_change(history, kind).await?;
    }
    if is_allowed {
        return Ok(None);
    }
    let changed = rollback.objects.iter().filter(|entry| {
        !running.objects.iter().any(|other| other.reference == entry.reference && other.manifest == entry.manifest)
    });
    let changed: Vec<&Reference> = changed.map(|entry| &entry.reference).chain(&rollback.removed).collect();
    let kept = Vec::from_iter(changed.iter().filter(|it| it.is_gateway_route()).map(ToString::to_string)).join(", ");
    if let (Some(service), false) = (changed.iter().find(|it| it.kind == "Service"), kept.is_empty()) {
        return Err(Error::Refused(format!(
            "this rollback changes both {service} and {kept}, and a site could go down without the latter: ask \
             someone who may change routes to run it"
        )));
    }
    rollback.remove_gateway_routes();
    Ok((!kept.is_empty()).then(|| format!("these routes are not rolled back, because you may not change them: {kept}")))
}

async fn may_change(history: History<'_>, kind: &ReleasedKind) -> Result<bool> {
    for verb in ["get", "create", "update", "delete"] {
        let attributes =
            json!({"namespace": history.namespace, "verb": verb, "group": kind.group, "resource": kind.plural});
        let review = json!({"spec": {"resourceAttributes": attributes}});
        let request = ApiRequest::post("/apis/authorization.k8s.io/v1/selfsubjectaccessreviews".to_owned(), &review);
        if history.api.json(request.idempotent()).await?.pointer("/status/allowed") != Some(&json!(true)) {
            return Ok(false);
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{stub_client, test_response};
    use steersman_application::releases::Entry;

    /// Returns a record with these versions of a Service and a route.
    fn record(service: u32, route: u32) -> Record {
        let objects = [("Service", service), ("HTTPRoute", route)].map(|(kind, version)| Entry {
            reference: Reference { kind: kind.to_owned(), name: "web".to_owned() },
            stage: 0,
            manifest: json!({"spec": {"version": version}}),
        });
        Record { objects: objects.into(), ..Record::default() }
    }

    /// Returns the note or the error, and whether the rollback still includes the route.
    async fn roll_back(mut rollback: Record, is_allowed: bool) -> (Result<Option<String>, String>, bool) {
        let api = stub_client(move |_, _| test_response(201, &json!({"status": {"allowed": is_allowed}}).to_string()));
        let history = History { api: &api, namespace: "shop", project: "shop" };
        let result = keep_forbidden_routes(history, &record(2, 2), &mut rollback).await;
        (result.map_err(|error| error.to_string()), rollback.objects.iter().any(|it| it.reference.is_gateway_route()))
    }

    #[tokio::test]
    async fn a_forbidden_route_stays_unless_its_service_changes_too() {
        assert_eq!(roll_back(record(1, 1), true).await, (Ok(None), true));
        assert_eq!(roll_back(record(1, 2), false).await, (Ok(None), false));
        let (note, has_route) = roll_back(record(2, 1), false).await;
        assert!(!has_route && note.unwrap().is_some_and(|note| note.ends_with("httproute/web")));
        let error = roll_back(record(1, 1), false).await.0.unwrap_err();
        assert!(error.contains("changes both service/web and httproute/web"), "{error}");
    }
}
