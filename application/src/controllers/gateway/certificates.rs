//! The certificates of listeners: from Secrets, from the cluster's authority, or to be ordered by ACME.

use super::view::View;
use crate::authority::announcement;
use crate::cluster_settings::record_key;
use crate::gateway::limits::MAX_BYTES;
use crate::gateway::{Certificates, ISSUED_BY, KeyPair, Order, Problem, ServiceRef, Source, Validity, hosts};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::sync::Arc;
use steersman_domain::views::gateway_api::Reference;
use steersman_domain::{ConfigMap, ObjectMeta, Secret, Str, Time};

/// Some editors begin a file with this character, which parsers of PEM refuse.
const BYTE_ORDER_MARK: char = '\u{feff}';

/// The certificate in a Secret.
#[derive(Default)]
pub(super) struct Loaded {
    /// The certificate and its key. An expired certificate is still served, so that clients can name the cause of
    /// their failure.
    pub(super) pair: Option<Arc<KeyPair>>,
    pub(super) problem: Option<String>,
    validity: Option<Validity>,
}

impl Loaded {
    fn unusable(problem: String) -> Self {
        Loaded { problem: Some(problem), ..Loaded::default() }
    }

    /// Returns the first of these hosts for which the certificate is not valid.
    pub(super) fn first_uncovered<'a>(&self, wanted: &'a [Str]) -> Option<&'a Str> {
        let names = &self.validity.as_ref()?.names;
        wanted.iter().find(|host| !host.is_empty() && !names.iter().any(|name| hosts::certifies(name, host)))
    }
}

/// The certificates of the authorities that a list of references names.
#[derive(Default)]
pub(super) struct Authorities {
    /// The certificates of all valid references. The text is empty if no reference is valid.
    pub(super) pem: String,
    /// The problem of the last invalid reference.
    pub(super) problem: Option<Problem>,
}

impl View<'_> {
    /// Loads the certificate in a Secret, and asks for another reconciliation at the time when it expires.
    pub(super) fn load_certificate(&mut self, namespace: &str, name: &str) -> Loaded {
        let subject = format!("Secret {namespace}/{name}");
        let Some(secret) = self.get::<Secret>(namespace, name) else {
            return Loaded::unusable(format!("{subject} does not exist"));
        };
        let Some((chain, key)) = secret_text(secret, "tls.crt").zip(secret_text(secret, "tls.key")) else {
            return Loaded::unusable(format!("{subject} needs the keys tls.crt and tls.key, in PEM"));
        };
        let pair = Arc::new(KeyPair { chain, key });
        let Some(certificates) = &self.certificates else {
            // This server has no cryptography with which it could check the certificate.
            return Loaded { pair: Some(pair), ..Loaded::default() };
        };
        let validity = match certificates.inspect(&pair) {
            Ok(validity) => validity,
            Err(cause) => return Loaded::unusable(format!("{subject} has no usable certificate: {cause}")),
        };
        let end = validity.until;
        self.wake_at(end);
        let mut loaded = Loaded { pair: Some(pair), problem: None, validity: Some(validity) };
        if end <= self.now {
            loaded.problem = Some(format!("{subject} has a certificate that expired at {end}: renew it"));
        }
        loaded
    }

    /// Loads the certificate that an object of the Gateway API refers to. If the reference names something other than a
    /// Secret, the problem has the reason `wrong_kind`.
    pub(super) fn load_reference(
        &mut self,
        from: &Source,
        reference: &Reference,
        wrong_kind: &str,
    ) -> Result<Loaded, Problem> {
        let to = Source::of_reference(reference, "Secret", &from.namespace);
        if to.kind != "Secret" || !reference.is_in_core_group() {
            return Err(Problem::new(wrong_kind, format!("{to} is not a Secret in the core API group")));
        }
        self.check_grant(from, &to)?;
        Ok(self.load_certificate(&to.namespace, &to.name))
    }

    /// Returns a certificate of the cluster's authority, if the host name is below `localhost`. The certificate in the
    /// published entry is kept until it is due for renewal.
    pub(super) fn local_certificate(&mut self, host: &str) -> Option<Arc<KeyPair>> {
        if !hosts::is_local(host) {
            return None;
        }
        let authority = self.certificates.clone()?;
        // The read has this object reconciled again when the authority is replaced.
        let announcement = announcement();
        self.get::<ConfigMap>(&announcement.namespace, &announcement.name);
        let published = self.published_entry();
        let of_ingress = published.certificates.iter().filter(|old| old.hosts == [host]).flat_map(|old| &old.pair);
        let of_listeners = published.listeners.iter().filter(|old| old.host == host).flat_map(|old| &old.certificates);
        for pair in of_ingress.chain(of_listeners) {
            if let Some(renewal) = local_renewal_time(authority.as_ref(), pair, host, self.now)
                && renewal > self.now
                && authority.has_issued(pair)
            {
                self.wake_at(renewal);
                return Some(pair.clone());
            }
        }
        let pair = authority.issue(host).ok()?;
        self.wake_at(local_renewal_time(authority.as_ref(), &pair, host, self.now)?);
        Some(Arc::new(pair))
    }

    /// Decides whether to order a certificate by ACME for a Secret of the reconciled object. An order is due if the
    /// Secret is missing, or if ACME has issued it and its certificate is old, is from another authority, or lacks a
    /// host name.
    ///
    /// Several objects may share a Secret. So an order for an additional name also keeps those names of the present
    /// certificate that `may_keep` approves.
    pub(super) fn order_if_due(
        &mut self,
        meta: &ObjectMeta,
        mut order: Order,
        loaded: &Loaded,
        mut may_keep: impl FnMut(&mut Self, &str) -> bool,
    ) -> Option<Order> {
        // The read has this object reconciled again when the server takes over other settings for ACME.
        let settings = record_key();
        self.get::<ConfigMap>(&settings.namespace, &settings.name);
        order.hosts.retain(|host| self.can_order(host));
        let uses_cert_manager = meta.annotations.keys().any(|name| name.starts_with("cert-manager.io/"));
        if order.hosts.is_empty() || uses_cert_manager {
            return None;
        }
        // A Secret that a user has provided is never replaced.
        let secret = self.snapshot.get::<Secret>(&meta.namespace, &order.secret);
        if secret.is_some_and(|secret| !secret.metadata.annotations.contains_key(ISSUED_BY)) {
            return None;
        }
        let issued_by = secret.and_then(|secret| secret.metadata.annotations.get(ISSUED_BY));
        let directory = self.certificates.as_ref().and_then(|certificates| certificates.acme_directory());
        if issued_by.zip(directory).is_some_and(|(old, new)| *old != new) {
            return Some(order);
        }

        let Some(validity) = &loaded.validity else { return Some(order) };
        let renewal = renewal_time(validity);
        if renewal <= self.now {
            return Some(order);
        }
        self.wake_at(renewal);

        // The certificate is still fresh, so only a missing name is a reason to order another one.
        loaded.first_uncovered(&order.hosts)?;
        for name in &validity.names {
            if self.can_order(name) && may_keep(self, name) {
                order.hosts.push(name.clone());
            }
        }
        order.hosts.sort();
        order.hosts.dedup();
        Some(order)
    }

    /// Returns whether the reconciled object may order a certificate for a name. No authority certifies a local name,
    /// and a wildcard needs the permission of the administrator.
    fn can_order(&self, host: &str) -> bool {
        if host.starts_with('*') {
            return self.certificates.as_ref().is_some_and(|all| all.allows_wildcard(&self.source.namespace, host));
        }
        host.contains('.') && !host.ends_with(".localhost")
    }

    /// Loads the authorities in the ConfigMaps or Secrets that `references` name. If a reference names another kind,
    /// the problem has the reason `wrong_kind`.
    pub(super) fn load_authorities(
        &mut self,
        from: &Source,
        references: &[Reference],
        wrong_kind: &str,
    ) -> Authorities {
        let mut authorities = Authorities::default();
        for reference in references {
            // No entry has room for this text, so further copies of a large ConfigMap would only take memory.
            if authorities.pem.len() > MAX_BYTES {
                break;
            }
            match self.load_authority(from, reference, wrong_kind) {
                Ok(pem) => {
                    authorities.pem.push_str(pem.trim_start_matches(BYTE_ORDER_MARK));
                    authorities.pem.push('\n');
                }
                Err(problem) => authorities.problem = Some(problem),
            }
        }
        authorities
    }

    fn load_authority(&mut self, from: &Source, reference: &Reference, wrong_kind: &str) -> Result<String, Problem> {
        let to = Source::of_reference(reference, "ConfigMap", &from.namespace);
        self.check_grant(from, &to)?;
        let pem = match to.kind.as_str() {
            "ConfigMap" if reference.is_in_core_group() => {
                let config_map = self.get::<ConfigMap>(&to.namespace, &to.name);
                config_map.and_then(|config_map| config_map.data.get("ca.crt")).map(ToString::to_string)
            }
            "Secret" if reference.is_in_core_group() => {
                let secret = self.get::<Secret>(&to.namespace, &to.name);
                secret.and_then(|secret| secret_text(secret, "ca.crt"))
            }
            _ => return Err(Problem::new(wrong_kind, format!("{to} is neither a ConfigMap nor a Secret"))),
        };
        match pem {
            Some(pem) if pem.contains("-----BEGIN CERTIFICATE-----") => Ok(pem),
            _ => Err(Problem::new("InvalidCACertificateRef", format!("{to} has no certificate in ca.crt"))),
        }
    }
}

/// Returns a value of a Secret as text.
pub(super) fn secret_text(secret: &Secret, key: &str) -> Option<String> {
    let bytes = STANDARD.decode(secret.data.get(key)?.as_bytes()).ok()?;
    let text = String::from_utf8(bytes).ok()?;
    Some(text.trim_start_matches(BYTE_ORDER_MARK).to_owned())
}

/// Returns an order whose challenges go to port 80 of a Service.
pub(super) fn order_at(service: &ServiceRef, secret: &str, hosts: Vec<Str>) -> Order {
    Order { secret: secret.into(), hosts, at: ServiceRef { port: 80, ..service.clone() } }
}

/// Returns the time at which a third of a certificate's life is left.
fn renewal_time(validity: &Validity) -> Time {
    validity.from.after(validity.until.since(validity.from) * 2 / 3)
}

/// Returns the time at which a certificate is due for renewal, if it is valid for exactly this one host name.
/// A certificate whose validity has not begun is of no use: the clock was set back since its issue.
fn local_renewal_time(authority: &dyn Certificates, pair: &KeyPair, host: &str, now: Time) -> Option<Time> {
    let validity = authority.inspect(pair).ok()?;
    if validity.names == [host] && validity.from <= now { Some(renewal_time(&validity)) } else { None }
}
