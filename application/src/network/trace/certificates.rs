//! Whether visitors can reach a site although its own certificate is missing or invalid.

use super::Tracer;
use crate::gateway::{ENTRY_NAMESPACE, Entry, Filter, Options, Source};
use steersman_domain::Secret;

/// The reason of the step that says why a site may work without its certificate.
pub const CERTIFICATE_OPTIONAL: &str = "CertificateOptional";

impl Tracer<'_> {
    pub(super) fn explain_certificate_fallback(&mut self, entry: &Entry) {
        if !entry.problems.iter().any(|problem| problem.reason == "InvalidCertificate") {
            return;
        }
        let secret = self.snapshot.get::<Secret>(ENTRY_NAMESPACE, &Source::of_settings().entry_key().name);
        let settings = secret.and_then(|secret| Options::decode(secret).ok()?.cluster).unwrap_or_default();
        let has_default =
            secret.and_then(|secret| Entry::decode(secret).ok()).is_some_and(|it| !it.certificates.is_empty());
        let fallback = if settings.uses_forwarded_headers || settings.uses_proxy_protocol {
            "a trusted proxy may terminate TLS"
        } else if has_default {
            "the default certificate is used when one is missing"
        } else if !entry.filters.iter().any(|filter| matches!(filter, Filter::RequireTls(_))) {
            "HTTP requests are not redirected to HTTPS"
        } else {
            return;
        };
        self.step(true, CERTIFICATE_OPTIONAL, fallback.to_owned());
    }
}
