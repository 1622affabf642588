//! Ingresses: their class, the host names that they may use, their rules and certificates, and their status.

use super::annotations::Settings;
use super::certificates::order_at;
use super::view::{Parsed, View, text};
use super::{class, frontend};
use crate::controllers::FIELD_MANAGER;
use crate::gateway::{
    Attachment, Backend, CONTROLLER, ENTRY_NAMESPACE, Entry, Filter, HostCertificate, INGRESS_SERVICE, Listener, Match,
    PathChange, PathMatch, Problem, Rule, ServiceRef, Source, Target, hosts, source_of,
};
use crate::snapshot::links::items;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use steersman_domain::{Secret, Service, Str};

/// The annotation with the namespaces that may use the host names of an Ingress too, or `*`.
const SHARED_WITH: &str = "steersman.io/share-hosts-with";

/// The right of a namespace to a host name.
enum Claim {
    Owned,
    Shared,
    Taken(Source),
}

/// Returns whether another program has written the status of an Ingress.
fn has_foreign_status(ingress: &Parsed<'_>) -> bool {
    let managers = ingress.meta.extra.get("managedFields").and_then(|text| serde_json::from_str(text).ok());
    let is_foreign = |entry: &Value| entry["subresource"] == "status" && entry["manager"] != FIELD_MANAGER;
    items(&managers.unwrap_or_default()).iter().any(is_foreign)
}

impl View<'_> {
    /// Checks that this controller serves an Ingress. The error says which one does.
    fn check_class(&mut self, ingress: &Parsed<'_>) -> Result<(), String> {
        let classes = self.list("IngressClass", "");
        let is_own = |class: &Parsed<'_>| class.spec["controller"] == CONTROLLER;
        let annotated = ingress.meta.annotations.get("kubernetes.io/ingress.class").map(Str::as_str);
        let Some(name) = ingress.spec["ingressClassName"].as_str().or(annotated) else {
            let is_default = |class: &Parsed<'_>| {
                class.meta.annotations.get("ingressclass.kubernetes.io/is-default-class").is_some_and(|it| it == "true")
            };
            let has_status = !items(&ingress.status()["loadBalancer"]["ingress"]).is_empty();
            // Two controllers that both insist on the status would replace it for ever.
            let is_taken = self.published().is_none() || has_foreign_status(ingress);
            let is_foreign = has_status && is_taken && ingress.status() != self.ingress_status();
            let is_alone = classes.iter().all(is_own) && !is_foreign;
            let other =
                || format!("it has no class, and there is another controller: set ingressClassName: {}", class::NAME);
            return (is_alone || classes.iter().any(|it| is_own(it) && is_default(it))).then_some(()).ok_or_else(other);
        };
        match classes.iter().find(|class| class.source.name == name) {
            Some(class) if !is_own(class) => {
                Err(format!("its class {name} belongs to {}", text(&class.spec["controller"])))
            }
            None if name != class::NAME => Err(format!(
                "its class {name} does not exist: set ingressClassName: {}, or create the class with controller: {CONTROLLER}",
                class::NAME
            )),
            _ => Ok(()),
        }
    }

    fn ingress_status(&mut self) -> Value {
        let service = self.get::<Service>(ENTRY_NAMESPACE, INGRESS_SERVICE);
        match service.map(|service| frontend::addresses(service)) {
            Some(all) => json!({"loadBalancer": {"ingress": Value::from_iter(all.iter().map(|ip| json!({"ip": ip})))}}),
            None => json!({"loadBalancer": {}}),
        }
    }

    /// Returns the right of the reconciled Ingress to a host name. It stays with the namespace that has used it first, or a wildcard for it.
    fn claim(&mut self, host: &str) -> Claim {
        if host.is_empty() {
            return Claim::Shared;
        }
        let mut keys = self.linked(format!("hosts/{host}"));
        if let Some((_, parent)) = host.split_once('.').filter(|_| keys.is_empty()) {
            keys = self.linked(format!("hosts/*.{parent}"));
        }
        let snapshot = self.snapshot;
        let source = |key: &steersman_domain::Key| source_of(snapshot.get::<Secret>(&key.namespace, &key.name)?);
        let namespace = self.source.namespace.clone();
        if [keys.get_min(), keys.get_max()]
            .into_iter()
            .filter_map(|key| source(key?))
            .all(|it| it.namespace == namespace)
        {
            return Claim::Owned;
        }
        // Two namespaces own it for a moment if they begin at once.
        let owners = keys.iter().filter_map(source).filter_map(|it| Some((snapshot.object(&it.key())?.meta(), it)));
        let owners: Vec<_> = owners.collect();
        let first = owners.iter().min_by_key(|(meta, source)| (meta.creation_timestamp, source));
        let Some((_, first)) = first.filter(|(_, first)| first.namespace != namespace) else { return Claim::Owned };
        let mut claim = Claim::Taken(first.clone());
        for (meta, owner) in owners.iter().filter(|(_, owner)| owner.namespace == first.namespace) {
            self.follow(&owner.kind, &owner.namespace, &owner.name);
            let mut shared = meta.annotations.get(SHARED_WITH).into_iter().flat_map(|names| names.split(','));
            if shared.any(|name| name.trim() == "*" || name.trim() == namespace) {
                claim = Claim::Shared;
            }
        }
        claim
    }

    fn ingress_backend(&mut self, spec: &Value, settings: &Settings, entry: &mut Entry) -> Backend {
        let service = &spec["service"];
        let to = Source { kind: "Service".into(), name: text(&service["name"]).into(), ..self.source.clone() };
        let port = &service["port"][if service["port"]["name"].is_string() { "name" } else { "number" }];
        let resolved = match service.is_null() {
            true => Err(Problem::new("BackendNotFound", "a backend must be a Service, not a resource")),
            false => self.service_port(&to, port),
        };
        let target = resolved.map(|(target, _)| Target {
            is_http2: target.is_http2 || settings.is_http2,
            tls: settings.tls.clone(),
            ..target
        });
        let failed = |problem: Problem| {
            entry.problems.extend((!entry.problems.contains(&problem)).then_some(problem));
            (503, "the backend does not exist".to_owned())
        };
        Backend { weight: 1, target: target.map_err(failed), filters: Vec::new() }
    }

    fn add_rules(&mut self, spec: &Value, settings: &Settings, served: &BTreeSet<&str>, entry: &mut Entry) {
        for rule in items(&spec["rules"]).iter().filter(|rule| served.contains(text(&rule["host"]))) {
            for item in items(&rule["http"]["paths"]) {
                let path = item["path"].as_str().filter(|path| !path.is_empty()).unwrap_or("/");
                let rewrite = settings.rewrite.clone().filter(|target| target != path);
                let matched = match text(&item["pathType"]) {
                    "Exact" => Ok(PathMatch::Exact(path.into())),
                    _ if settings.uses_regex || rewrite.is_some() => {
                        format!("(?i)^(?:{path})").try_into().map(|pattern| PathMatch::Pattern(pattern, path.len()))
                    }
                    _ => Ok(PathMatch::Prefix(path.into())),
                };
                let mut filters =
                    Vec::from_iter(rewrite.map(|target| Filter::RewritePath(PathChange::Template(target))));
                // Its requests must not go to a broader rule.
                let path = matched.unwrap_or_else(|error| {
                    let message = format!("the path {path:?} is no valid regular expression: {error}");
                    entry.problems.push(Problem::new("InvalidPath", message));
                    filters = vec![Filter::Fail(503, "the path of the route is invalid".into())];
                    PathMatch::around(path)
                });
                let backends = vec![self.ingress_backend(&item["backend"], settings, entry)];
                entry.rules.push(Rule {
                    host: Some(text(&rule["host"]).into()),
                    matches: vec![Match { path, ..Match::default() }],
                    filters,
                    backends,
                    ..settings.rule.clone()
                });
            }
        }
        if let Some(root) = &settings.app_root {
            entry.rules.extend(served.iter().map(|host| Rule {
                host: Some((*host).into()),
                matches: vec![Match { path: PathMatch::Exact("/".into()), ..Match::default() }],
                filters: vec![Filter::RedirectTo(302, root.to_string())],
                ..Rule::default()
            }));
        }
        if spec["defaultBackend"].is_object() {
            let backends = vec![self.ingress_backend(&spec["defaultBackend"], settings, entry)];
            let rule = Rule { matches: vec![Match::default()], backends, is_default: true, ..settings.rule.clone() };
            entry.rules.extend(served.iter().map(|host| Rule { host: Some((*host).into()), ..rule.clone() }));
        }
    }

    /// Adds the certificates of the hosts that the Ingress owns.
    fn add_host_certificates(&mut self, ingress: &Parsed<'_>, owned: &[Str], has_default: bool, entry: &mut Entry) {
        let mut left: BTreeSet<Str> = owned.iter().cloned().chain(has_default.then(Str::default)).collect();
        for tls in items(&ingress.spec["tls"]) {
            let named: Vec<&str> = items(&tls["hosts"]).iter().map(text).collect();
            let is_named = |host: &Str| named.is_empty() || named.iter().any(|name| hosts::certifies(name, host));
            let mut hosts: Vec<Str> = left.extract_if(.., is_named).collect();
            if hosts.is_empty() {
                continue;
            }
            let secret = text(&tls["secretName"]);
            let mut loaded = Default::default();
            if !secret.is_empty() {
                loaded = self.load_certificate(&ingress.source.namespace, secret);
                let order = order_at(&ServiceRef::of_ingresses(80), secret, hosts.clone());
                let is_owned = |view: &mut Self, host: &str| matches!(view.claim(host), Claim::Owned);
                entry.orders.extend(self.order(ingress.meta, order, &loaded, is_owned));
            }
            if loaded.pair.is_none() {
                hosts.retain(|host| !self.add_local_certificate(host, true, entry));
            }
            let lacking =
                loaded.lacks(&hosts).map(|host| format!("the certificate in Secret {secret} is not valid for {host}"));
            let unnamed = secret.is_empty().then(|| "an item of spec.tls has no secretName".to_owned());
            if !hosts.is_empty() {
                let problem = loaded.problem.or(lacking).or(unnamed);
                entry.problems.extend(problem.map(|message| Problem::new("InvalidCertificate", message)));
                entry.certificates.push(HostCertificate { hosts, pair: loaded.pair, is_declared: true });
            }
        }
        left.iter().for_each(|host| _ = self.add_local_certificate(host, false, entry));
    }

    fn add_local_certificate(&mut self, host: &Str, is_declared: bool, entry: &mut Entry) -> bool {
        let Some(pair) = self.local_certificate(host) else { return false };
        entry.certificates.push(HostCertificate { hosts: vec![host.clone()], pair: Some(pair), is_declared });
        true
    }
}

pub(super) fn reconcile(view: &mut View<'_>) {
    let Some(ingress) = view.own() else { return view.publish(None, &[]) };
    if let Err(reason) = view.check_class(&ingress) {
        view.outcome.why.push(format!("not served: {reason}"));
        if view.published().is_some() && ingress.status() == view.ingress_status() {
            view.set_status(&ingress, &json!({"loadBalancer": {}}));
        }
        return view.publish(None, &[]);
    }
    let mut entry = ingress.entry();
    entry.attachments = vec![Attachment { listener: Listener::INGRESS.into(), hosts: Vec::new() }];
    let settings = Settings::read(view, ingress.meta, &mut entry);
    let mut served: BTreeSet<&str> = items(&ingress.spec["rules"]).iter().map(|rule| text(&rule["host"])).collect();
    if served.is_empty() && ingress.spec["defaultBackend"].is_object() {
        served.insert("");
    }
    let secured = items(&ingress.spec["tls"]).iter().flat_map(|tls| items(&tls["hosts"])).map(text);
    let secured: BTreeSet<&str> = secured.filter(|host| !host.is_empty() && !host.starts_with('*')).collect();
    let mut owned: Vec<Str> = Vec::new();
    for host in &served | &secured {
        match view.claim(host) {
            Claim::Taken(Source { namespace, name, .. }) => {
                let message = format!(
                    "host {host} belongs to Ingress {namespace}/{name}: use another, or add this namespace to its annotation \
                {SHARED_WITH}"
                );
                entry.problems.push(Problem::new("HostConflict", message));
                served.remove(host);
            }
            Claim::Owned => owned.push(host.into()),
            // The certificate is the owner's, who may have none.
            Claim::Shared if secured.contains(host) => {
                let redirects = entry.filters.iter_mut().filter(|filter| matches!(filter, Filter::RequireTls(_)));
                redirects.for_each(|filter| *filter = Filter::RequireTls(true));
            }
            Claim::Shared => {}
        }
    }
    view.add_rules(&ingress.spec, &settings, &served, &mut entry);
    view.add_host_certificates(&ingress, &owned, served.contains(""), &mut entry);
    entry.is_measured = view.is_measured();
    view.publish(Some(&entry), &owned);
    let status = view.ingress_status();
    let status = if entry.rules.is_empty() { json!({"loadBalancer": {}}) } else { status };
    // The stored form of an Ingress without addresses may lack the status.
    if status["loadBalancer"]["ingress"] != ingress.status()["loadBalancer"]["ingress"] {
        view.set_status(&ingress, &status);
    }
}
