//! Keeps the user of a namespace grant away from the hosts.
//!
//! `steer access grant` labels the namespace with a Pod Security level, which covers every writer. The rules here keep the
//! user from changing that label, and stand in for it in a namespace that enforces none. They apply to all the `writers`
//! that the user could control, and to nobody else.

mod writers;

use super::pod_security::{host_endpoint, template_pointer};
use crate::api::Api;
use crate::api::write::batch::WriteBatch;
use serde_json::Value;
use std::collections::BTreeSet;
use steersman_application::client::ApiError;
use steersman_application::grants::HOST_ACCESS;
use steersman_application::pod_security::{ENFORCE, Standard, Subject};
use steersman_application::releases::{ACCESS_NAMESPACE, PREVIEW_OF, Phase, RELEASE, RecordName, Release};
use steersman_domain::container_network::HostLoopback;
use steersman_domain::object::from_value;
use steersman_domain::{Key, Kind, Object, ObjectMeta, Pod, Service, Str};
use writers::Writer;

/// A StatefulSet recreates its pods from the template in a ControllerRevision.
const REVISION_TEMPLATE: &str = "/data/spec/template";

impl WriteBatch<'_> {
    /// Refuses a write that would give host access to the user of a grant, unless the grant allows that.
    pub(super) async fn check_grants(&mut self, new: &Object, old: Option<&Object>) -> Result<(), ApiError> {
        match self.writer_of(new) {
            Some(writer) if may_give_host_access(new) => Box::pin(self.check_writer(writer, new, old)).await,
            Some(_) | None => Ok(()),
        }
    }

    async fn check_writer(&mut self, writer: Writer, new: &Object, old: Option<&Object>) -> Result<(), ApiError> {
        let is_namespace = new.kind() == Kind::Namespace;
        let name = if is_namespace { &new.meta().name } else { &new.meta().namespace };
        let Some(namespace) = self.get_cached(&Key::cluster(Kind::Namespace, name)).await? else { return Ok(()) };
        let namespace = namespace.object.meta();
        // Pod Security covers neither namespaces nor Services.
        let is_covered = !is_namespace && new.kind() != Kind::Service;
        if is_covered && !self.api.pod_security.policy(namespace, "").enforce.is_privileged() {
            return Ok(());
        }
        let Some(grant) = self.grant_behind(writer, namespace).await? else { return Ok(()) };
        let risk = match new {
            Object::Namespace(_) if level_labels(new.meta()).eq(level_labels(namespace)) => None,
            Object::Namespace(_) => Some("changes the namespace's Pod Security level".to_owned()),
            Object::Service(service) => added_host_ports(service, old),
            Object::Secret(_) => self.replaced_record(new, old).await?,
            _ => match host_endpoint(new, old) {
                Some(risk) => Some(risk),
                None => self.added_violations(new, old).await?,
            },
        };
        let Some(risk) = risk else { return Ok(()) };
        let message = format!(
            "{risk}. The grant {grant} does not allow host access. To allow it, an administrator can run `kubectl \
             annotate serviceaccount {grant} -n {ACCESS_NAMESPACE} {HOST_ACCESS}=true`"
        );
        Err(ApiError::Forbidden { key: new.key(), message })
    }

    /// Describes a write to a release's record, unless the author is sending the objects. Any other record could be applied
    /// without a check: by an administrator's release or rollback, or by an undo.
    async fn replaced_record(&mut self, new: &Object, old: Option<&Object>) -> Result<Option<String>, ApiError> {
        let Some((name, record)) = RecordName::of_secret(&new.meta().name) else { return Ok(None) };
        if matches!((new, old), (Object::Secret(new), Some(Object::Secret(old))) if new.data == old.data) {
            return Ok(None);
        }
        let Some(stored) = self.get_cached(&RELEASE.key(&new.meta().namespace, name)).await? else { return Ok(None) };
        let release = Release::of(&stored.object);
        let is_sending = record == RecordName::Manifests
            && release.phase() == Phase::Pending
            && release.spec.author == self.user.as_str();
        Ok((!is_sending).then(|| format!("replaces the objects of the release {name}")))
    }

    /// Describes the violations of `baseline` that a write adds. A workload keeps the host access that it already has, so
    /// its pipeline can still update it.
    async fn added_violations(&self, new: &Object, old: Option<&Object>) -> Result<Option<String>, ApiError> {
        let Some(pointer) = pointer_of(new) else { return Ok(None) };
        let Some(new) = self.api.subject_at(new, pointer).await? else { return Ok(None) };
        let old = match old {
            Some(old) => self.api.subject_at(old, pointer).await?,
            None => None,
        };
        // Under `baseline`, the server accepts this request and ignores it.
        if opens_host_loopback(&new) && !old.as_ref().is_some_and(opens_host_loopback) {
            return Ok(Some("opens the host's loopback interface to its containers".to_owned()));
        }
        // A violation includes the names of the `hostPath` volumes, but not their paths.
        let old = old.filter(|old| host_paths(&new).all(|path| host_paths(old).any(|kept| kept == path)));
        let kept = old.as_ref().map(violations).unwrap_or_default();
        let mut added = violations(&new);
        added.retain(|violation| !kept.contains(violation));
        Ok((!added.is_empty())
            .then(|| format!("violates PodSecurity \"{}\": {}", Standard::BASELINE, added.join(", "))))
    }
}

fn pointer_of(object: &Object) -> Option<&'static str> {
    if object.kind() == Kind::ControllerRevision { Some(REVISION_TEMPLATE) } else { template_pointer(&object.key()) }
}

fn may_give_host_access(object: &Object) -> bool {
    match object.kind() {
        Kind::Secret => RecordName::of_secret(&object.meta().name).is_some(),
        Kind::ControllerRevision => true,
        Kind::Service => matches!(object, Object::Service(service) if !host_ports(service).is_empty()),
        _ => Api::has_pod_security(&object.key()),
    }
}

/// Returns the ports that a Service can take on hosts, each with its external IP or the type `LoadBalancer`. Node ports do
/// not count, because their range is reserved for Services.
fn host_ports(service: &Service) -> BTreeSet<(Str, i32)> {
    let mut addresses = service.spec.external_ips().to_vec();
    if service.is_load_balancer() {
        addresses.push(service.spec.kind.clone());
    }
    let ports = &service.spec.ports;
    addresses.iter().flat_map(|address| ports.iter().map(|port| (address.clone(), port.port))).collect()
}

/// Describes a port that a write lets a Service take on hosts. A Service keeps the ports that it already has.
fn added_host_ports(new: &Service, old: Option<&Object>) -> Option<String> {
    let kept = if let Some(Object::Service(old)) = old { host_ports(old) } else { BTreeSet::new() };
    let (address, port) = host_ports(new).into_iter().find(|port| !kept.contains(port))?;
    Some(format!("could take the port {port} on the hosts ({address}), so use an Ingress or a NodePort instead"))
}

fn opens_host_loopback(subject: &Subject) -> bool {
    let metadata = from_value(&subject.template["metadata"]).unwrap_or_default();
    let spec = from_value(&subject.template["spec"]).unwrap_or_default();
    HostLoopback::of(&Pod { metadata, spec, ..Pod::default() }, None) == HostLoopback::Open
}

fn violations(subject: &Subject) -> Vec<String> {
    subject.violations(Standard::BASELINE).iter().map(ToString::to_string).collect()
}

fn host_paths(subject: &Subject) -> impl Iterator<Item = &Value> {
    let volumes = subject.template.pointer("/spec/volumes").and_then(Value::as_array);
    volumes.into_iter().flatten().filter_map(|volume| volume.pointer("/hostPath/path"))
}

/// Returns the labels that decide which level a namespace enforces. A preview inherits the level of its project.
fn level_labels(namespace: &ObjectMeta) -> impl Iterator<Item = (&Str, &Str)> {
    namespace.labels.iter().filter(|(name, _)| name.starts_with(ENFORCE) || name.as_str() == PREVIEW_OF)
}
