//! Ingresses, and the routes of the Gateway API.

use super::{first_of, items, list, text};
use crate::finding::{Finding, Severity, named};
use crate::reader::Collection;
use crate::view::{GRACE, View};
use serde_json::Value;
use steersman_application::gateway::{ENTRY_NAMESPACE, GATEWAY_GROUP, INGRESS_SERVICE, Problem};
use steersman_domain::dynamic::DynamicKind;
use steersman_domain::dynamic::builtin::INGRESS_CLASS;
use steersman_domain::{Key, Kind, Object, Service};

impl View<'_> {
    /// Checks a port of a Service, by its number or its name, to which a route sends requests.
    fn destination(&self, route: &Key, service: &Key, port: &Value) -> Vec<Finding> {
        const FIELDS: &str = "ackend|rules";
        let Some(found) = self.get::<Service>(&service.namespace, &service.name) else {
            let missing = self.missing(service, &format!("{} sends requests to it", named(route)));
            return list(missing.map(|finding| finding.suspect(route, FIELDS)));
        };
        let ports = &found.spec.ports;
        if port.is_null()
            || found.external_name().is_some()
            || ports.iter().any(|own| *port == own.port || *port == *own.name)
        {
            let mut causes = self.backend(found);
            if !self.has_ready_pod(found) {
                causes.iter_mut().for_each(|finding| finding.severity = Severity::Error);
            }
            return causes;
        }
        let all: Vec<String> = ports.iter().map(|own| format!("{} {}", own.port, own.name).trim().to_owned()).collect();
        let cause =
            format!("it sends requests to port {port} of {}, which has only {}", named(service), all.join(", "));
        let finding =
            Finding::error(route, "PortNotFound", cause).remedy("Use the port of the Service, not that of its pods.");
        vec![finding.part(&service.name).suspect(route, FIELDS).suspect(service, "ports")]
    }

    pub(super) fn ingress(&self, ingress: &Object, spec: &Value, status: &Value) -> Vec<Finding> {
        let key = ingress.key();
        let meta = ingress.meta();
        let paths = items(&spec["rules"]).iter().flat_map(|rule| items(&rule["http"]["paths"]));
        let backends = paths.map(|path| &path["backend"]).chain([&spec["defaultBackend"]]).map(|it| &it["service"]);
        let mut found: Vec<Finding> = Vec::new();
        for backend in backends.filter(|backend| backend.is_object()) {
            let port = if backend["port"]["name"].is_string() { "name" } else { "number" };
            let service = Key::new(Kind::Service, &meta.namespace, text(&backend["name"]));
            found.extend(self.destination(&key, &service, &backend["port"][port]));
        }
        // A controller may be about to issue it.
        let is_issued = meta.annotations.keys().any(|name| name.contains("cert-manager") || name.contains("acme"));
        let is_due = self.is_older(meta.creation_timestamp, GRACE * 4) || !is_issued && self.is_subject(&key);
        for tls in items(&spec["tls"]).iter().filter(|_| is_due) {
            let is_local = items(&tls["hosts"]).iter().any(|host| text(host).ends_with("localhost"));
            let secret = tls["secretName"]
                .as_str()
                .filter(|_| !is_local)
                .map(|name| Key::new(Kind::Secret, &meta.namespace, name));
            let missing =
                secret.and_then(|secret| self.missing(&secret, &format!("{} needs its certificate", named(&key))));
            found.extend(missing.map(|finding| finding.suspect(&key, "tls")));
        }
        found.extend(self.reported_by_gateway(ingress));
        if status["loadBalancer"]["ingress"][0].is_null()
            && found.iter().all(|finding| finding.reason != "HostConflict")
        {
            found.extend(self.unserved(ingress, spec));
        }
        found
    }

    /// Returns the problems that only Steersman's gateway can see.
    fn reported_by_gateway(&self, ingress: &Object) -> Vec<Finding> {
        let key = ingress.key();
        if self.get::<Service>(ENTRY_NAMESPACE, INGRESS_SERVICE).is_some() {
            self.knows(&Collection::of(&Key::new(Kind::Secret, ENTRY_NAMESPACE, "")));
        }
        let finding = |Problem { reason, message }: &Problem| {
            let remedy = match reason.as_str() {
                "AnnotationIgnored" | "RouteDisabled" => "Correct or remove the annotation.",
                "HostConflict" => "Use another host, or have its owner share it.",
                "InvalidCertificate" => "Put a valid certificate and its key into the Secret.",
                _ => "Correct the Ingress.",
            };
            let finding = Finding::error(&key, reason, message).remedy(remedy).part(message);
            finding.minor_if(reason == "AnnotationIgnored").suspect(&key, "spec")
        };
        let is_found_above = |it: &Problem| it.reason == "BackendNotFound" || it.message.contains("does not exist");
        self.scene.problems.get(&key).into_iter().flatten().filter(|it| !is_found_above(it)).map(finding).collect()
    }

    fn unserved(&self, ingress: &Object, spec: &Value) -> Option<Finding> {
        let key = ingress.key();
        let since = ingress.meta().creation_timestamp;
        let class = spec["ingressClassName"].as_str();
        // Steersman serves its own class without an object.
        let named_class = class.filter(|class| *class != "steersman").map(|class| INGRESS_CLASS.key("", class));
        if let Some(missing) = named_class.and_then(|class| self.missing(&class, &format!("{} names it", named(&key))))
        {
            return Some(missing.suspect(&key, "ingressClassName"));
        }
        self.is_older(since, GRACE * 4).then_some(())?;
        let classes: Vec<&str> =
            self.dynamic(&INGRESS_CLASS, "").into_iter().map(|it| it.meta().name.as_str()).collect();
        let remedy = match class {
            Some(class) => format!("Check that the controller of the class {class} runs."),
            None if classes.is_empty() => "Install an ingress controller.".to_owned(),
            None => format!("Set ingressClassName to one of these: {}.", classes.join(", ")),
        };
        let finding = Finding::warning(&key, "NotServed", "no controller has given it an address").since(since);
        Some(finding.remedy(remedy).suspect(&key, "ingressClassName"))
    }

    pub(super) fn route(&self, route: &Object, spec: &Value, status: &Value) -> Vec<Finding> {
        let key = route.key();
        let namespace =
            |reference: &Value| reference["namespace"].as_str().unwrap_or(key.object_namespace()).to_owned();
        let is_kind = |reference: &Value, kind: &str| reference["kind"].as_str().is_none_or(|own| own == kind);
        let gateways = DynamicKind {
            group: GATEWAY_GROUP.into(),
            kind: "Gateway".into(),
            plural: "gateways".into(),
            namespaced: true,
        };
        let parent = |reference: &Value| {
            let gateway = gateways.key(&namespace(reference), text(&reference["name"]));
            let missing = self.missing(&gateway, &format!("{} attaches to it", named(&key)));
            missing.map_or_else(|| self.check_key(&gateway), |finding| vec![finding.suspect(&key, "parentRefs")])
        };
        let backend = |reference: &Value| {
            let service = Key::new(Kind::Service, &namespace(reference), text(&reference["name"]));
            self.destination(&key, &service, &reference["port"])
        };
        let parents = items(&spec["parentRefs"]).iter().filter(|it| is_kind(it, "Gateway"));
        let backends = items(&spec["rules"]).iter().flat_map(|rule| items(&rule["backendRefs"]));
        let backends = backends.filter(|it| is_kind(it, "Service") && it["weight"] != 0);
        let found: Vec<Finding> = parents.flat_map(parent).chain(backends.flat_map(backend)).collect();
        let reported = || items(&status["parents"]).iter().filter_map(|it| self.failed_condition(route, it)).collect();
        first_of(&[&|| found.clone(), &reported])
    }
}
