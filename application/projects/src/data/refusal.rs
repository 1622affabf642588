//! The message for a change that would take data away, with the edit that keeps it.

use super::Command;
use super::layout::{Location, Storage};
use super::rule::Risk;
use crate::errors::Explanation;
use crate::shell::shell_quote;
use steersman_compose::model::{MountKind, Project, Service};

pub(super) fn describe(risk: &Risk<'_>, command: Command, file: Option<&Project>) -> Explanation {
    let service = file.and_then(|file| file.services.get(&risk.new.title));
    let place = service.map(|service| format!("{}: ", service.keys.of("volumes"))).unwrap_or_default();
    let path = risk.path.display();
    let old = &risk.old.title;
    let problem = if risk.from.storage == Storage::Anonymous {
        format!("{place}{old} has files in {path}, a temporary volume that is deleted when its pod is replaced")
    } else {
        let new = if risk.new.name == risk.old.name { "it".to_owned() } else { risk.new.title.clone() };
        format!("{place}{old} keeps {path} in {}, but {new} would get {} there", name(&risk.from), name(&risk.to))
    };
    let remedy = match service {
        _ if risk.from.storage == Storage::Anonymous => copy_remedy(risk),
        _ if command == Command::Rollback => {
            "To keep the data, deploy the earlier version with the current volumes instead".to_owned()
        }
        _ if risk.is_nested() => format!("To keep the data, remove the new mount at {path}"),
        Some(service) => format!("To keep the data, {}", compose_remedy(risk, service)),
        None => format!("To keep the data, {}", manifest_remedy(risk)),
    };
    Explanation { problem, remedy }
}

fn name(location: &Location) -> String {
    let storage = match &location.storage {
        Storage::Claim(name) => format!("the volume {name}"),
        Storage::Host(path) => format!("the host path {}", path.display()),
        Storage::Nfs(export) => format!("the NFS export {export}"),
        Storage::Anonymous | Storage::Scratch => return "a temporary volume".to_owned(),
        Storage::Provided => return "read-only files".to_owned(),
        Storage::Container => return "no volume".to_owned(),
    };
    match location.sub_path.to_string_lossy().as_ref() {
        "" => storage,
        sub_path => format!("the subpath {sub_path} of {storage}"),
    }
}

fn copy_remedy(risk: &Risk<'_>) -> String {
    let path = risk.path.display();
    let source = shell_quote(&format!("{}:{path}", risk.old.title));
    let target = shell_quote(&format!("{}:{path}", risk.new.title));
    let volume = if risk.to.storage.is_persistent() { "" } else { "mount a named volume there, " };
    format!(
        "To keep the files, save them with `steer compose cp {source} saved`, {volume}apply the change with \
         --allow-volume-change, and run `steer compose cp saved/. {target}`, each time with your usual -e or -p. If they are disposable, add `tmpfs: [{path}]` to the service"
    )
}

fn compose_remedy(risk: &Risk<'_>, service: &Service) -> String {
    let path = risk.path.to_string_lossy();
    let sub_path = risk.from.sub_path.to_string_lossy();
    let written = service.volumes.iter().find(|mount| mount.kind == MountKind::Volume && mount.target == path);
    let is_renamed = risk.to.storage.claim().is_some() && risk.from.sub_path == risk.to.sub_path;
    let list = format!("in the `volumes` of {}", risk.new.title);
    match (&risk.from.storage, written.and_then(|mount| mount.source.as_ref())) {
        (Storage::Claim(old), Some(key)) if is_renamed && !risk.old.uses(&risk.to.storage) => {
            format!("write `{key}: {{name: {old}}}` in the top-level `volumes`")
        }
        (Storage::Claim(old), _) => {
            let entry = match sub_path.as_ref() {
                "" => format!("{old}:{path}"),
                _ => format!("{{type: volume, source: {old}, target: {path}, volume: {{subpath: {sub_path}}}}}"),
            };
            let declaration = format!(", and `{old}: {{}}` in the top-level `volumes`");
            format!("write `{entry}` {list}{}", if risk.new.uses(&risk.from.storage) { "" } else { &declaration })
        }
        (Storage::Host(old), _) => format!("write `{}:{path}` {list}", old.display()),
        _ => format!("mount {} at {path} again", name(&risk.from)),
    }
}

fn manifest_remedy(risk: &Risk<'_>) -> String {
    let source = match &risk.from.storage {
        Storage::Claim(name) => format!("a volume with `persistentVolumeClaim: {{claimName: {name}}}`"),
        Storage::Host(path) => format!("a volume with `hostPath: {{path: {}}}`", path.display()),
        _ => name(&risk.from),
    };
    let sub_path = match risk.from.sub_path.to_string_lossy().as_ref() {
        "" => String::new(),
        sub_path => format!(" and `subPath: {sub_path}`"),
    };
    format!("mount {source} in {}, with `mountPath: {}`{sub_path}", risk.new.title, risk.path.display())
}
