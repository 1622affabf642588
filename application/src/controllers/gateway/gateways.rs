//! Gateways and ListenerSets: their entries with the valid listeners, and their statuses.

use super::listeners::{Checked, client_validation, kinds};
use super::status::{State, is_true};
use super::view::{Parsed, View, referent, text};
use super::{class, frontend};
use crate::gateway::{ADDRESSES, GATEWAY_GROUP, KeyPair, Listener, Problem};
use crate::snapshot::links::items;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use steersman_domain::Str;
use steersman_domain::meta::condition;

impl<'a> View<'a> {
    /// Returns the Gateway that an object is or extends, if it is one of this controller.
    pub(super) fn gateway_of(&mut self, owner: &Parsed<'a>) -> Option<Parsed<'a>> {
        let parent = referent(&owner.spec["parentRef"], "Gateway", &owner.source.namespace);
        let gateway = match &*owner.source.kind {
            "Gateway" => owner.clone(),
            _ => self.dynamic(&parent).filter(|_| parent.kind == "Gateway")?,
        };
        self.class_of(&gateway).map(|_| gateway)
    }

    /// Returns whether a Gateway has the listeners of an object.
    pub(super) fn includes(&mut self, gateway: &Parsed<'_>, owner: &Parsed<'_>) -> bool {
        let rule = &gateway.spec["allowedListeners"]["namespaces"];
        owner.source == gateway.source || self.admits(rule, "None", &gateway.source.namespace, &owner.source.namespace)
    }

    /// Returns the reason why a Gateway is not accepted, whatever its listeners are.
    fn rejection(&mut self, gateway: &Parsed<'_>) -> Option<Problem> {
        let is_unsupported = |address: &Value| {
            address["type"].as_str().is_some_and(|kind| kind != "IPAddress") || text(&address["value"]).contains(':')
        };
        let unsupported =
            || Problem::new("UnsupportedAddress", "addresses must be IPv4 addresses of the type IPAddress");
        let parameters = self.class_of(gateway).and_then(|class| class::parameters(&class.spec));
        let parameters = parameters.or_else(|| class::parameters(&gateway.spec["infrastructure"]));
        parameters.or_else(|| items(&gateway.spec["addresses"]).iter().any(is_unsupported).then(unsupported))
    }

    /// Returns the certificate of a Gateway for its backends.
    fn identity(&mut self, gateway: &Parsed<'_>) -> Result<Option<Arc<KeyPair>>, Problem> {
        const REASON: &str = "InvalidClientCertificateRef";
        let reference = &gateway.spec["tls"]["backend"]["clientCertificateRef"];
        if reference.is_null() {
            return Ok(None);
        }
        let loaded = self.load_reference(&gateway.source, reference, REASON)?;
        loaded.problem.map_or(Ok(loaded.pair), |message| Err(Problem::new(REASON, message)))
    }

    /// Returns the number of routes of each listener.
    fn count_routes(&mut self, owner: &Parsed<'_>) -> BTreeMap<Str, usize> {
        let mut counts = BTreeMap::new();
        let routes = self.linked_objects(format!("routes/{}", owner.source));
        for route in routes.filter(|route| super::routes::KINDS.contains(&&*route.source.kind)) {
            let mut listeners = BTreeSet::new();
            for reference in items(&route.spec["parentRefs"]) {
                if referent(reference, "Gateway", &route.source.namespace) == owner.source {
                    listeners.extend(self.attach(&route, reference, owner).into_iter().flatten().map(|(name, _)| name));
                }
            }
            listeners.into_iter().for_each(|name| *counts.entry(name).or_default() += 1);
        }
        counts
    }

    fn listener_statuses(&mut self, owner: &Parsed<'_>, checked: &[Checked], obstacle: Option<&Problem>) -> Value {
        let counts = self.count_routes(owner);
        let old = owner.status();
        let statuses = items(&owner.spec["listeners"]).iter().zip(checked).map(|(spec, checked)| {
            let pending = obstacle.map(|obstacle| Problem::new("Pending", &*obstacle.message));
            let conflict = checked.conflict.clone().unwrap_or_else(|| Problem::new("NoConflicts", ""));
            let states = [
                State::unless("Accepted", checked.rejection.as_ref()),
                State::unless("Programmed", checked.obstacle().or(pending).as_ref()),
                State::unless("ResolvedRefs", checked.unresolved.as_ref()),
                State::new("Conflicted", checked.conflict.is_some(), conflict),
            ];
            let before = items(&old["listeners"]).iter().find(|status| status["name"] == spec["name"]);
            let conditions = self.conditions(owner, before.map_or(&Value::Null, |it| &it["conditions"]), &states);
            let kinds: Value = kinds(spec).0.iter().map(|kind| json!({"group": GATEWAY_GROUP, "kind": kind})).collect();
            let routes = counts.get(text(&spec["name"])).copied().unwrap_or(0);
            json!({"name": spec["name"], "supportedKinds": kinds, "attachedRoutes": routes, "conditions": conditions})
        });
        statuses.collect()
    }
}

pub(super) fn reconcile(view: &mut View<'_>) {
    let Some((gateway, owner)) = view.own().and_then(|owner| Some((view.gateway_of(&owner)?, owner))) else {
        if let Some(gateway) = view.own().filter(|it| it.source.kind == "Gateway" && view.service_of(it).is_ok()) {
            let _deleted = view.plan_service(&gateway, &BTreeSet::new());
        }
        return view.publish(None, &[]);
    };
    let is_set = owner.source != gateway.source;
    let mut sets: Vec<Parsed<'_>> = view.linked_objects(format!("sets/{}", gateway.source)).collect();
    sets.retain(|set| view.includes(&gateway, set));
    let older = sets.iter().filter(|set| set.age() < owner.age()).chain([&gateway]).filter(|_| is_set);
    let earlier: Vec<&Value> = older.flat_map(|other| items(&other.spec["listeners"])).collect();
    let rejection = match view.rejection(&gateway) {
        _ if !view.includes(&gateway, &owner) => Some(Problem::new(
            "NotAllowed",
            format!("allowedListeners of {} does not admit this namespace", gateway.source),
        )),
        Some(problem) if is_set => Some(Problem::new("ParentNotAccepted", problem.message)),
        rejection => rejection,
    };
    let checked: Vec<Checked> =
        items(&owner.spec["listeners"]).iter().map(|spec| view.check(&gateway, &owner, spec, &earlier)).collect();
    // A Gateway keeps its addresses while a certificate is missing.
    let usable = || checked.iter().filter(|it| it.rejection.is_none() && (!is_set || it.obstacle().is_none()));
    let invalid = checked.iter().find_map(Checked::obstacle).map(|it| Problem::new("ListenersNotValid", it.message));
    let rejection = rejection.or_else(|| invalid.clone().filter(|_| usable().count() == 0));
    let sets: Vec<Value> = sets.iter().map(|set| json!({"spec": set.spec, "status": set.status()})).collect();
    let accepted_sets: Vec<&Value> =
        sets.iter().filter(|set| is_true(&set["status"]["conditions"], "Accepted")).collect();
    let service = match is_set {
        true => view.service_of(&gateway),
        false => {
            let own = usable().map(|checked| checked.listener.at.port);
            let ports = own.chain(accepted_sets.iter().flat_map(|set| accepted_ports(set)));
            view.plan_service(&gateway, &ports.filter(|_| rejection.is_none()).collect())
        }
    };
    let identity = view.identity(&gateway);
    let mut entry = owner.entry();
    if service.is_ok() && rejection.as_ref().is_none_or(|problem| problem.reason == "ListenersNotValid") {
        let valid = checked.iter().filter(|checked| checked.obstacle().is_none());
        let identity = || identity.clone().ok().flatten();
        entry.listeners = valid.map(|it| Arc::new(Listener { identity: identity(), ..it.listener.clone() })).collect();
        entry.orders = checked.iter().flat_map(|checked| checked.orders.clone()).collect();
    }
    view.publish(Some(&entry), &[]);

    let obstacle = rejection.clone().filter(|_| is_set).or(service.clone().err());
    let obstacle =
        obstacle.or_else(|| entry.listeners.is_empty().then(|| Problem::new("Invalid", "no listener is valid")));
    let accepted = match (&rejection, invalid) {
        (None, Some(invalid)) if !is_set => State::new("Accepted", true, invalid),
        _ => State::unless("Accepted", rejection.as_ref()),
    };
    let mut states = vec![accepted, State::unless("Programmed", obstacle.as_ref())];
    let mut status = json!({"listeners": view.listener_statuses(&owner, &checked, obstacle.as_ref())});
    if !is_set {
        states.extend(gateway_states(&gateway, &checked, identity.err()));
        if let Some(service) = service.as_ref().ok().filter(|_| obstacle.is_none()) {
            let conditions = &service.status.conditions;
            let unbound = condition(conditions, "PortsBound").filter(|bound| !bound.is_true());
            let note = condition(conditions, "LoadBalancerPending").or(unbound).map_or("", |it| &it.message);
            states[1] = State::new("Programmed", true, Problem::new("Programmed", note));
            if service.metadata.annotations.contains_key(ADDRESSES) && service.ingress_addresses().is_empty() {
                states[1] = State::new("Programmed", false, Problem::new("AddressNotUsable", note));
            }
        }
        let addresses = service.iter().flat_map(|service| frontend::addresses(service));
        status["addresses"] = addresses.map(|ip| json!({"type": "IPAddress", "value": ip})).collect();
        if gateway.spec["allowedListeners"].is_object() {
            status["attachedListenerSets"] = accepted_sets.len().into();
        }
    }
    status["conditions"] = view.conditions(&owner, &owner.status()["conditions"], &states);
    view.set_status(&owner, &status);
}

/// Returns the ports of the accepted listeners of a set.
fn accepted_ports(set: &Value) -> impl Iterator<Item = u16> {
    let statuses =
        items(&set["status"]["listeners"]).iter().filter(|status| is_true(&status["conditions"], "Accepted"));
    let spec = |status: &Value| items(&set["spec"]["listeners"]).iter().find(|spec| spec["name"] == status["name"]);
    statuses.filter_map(move |status| spec(status)?["port"].as_u64()?.try_into().ok())
}

/// Returns the conditions that sets do not have.
fn gateway_states(gateway: &Parsed<'_>, checked: &[Checked], invalid_identity: Option<Problem>) -> Vec<State> {
    let unresolved = checked.iter().find_map(|checked| checked.unresolved.as_ref());
    let unresolved = invalid_identity.or(unresolved.map(|it| Problem::new("ListenersNotResolved", &*it.message)));
    let mut states = vec![State::unless("ResolvedRefs", unresolved.as_ref())];
    let is_open = |listener: &Value| client_validation(gateway, &listener["port"])["mode"] == "AllowInsecureFallback";
    if items(&gateway.spec["listeners"]).iter().any(is_open) {
        let cause = Problem::new("ConfigurationChanged", "clients without a valid certificate are admitted");
        states.push(State::new("InsecureFrontendValidationMode", true, cause));
    }
    states
}
