//! Decides which routes a listener admits, and which ListenerSets a Gateway admits.

use super::listeners::served_kinds;
use super::view::{Parsed, View};
use crate::gateway::limits::{Budget, MAX_BYTES};
use crate::gateway::{Problem, Source, hosts};
use steersman_domain::selector::Selector;
use steersman_domain::views::gateway_api::{GatewaySpec, ListenerSpec, NamespaceRule, Reference, RouteSpec};
use steersman_domain::{Namespace, Str};

/// A listener that serves a route.
pub(super) struct AttachedListener {
    pub(super) name: Str,
    pub(super) is_https: bool,
    /// The host names that the listener and the route have in common.
    pub(super) hosts: Vec<Str>,
}

impl View<'_> {
    /// Returns the listeners of a parent that serve a route. `reference` is the item of the route's `parentRefs` that
    /// names the parent. The error names the first test that no listener has passed.
    pub(super) fn attach(
        &mut self,
        route: &Parsed<'_, RouteSpec>,
        reference: &Reference,
        parent: &Parsed<'_, GatewaySpec>,
    ) -> Result<Vec<AttachedListener>, Problem> {
        let mut listeners: Vec<&ListenerSpec> = parent.spec.listeners.iter().collect();
        listeners.retain(|listener| is_selected(listener, reference));
        if listeners.is_empty() {
            return Err(no_listener("NoMatchingParent", &parent.source, "with this name and port"));
        }

        listeners.retain(|listener| self.admits_route(listener, &parent.source, &route.source));
        if listeners.is_empty() {
            return Err(no_listener("NotAllowedByListeners", &parent.source, "that allows this kind and namespace"));
        }

        let mut attached = Vec::new();
        let mut budget = Budget::new(MAX_BYTES);
        for listener in listeners {
            // The host names so far are already too many for an entry, so the route is disabled.
            if budget.is_exceeded() {
                break;
            }
            let hosts = common_hosts(listener.hostname.text(), &route.spec.hostnames);
            if !hosts.is_empty() {
                budget.charge(&hosts);
                attached.push(AttachedListener {
                    name: listener.name.text().into(),
                    is_https: listener.protocol == "HTTPS",
                    hosts,
                });
            }
        }
        if attached.is_empty() {
            return Err(no_listener("NoMatchingListenerHostname", &parent.source, "for these host names"));
        }
        Ok(attached)
    }

    /// Returns whether a Gateway serves the listeners of `owner`, which is the Gateway itself or a ListenerSet.
    pub(super) fn admits_listeners_of(&mut self, gateway: &Parsed<'_, GatewaySpec>, owner: &Source) -> bool {
        if *owner == gateway.source {
            return true;
        }
        let Some(allowed) = &gateway.spec.allowed_listeners else { return false };
        self.admits_namespace(&allowed.namespaces, "None", &gateway.source.namespace, &owner.namespace)
    }

    fn admits_route(&mut self, listener: &ListenerSpec, parent: &Source, route: &Source) -> bool {
        served_kinds(listener).contains(&route.kind.as_str())
            && self.admits_namespace(&listener.allowed_routes.namespaces, "Same", &parent.namespace, &route.namespace)
    }

    /// Returns whether the rule of an object in the namespace `own` admits the namespace `other`.
    fn admits_namespace(&mut self, rule: &NamespaceRule, default_from: &str, own: &str, other: &str) -> bool {
        match rule.from.as_deref().unwrap_or(default_from) {
            "All" => true,
            "Same" => own == other,
            "Selector" => {
                let Some(namespace) = self.get::<Namespace>("", other) else { return false };
                let Some(selector) = &rule.selector else { return false };
                Selector::from_labels(selector).is_ok_and(|selector| selector.matches(&namespace.metadata.labels))
            }
            _ => false,
        }
    }
}

/// Returns whether a listener has the name and the port that a reference asks for, if it asks for them.
fn is_selected(listener: &ListenerSpec, reference: &Reference) -> bool {
    let has_name = reference.section_name.is_absent() || reference.section_name == listener.name;
    let has_port = reference.port.is_absent() || reference.port == listener.port;
    has_name && has_port
}

/// Returns the host names for which a listener serves a route. A route without host names takes that of the listener.
fn common_hosts(listener_host: &str, route_hosts: &[Str]) -> Vec<Str> {
    if route_hosts.is_empty() {
        return vec![listener_host.into()];
    }
    let mut common: Vec<Str> =
        route_hosts.iter().filter_map(|host| hosts::intersection(listener_host, host)).map(Str::from).collect();
    common.sort();
    common.dedup();
    common
}

fn no_listener(reason: &str, parent: &Source, requirement: &str) -> Problem {
    Problem::new(reason, format!("{parent} has no listener {requirement}"))
}
