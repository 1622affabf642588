//! Prints the plan of a release and asks the cluster whether it would accept it, without changing anything.

use super::routes::{check_on_server, traffic_of};
use super::{DeployOptions, Plan};
use crate::errors::{Error, Result};
use crate::project::admission::violation;
use crate::releases::history::History;
use serde_json::Value;
use steersman_application::releases::{DroppedSite, Entry, Record, RouteCheck, Spec, name_of};
use steersman_domain::dynamic::builtin::INGRESS;

/// Prints the changes.
///
/// # Errors
/// If the cluster would refuse the release.
pub(super) async fn report(history: History<'_>, spec: &Spec, plan: &Plan, options: &DeployOptions) -> Result<()> {
    let host = &history.api.host;
    let name = name_of(&spec.project, spec.number);
    if plan.changes.is_empty() {
        host.show(&format!("release {name} would change nothing"));
    } else {
        host.show(&format!("release {name} would make these changes:"));
    }
    for line in plan.changes.details().iter().cloned().chain(plan.changes.downtime()) {
        host.show(&format!("  {line}"));
    }
    history.check_creation(spec, plan.record.route_checksums()).await?;
    let RouteCheck { objection, dropped_sites } = check_on_server(history, &plan.record).await?;
    let mut refusals = if options.waivers.no_site_checks { Vec::new() } else { Vec::from_iter(objection) };
    refusals.extend(Box::pin(rejected_workloads(history, &plan.record)).await?);
    for site in &dropped_sites {
        host.show(&format!("  stops serving {}", site.url));
        let is_waived = options.waivers.may_drop(&site.host) || options.waivers.may_drop(&site.rule_host);
        if !is_waived && has_visitors(history, site).await {
            refusals.push(format!(
                "{} had visitors in the last few minutes: fix the hostname or the path, or confirm with `--drop-host {}`",
                site.url, site.host
            ));
        }
    }
    let refusals = refusals.into_iter().map(|it| Error::Refused(format!("the release would be refused, because {it}")));
    host.combine_errors(refusals.collect())
}

/// Describes the new pod templates that Pod Security rejects. A dry run of their workload gets only a warning.
async fn rejected_workloads(history: History<'_>, record: &Record) -> Result<Vec<String>> {
    let template_of = |manifest: &Value| {
        ["/spec/template", "/spec/jobTemplate/spec/template"].iter().find_map(|it| manifest.pointer(it)).cloned()
    };
    let mut rejected = Vec::new();
    for Entry { reference, manifest, .. } in record.objects.iter().filter(|entry| entry.reference.is_workload()) {
        if let Some(template) = template_of(manifest)
            && let Some(violation) = violation(history.api, history.namespace, template).await
            && history.live(reference).await?.and_then(|live| template_of(&live)) != template_of(manifest)
        {
            rejected.push(format!("{reference} {violation}"));
        }
    }
    Ok(rejected)
}

async fn has_visitors(history: History<'_>, site: &DroppedSite) -> bool {
    let traffic = traffic_of(history, INGRESS.key(history.namespace, &site.ingress)).await;
    traffic
        .routes
        .iter()
        .any(|route| route.requests_by_service.get(&site.service).is_some_and(|it| *it > route.failures))
}
