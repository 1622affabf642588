//! The status of an Ingress, which lists the addresses at which it is served.

use crate::controllers::FIELD_MANAGER;
use crate::controllers::gateway::frontend;
use crate::controllers::gateway::view::{Parsed, View, to_json};
use crate::gateway::{ENTRY_NAMESPACE, INGRESS_SERVICE};
use serde::Serialize;
use steersman_domain::views::ManagedFieldsEntry;
use steersman_domain::views::ingress::{IngressSpec, StoredIngressStatus};
use steersman_domain::{ObjectMeta, Service};

/// A status to write. The default has no addresses.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct IngressStatus {
    load_balancer: LoadBalancer,
}

#[derive(Default, Serialize)]
struct LoadBalancer {
    #[serde(skip_serializing_if = "Option::is_none")]
    ingress: Option<Vec<Address>>,
}

#[derive(Serialize)]
struct Address {
    ip: String,
}

impl IngressStatus {
    /// Returns the status of the Ingresses that this controller serves, with the addresses of their common Service.
    pub(super) fn served(view: &mut View<'_>) -> Self {
        let Some(service) = view.get::<Service>(ENTRY_NAMESPACE, INGRESS_SERVICE) else {
            return IngressStatus::default();
        };
        let addresses = frontend::addresses(service).into_iter().map(|ip| Address { ip }).collect();
        IngressStatus { load_balancer: LoadBalancer { ingress: Some(addresses) } }
    }

    /// Returns whether this status has the same addresses as the stored status of an Ingress.
    pub(super) fn has_addresses_of(&self, ingress: &Parsed<'_, IngressSpec>) -> bool {
        let stored: StoredIngressStatus = ingress.status();
        stored.load_balancer.ingress == to_json(&self.load_balancer.ingress)
    }
}

/// Returns whether the status of an Ingress shows that another controller serves it.
pub(super) fn is_from_another_controller(view: &mut View<'_>, ingress: &Parsed<'_, IngressSpec>) -> bool {
    let stored: StoredIngressStatus = ingress.status();
    if stored.load_balancer.ingress.as_array().is_none_or(Vec::is_empty) {
        return false;
    }
    // This controller has written the addresses if it serves the Ingress and no other manager has written the status.
    // Such addresses may be outdated, but they are no sign of another controller.
    if view.published_secret().is_some() && !has_foreign_status_manager(ingress.meta) {
        return false;
    }
    !ingress.has_status(&IngressStatus::served(view))
}

fn has_foreign_status_manager(meta: &ObjectMeta) -> bool {
    let entries = ManagedFieldsEntry::all(meta);
    entries.iter().any(|entry| entry.subresource == "status" && entry.manager.as_deref() != Some(FIELD_MANAGER))
}
