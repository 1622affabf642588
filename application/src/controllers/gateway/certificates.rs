//! The certificates of listeners: from Secrets, from the cluster's authority, or to be ordered by ACME.

use super::view::{View, referent, text};
use crate::gateway::{Entry, ISSUED_BY, KeyPair, Order, Problem, ServiceRef, Source, Validity, hosts};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use std::sync::Arc;
use steersman_domain::{ConfigMap, ObjectMeta, Secret, Str, Time};

/// The certificate in a Secret.
#[derive(Default)]
pub(super) struct Loaded {
    /// It is served even after its end, so that clients can name the cause.
    pub(super) pair: Option<Arc<KeyPair>>,
    pub(super) problem: Option<String>,
    validity: Option<Validity>,
}

/// Returns a value of a Secret as text.
pub(super) fn secret_text(secret: &Secret, key: &str) -> Option<String> {
    let text = String::from_utf8(STANDARD.decode(secret.data.get(key)?.as_bytes()).ok()?).ok()?;
    Some(text.trim_start_matches('\u{feff}').to_owned())
}

/// Returns the time at which a third of a certificate's life is left.
fn renewal(validity: &Validity) -> Time {
    validity.from.after(validity.until.since(validity.from) * 2 / 3)
}

impl Loaded {
    /// Returns the first of these hosts for which the certificate is not valid.
    pub(super) fn lacks<'a>(&self, wanted: &'a [Str]) -> Option<&'a Str> {
        let names = &self.validity.as_ref()?.names;
        wanted.iter().find(|host| !host.is_empty() && !names.iter().any(|name| hosts::certifies(name, host)))
    }
}

impl View<'_> {
    pub(super) fn load_certificate(&mut self, namespace: &str, name: &str) -> Loaded {
        let failed =
            |cause: &str| Loaded { problem: Some(format!("Secret {namespace}/{name} {cause}")), ..Loaded::default() };
        let Some(secret) = self.get::<Secret>(namespace, name) else { return failed("does not exist") };
        let Some((chain, key)) = secret_text(secret, "tls.crt").zip(secret_text(secret, "tls.key")) else {
            return failed("needs the keys tls.crt and tls.key, in PEM");
        };
        let pair = Arc::new(KeyPair { chain, key });
        let validity = match self.certificates.as_ref().map(|it| it.inspect(&pair)).transpose() {
            Ok(validity) => validity,
            Err(cause) => return failed(&format!("has no usable certificate: {cause}")),
        };
        let end = validity.as_ref().map(|validity| validity.until);
        end.into_iter().for_each(|end| self.wake_at(end));
        let expired = end.filter(|end| *end <= self.now);
        let problem =
            expired.and_then(|end| failed(&format!("has a certificate that expired at {end}: renew it")).problem);
        Loaded { pair: Some(pair), problem, validity }
    }

    /// Loads the Secret of a reference in the Gateway API. `reason` is that of a reference that is permitted but invalid.
    pub(super) fn load_reference(&mut self, from: &Source, reference: &Value, reason: &str) -> Result<Loaded, Problem> {
        let to = referent(reference, "Secret", &from.namespace);
        if to.kind != "Secret" || !text(&reference["group"]).is_empty() {
            return Err(Problem::new(reason, format!("{to} is no Secret of the core group")));
        }
        self.check_grant(from, &to)?;
        Ok(self.load_certificate(&to.namespace, &to.name))
    }

    /// Returns a certificate of the cluster's authority for a name below `localhost`: the last one, until it is due.
    pub(super) fn local_certificate(&mut self, host: &str) -> Option<Arc<KeyPair>> {
        let authority = self.certificates.clone().filter(|_| hosts::is_local(host))?;
        let old = self.published().and_then(|secret| Entry::decode(secret).ok()).unwrap_or_default();
        let of_ingress = old.certificates.iter().filter(|it| it.hosts == [host]).flat_map(|it| &it.pair);
        let of_listeners = old.listeners.iter().filter(|it| it.host == host).flat_map(|it| &it.certificates);
        let due = |pair: &KeyPair| Some(renewal(&authority.inspect(pair).ok().filter(|it| it.names == [host])?));
        let current = of_ingress.chain(of_listeners).find(|pair| due(pair).is_some_and(|due| due > self.now));
        let pair = current.cloned().or_else(|| authority.issue(host).ok().map(Arc::new))?;
        self.wake_at(due(&pair)?);
        Some(pair)
    }

    /// Returns the order for a Secret of the reconciled object, if that is missing or was issued by ACME and is due.
    /// `may_keep` admits further names of the old certificate, which another object with this Secret needs.
    pub(super) fn order(
        &mut self,
        meta: &ObjectMeta,
        mut order: Order,
        loaded: &Loaded,
        mut may_keep: impl FnMut(&mut Self, &str) -> bool,
    ) -> Option<Order> {
        let is_public = |host: &Str| host.contains('.') && !host.starts_with('*') && !host.ends_with(".localhost");
        order.hosts.retain(is_public);
        if order.hosts.is_empty() || meta.annotations.keys().any(|name| name.starts_with("cert-manager.io/")) {
            return None;
        }
        let secret = self.snapshot.get::<Secret>(&meta.namespace, &order.secret);
        if secret.is_some_and(|secret| !secret.metadata.annotations.contains_key(ISSUED_BY)) {
            return None;
        }
        let Some(validity) = loaded.validity.as_ref().filter(|validity| renewal(validity) > self.now) else {
            return Some(order);
        };
        self.wake_at(renewal(validity));
        loaded.lacks(&order.hosts)?;
        order.hosts.extend(validity.names.iter().filter(|name| is_public(name) && may_keep(self, name)).cloned());
        order.hosts.sort();
        order.hosts.dedup();
        Some(order)
    }

    /// Returns the authorities in the ConfigMaps or Secrets of some references, and the last invalid reference.
    pub(super) fn load_authorities(
        &mut self,
        from: &Source,
        references: &[Value],
        wrong_kind: &str,
    ) -> (String, Option<Problem>) {
        let mut all = String::new();
        let mut problem = None;
        for reference in references {
            let to = referent(reference, "ConfigMap", &from.namespace);
            let loaded = self.check_grant(from, &to).and_then(|()| {
                let pem = match (text(&reference["group"]), &*to.kind) {
                    ("", "ConfigMap") => self
                        .get::<ConfigMap>(&to.namespace, &to.name)
                        .and_then(|map| Some(map.data.get("ca.crt")?.to_string())),
                    ("", "Secret") => {
                        self.get::<Secret>(&to.namespace, &to.name).and_then(|it| secret_text(it, "ca.crt"))
                    }
                    _ => return Err(Problem::new(wrong_kind, format!("{to} is neither a ConfigMap nor a Secret"))),
                };
                let missing = || Problem::new("InvalidCACertificateRef", format!("{to} has no certificate in ca.crt"));
                pem.filter(|pem| pem.contains("-----BEGIN CERTIFICATE-----")).ok_or_else(missing)
            });
            match loaded {
                Ok(pem) => all.extend([pem.trim_start_matches('\u{feff}'), "\n"]),
                Err(invalid) => problem = Some(invalid),
            }
        }
        (all, problem)
    }
}

/// Returns an order whose challenges go to port 80 of a Service.
pub(super) fn order_at(service: &ServiceRef, secret: &str, hosts: Vec<Str>) -> Order {
    Order { secret: secret.into(), hosts, at: ServiceRef { port: 80, ..service.clone() } }
}
