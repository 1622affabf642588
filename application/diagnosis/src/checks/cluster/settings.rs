//! Settings of the cluster that would not go on unchanged under another leader.

use crate::finding::Finding;
use crate::view::View;
use steersman_application::cluster_settings::{Record, record_key};
use steersman_domain::{ConfigMap, Resource as _};

/// Returns the findings from the record of the servers, if a namespace has it. The empty one stands for all.
pub(crate) fn check_settings(view: &View<'_>, namespace: &str) -> Vec<Finding> {
    let key = record_key();
    if !namespace.is_empty() && namespace != key.namespace {
        return Vec::new();
    }
    view.get::<ConfigMap>(&key.namespace, &key.name).map(check_settings_record).unwrap_or_default()
}

pub(crate) fn check_settings_record(map: &ConfigMap) -> Vec<Finding> {
    let key = map.key();
    if key != record_key() {
        return Vec::new();
    }
    let mut findings = Vec::new();
    for problem in Record::of(map).problems() {
        let name = problem.setting.name();
        let finding = match &problem.server {
            Some(server) => Finding::error(&key, "SettingUnusable", problem.cause).part(format!("{name}.{server}")),
            None => Finding::warning(&key, "SettingsDiffer", problem.cause).part(name),
        };
        findings.push(finding.remedy(problem.remedy));
    }
    findings
}
