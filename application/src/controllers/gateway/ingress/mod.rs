//! Reconciles Ingresses.

mod auth_url;
mod claims;
mod class;
mod passthrough;
mod rules;
mod status;
mod tls;

use super::annotations::Settings;
use super::oversize;
use super::view::{Parsed, View};
use crate::gateway::{Attachment, Entry, Listener, Options};
use status::IngressStatus;
use steersman_domain::Str;
use steersman_domain::views::ingress::IngressSpec;

pub(super) fn reconcile(view: &mut View<'_>) {
    let Some(ingress) = view.own::<IngressSpec>() else {
        view.withdraw();
        return;
    };
    if let Err(reason) = class::check(view, &ingress) {
        view.outcome.why.push(format!("not served: {reason}"));
        // If this controller has served the Ingress so far, it removes its own addresses. It leaves any other status.
        if view.published_secret().is_some() && ingress.has_status(&IngressStatus::served(view)) {
            view.set_status(&ingress, &IngressStatus::default());
        }
        view.withdraw();
        return;
    }

    let Compiled { entry, options, owned_hosts } = compile(view, &ingress);
    view.publish_with(&entry, &options, &owned_hosts);

    let served = IngressStatus::served(view);
    let status = if entry.rules.is_empty() { IngressStatus::default() } else { served };
    // Only the addresses are compared, because an Ingress without addresses may be stored without any status.
    if !status.has_addresses_of(&ingress) {
        view.set_status(&ingress, &status);
    }
}

/// Returns the entry that an Ingress would get, or `None` if this controller does not serve it.
pub(super) fn dry_run(view: &mut View<'_>) -> Option<Entry> {
    let ingress = view.own::<IngressSpec>()?;
    class::check(view, &ingress).ok()?;
    Some(compile(view, &ingress).entry)
}

struct Compiled {
    entry: Entry,
    options: Options,
    owned_hosts: Vec<Str>,
}

fn compile(view: &mut View<'_>, ingress: &Parsed<'_, IngressSpec>) -> Compiled {
    let mut entry = ingress.empty_entry();
    entry.attachments = vec![Attachment { listener: Listener::INGRESS.into(), hosts: Vec::new() }];
    let settings = Settings::read(view, ingress.meta, &mut entry);
    let hosts = claims::claim_hosts(view, &ingress.spec, &mut entry);
    rules::add(view, &ingress.spec, &settings, &hosts.served, &mut entry);
    if settings.is_passthrough && settings.rule.canary.is_none() {
        passthrough::add_listeners(&settings, &hosts.owned, &mut entry);
    }
    // The pods behind a relay have the certificates.
    if entry.listeners.is_empty() {
        tls::add_certificates(view, ingress, &hosts, &mut entry);
    } else {
        tls::declare_hosts(&ingress.spec, &mut entry);
    }
    let unreachable = auth_url::problem(view, &hosts, &entry);
    entry.problems.extend(unreachable);
    entry.is_measured = view.is_measured();
    let mut options = settings.options;
    if hosts.are_too_many || !entry.is_within_limits() || !entry.has_room_for(&options) {
        options = Options::default();
        // A relay would serve the connections of a disabled Ingress.
        entry.listeners.clear();
        entry.attachments.truncate(1);
        oversize::disable(&mut entry);
        // The requests of a disabled canary stay with the main Ingress.
        if settings.rule.canary.is_some() {
            entry.rules.clear();
        }
    }
    Compiled { entry, options, owned_hosts: hosts.owned }
}
