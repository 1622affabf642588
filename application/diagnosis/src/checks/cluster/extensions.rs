//! Webhooks and APIServices, which fail when the Service behind them does.

use crate::checks::check;
use crate::checks::network::services;
use crate::facts::admitters::{Creation, Webhooks};
use crate::facts::calls;
use crate::finding::{Finding, named};
use crate::labels::pod_labels;
use crate::messages::{mentions, quoted_after};
use crate::near::prefer;
use crate::view::View;
use steersman_domain::dynamic::builtin::{MUTATING_WEBHOOK_CONFIGURATION, VALIDATING_WEBHOOK_CONFIGURATION};
use steersman_domain::views::extensions::{ClientConfigSpec, ServiceReference, WebhookConfiguration, WebhookSpec};
use steersman_domain::views::{WithJson, content_of, spec_of};
use steersman_domain::{Key, Kind, Object, Service};

/// Checks the Service of each webhook in a configuration.
pub(crate) fn check_webhooks(view: &View<'_>, object: &Object) -> Vec<Finding> {
    let key = object.key();
    let configuration: WebhookConfiguration = content_of(object);
    let mut findings = Vec::new();
    for webhook in &configuration.webhooks {
        let need = format!("{} sends requests for the webhook {} to it", named(&key), webhook.name);
        for finding in extension_service(view, &webhook.client_config.fields, &need) {
            findings.push(finding.warning_if(webhook.ignores_failure()).suspect(&key));
        }
    }
    findings
}

/// Checks the Service of an APIService.
pub(super) fn check_api_service(view: &View<'_>, object: &Object) -> Vec<Finding> {
    let spec: ClientConfigSpec = spec_of(object);
    extension_service(view, &spec, &format!("{} sends its requests to it", named(&object.key())))
}

/// A webhook with the configuration that has it.
struct Configured<'a> {
    configuration: &'a Object,
    webhook: WithJson<WebhookSpec>,
}

impl Configured<'_> {
    /// Returns whether the message about a failed call has the address of this webhook.
    fn is_addressed_in(&self, message: &str) -> bool {
        let config = &self.webhook.fields.client_config.fields;
        match (&config.url, &config.service) {
            (Some(url), _) => message.contains(url.as_str()),
            (None, Some(service)) => message.contains(&format!("//{}.{}.svc", service.name, service.namespace)),
            (None, None) => false,
        }
    }
}

/// Returns the webhooks that a message can mean. The name of a webhook is unique only within its configuration.
fn meant_webhooks<'a>(view: &View<'a>, workload: &Key, name: &str, message: &str) -> Vec<Configured<'a>> {
    let mut meant = Vec::new();
    for kind in [&MUTATING_WEBHOOK_CONFIGURATION, &VALIDATING_WEBHOOK_CONFIGURATION] {
        for configuration in view.dynamic(kind, "") {
            let mut webhooks = content_of::<Webhooks>(configuration).webhooks.into_iter();
            let webhook = webhooks.find(|webhook| webhook.fields.name == name);
            meant.extend(webhook.map(|webhook| Configured { configuration, webhook }));
        }
    }
    if let Some(labels) = view.peek(workload).and_then(pod_labels) {
        let creation = Creation::of_pod(view, &workload.namespace, labels);
        prefer(&mut meant, |it| creation.reaches(&it.webhook));
    }
    prefer(&mut meant, |it| !it.webhook.fields.ignores_failure());
    prefer(&mut meant, |it| it.is_addressed_in(message));
    meant
}

fn remedy_for_call(message: &str) -> &'static str {
    if mentions(message, &["x509", "certificate", "unknownissuer"]) {
        "Add the CA that signed the webhook's server certificate to caBundle, or renew that certificate."
    } else if mentions(message, &["timeout", "timed out", "deadline"]) {
        "Check that the webhook server responds, and that no NetworkPolicy or firewall blocks the API servers from \
         reaching it."
    } else {
        "Check the webhook's address, port and caBundle."
    }
}

/// Explains a refusal of a workload's pods whose message says that a webhook could not be called.
pub(crate) fn failed_webhook(view: &View<'_>, workload: &Key, message: &str) -> Vec<Finding> {
    let Some(name) = quoted_after(message, "failed calling webhook") else { return Vec::new() };
    let meant = meant_webhooks(view, workload, name, message);
    let mut findings: Vec<Finding> = meant.iter().flat_map(|it| check(view, it.configuration)).collect();
    let keys: Vec<Key> = meant.iter().map(|it| it.configuration.key()).collect();
    match &keys[..] {
        _ if !findings.is_empty() => {}
        [] => {}
        [key] => {
            let cause = format!("its webhook {name} cannot be called, so pods are rejected");
            findings.push(Finding::error(key, "WebhookFailed", cause).remedy(remedy_for_call(message)).suspect(key));
        }
        _ => {
            let cause = format!("its pods are rejected, because the webhook {name} cannot be called");
            let names = Vec::from_iter(keys.iter().map(named)).join(" or ");
            let finding = Finding::error(workload, "WebhookFailed", cause)
                .remedy(format!("The webhook may belong to {names}. {}", remedy_for_call(message)));
            findings.push(keys.iter().fold(finding, Finding::suspect));
        }
    }
    findings.into_iter().map(|finding| finding.evidence(message)).collect()
}

/// Returns why a Service that extends the API does not respond. Each cause is an error, since the API depends on
/// it.
fn extension_service(view: &View<'_>, config: &ClientConfigSpec, need: &str) -> Vec<Finding> {
    let service = config.service.as_ref().filter(|service| !service.name.is_empty());
    let Some(ServiceReference { namespace, name, .. }) = service else { return Vec::new() };
    if let Some(missing) = view.missing(&Key::new(Kind::Service, namespace, name), need) {
        let remedy = "Reinstall the program behind this Service. Remove the references to the Service only if the \
             program was removed for good.";
        return vec![missing.remedy(remedy)];
    }
    match view.get::<Service>(namespace, name) {
        Some(service) if !calls::has_ready_pod(view, service) => {
            services::check_backend(view, service).into_iter().map(Finding::into_error).collect()
        }
        _ => Vec::new(),
    }
}
