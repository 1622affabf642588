//! Settings of the cluster that would not go on unchanged under another leader.

use crate::finding::Finding;
use steersman_application::cluster_settings::{Record, record_key};
use steersman_domain::{ConfigMap, Resource as _};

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
