//! The warning for settings that name Docker's resolver, which containers do not have here. A proxy with such a setting
//! starts as usual, and then fails each request.

use super::report::Report;
use crate::Files;
use crate::model::{MountKind, Place, Project};
use std::path::Path;

const ADDRESS: &str = "127.0.0.11";
const ADVICE: &str = "which does not exist here: write kube-dns.kube-system.svc.cluster.local, and give services their \
    full names, such as SERVICE.PROJECT.svc.cluster.local";
/// The extensions of the mounted files that are searched. Any other mount may be a device, a pipe or a large file.
const EXTENSIONS: [&str; 3] = ["conf", "cfg", "template"];

/// Reports the variables, configs and mounted files that have the address.
pub(super) fn report(project: &Project, files: &dyn Files, report: &mut Report) {
    for service in project.services.values() {
        for (name, value) in &service.environment {
            search(value, &format!("the variable {name}"), service.keys.of("environment"), report);
        }
        for mount in &service.volumes {
            if mount.kind == MountKind::Bind
                && let Some(path) = mount.source.as_deref().map(Path::new)
                && path.extension().is_some_and(|extension| EXTENSIONS.iter().any(|known| extension == *known))
            {
                search_file(path, files, &mount.keys.place, report);
            }
        }
        for mount in &service.configs {
            let config = &project.configs[&mount.source];
            if let Some(path) = &config.file {
                search_file(path, files, config.keys.of("file"), report);
            } else if let Some(content) = &config.content {
                search(content, &format!("the config {}", mount.source), config.keys.of("content"), report);
            }
        }
    }
}

fn search_file(path: &Path, files: &dyn Files, place: &Place, report: &mut Report) {
    // A mount may be a directory, or a file that only the node can read.
    if let Ok(text) = files.read_text(path) {
        search(&text, &path.display().to_string(), place, report);
    }
}

fn search(text: &str, subject: &str, place: &Place, report: &mut Report) {
    if let Some(index) = text.lines().position(has_address) {
        report.warn(place, format!("line {} of {subject} names Docker's resolver {ADDRESS}, {ADVICE}", index + 1));
    }
}

fn has_address(line: &str) -> bool {
    let setting = line.split_once('#').map_or(line, |(setting, _comment)| setting);
    setting.split(|char: char| !char.is_ascii_digit() && char != '.').any(|word| word == ADDRESS)
}
