//! The limits of pods, and of the workloads that copy a template for each of their pods.

use super::{ExceededLimits, Limit, PULL_SECRETS};
use serde::Serialize;
use std::io;
use steersman_domain::certificates::CERTIFICATE_SOURCE;
use steersman_domain::{JobSpec, LabelSelector, ObjectMeta, PodAffinityTerm, PodSpec, PodTemplateSpec, StatefulSet};

/// Each change of a container writes the status of all containers.
const CONTAINERS: Limit = Limit { max: 250, unit: "containers", remedy: "Split the pod" };
/// Each mount is looked up among the volumes, and each source may be a request for a token.
const VOLUMES: Limit = Limit { max: 1000, unit: "volumes and projected sources", remedy: "Combine or remove some" };
/// Each is a key and a request for each pod, and the node reads all open requests whenever one is answered.
const CERTIFICATES: Limit =
    Limit { max: 20, unit: "podCertificate sources", remedy: "Mount one volume in several containers" };
/// Each is a mount for each container, and an open file for each of its layers.
const IMAGES: Limit = Limit { max: 100, unit: "image volumes", remedy: "Combine the files into fewer images" };
/// Each of them is another object for each pod.
const CLAIMS: Limit = Limit { max: 100, unit: "claim templates", remedy: "Use fewer claims, each with subPath" };
/// An update compares each of them with each earlier one.
const TOLERATIONS: Limit = Limit { max: 1000, unit: "tolerations", remedy: "Combine them with the operator Exists" };
const GATES: Limit = Limit { max: 1000, unit: "gates", remedy: "Remove some" };
/// Each container gets a copy of them. Linux starts no process with more.
const GROUPS: Limit = Limit { max: 65_536, unit: "groups", remedy: "Remove some" };
/// The scheduler counts the pods of the cluster for each term, and looks it up among the terms of all placed pods.
const TERMS: Limit = Limit {
    max: 200,
    unit: "pod affinity terms, spread constraints, and keys in their matchLabelKeys and mismatchLabelKeys",
    remedy: "Combine terms with the operator In",
};
/// Each pod is stored with a copy of the template, and stored again at each change of its status.
const COPIES: Limit = Limit {
    max: 32 * 1024 * 1024,
    unit: "bytes of template data across all its pods",
    remedy: "Move large values from the template to a ConfigMap, or run fewer pods",
};
/// [`COPIES`] is for larger templates only. The cost of smaller ones is a matter of the quota for pods. This is the size
/// of the largest manifest for `kubectl apply`, which keeps a copy in an annotation.
const USUAL_TEMPLATE_BYTES: usize = 256 * 1024;
/// No template that fits into a request reaches [`COPIES`] with this many pods, which saves measuring most of them.
const FEW_PODS: usize = 10;
/// The pods that a DaemonSet counts as. Its limit must not depend on the nodes that exist today.
pub(super) const PER_DAEMON_SET: i32 = 100;
/// The JSON of the pods that a controller creates for one workload at a time. Admission unpacks each pod, which can
/// take thirty times as much.
const BYTES_PER_PASS: usize = 2 * 1024 * 1024;

/// Returns how many pods of a template a controller may create at a time.
pub(crate) fn per_pass(template: &PodTemplateSpec) -> usize {
    (BYTES_PER_PASS / json_bytes(template)).max(1)
}

impl ExceededLimits {
    /// Checks a pod, or the template at `prefix`.
    pub(super) fn check_pod(&mut self, prefix: &str, meta: &ObjectMeta, spec: &PodSpec) {
        self.check_metadata(prefix, meta);
        self.check(prefix, "spec.containers", spec.containers.len() + spec.init_containers.len(), &CONTAINERS);
        self.check_volumes(prefix, spec);
        self.check(prefix, "spec.tolerations", spec.tolerations.len(), &TOLERATIONS);
        self.check(prefix, "spec.schedulingGates", spec.scheduling_gates.len(), &GATES);
        let groups = spec.security_context.as_ref().map_or(0, |context| context.supplemental_groups.len());
        self.check(prefix, "spec.securityContext.supplementalGroups", groups, &GROUPS);
        self.check(prefix, "spec", count_terms(spec), &TERMS);
        let pull_secrets = spec.image_pull_secrets.json().map_or(0, str::len);
        self.check(prefix, "spec.imagePullSecrets", pull_secrets, &PULL_SECRETS);
    }

    fn check_volumes(&mut self, prefix: &str, spec: &PodSpec) {
        let projected = spec.volumes.iter().filter_map(|volume| volume.projected.as_ref());
        let sources = projected.flat_map(|volume| &volume.sources);
        self.check(prefix, "spec.volumes", spec.volumes.len() + sources.clone().count(), &VOLUMES);
        let certificates = sources.filter(|source| source.extra.get(CERTIFICATE_SOURCE).is_some()).count();
        self.check(prefix, "spec.volumes", certificates, &CERTIFICATES);
        let images = spec.volumes.iter().filter(|volume| volume.image.get().is_some()).count();
        self.check(prefix, "spec.volumes", images, &IMAGES);
        let claims = spec.volumes.iter().filter(|volume| volume.ephemeral.is_some()).count();
        self.check(prefix, "spec.volumes", claims, &CLAIMS);
    }

    pub(super) fn check_set(&mut self, selector: &LabelSelector, template: &PodTemplateSpec, replicas: i32) {
        self.check_selector("spec.", Some(selector));
        self.check_pod("spec.template.", &template.metadata, &template.spec);
        self.check_copies("spec.", replicas, || json_bytes(template));
    }

    pub(super) fn check_stateful_set(&mut self, set: &StatefulSet) {
        let spec = &set.spec;
        let claims = &spec.volume_claim_templates;
        self.check_selector("spec.", Some(&spec.selector));
        self.check_pod("spec.template.", &spec.template.metadata, &spec.template.spec);
        self.check("spec.", "volumeClaimTemplates", claims.len(), &CLAIMS);
        // Each claim also gets the labels of the selector.
        self.check_copies("spec.", set.replicas(), || {
            json_bytes(&spec.template) + json_bytes(claims) + claims.len() * json_bytes(&spec.selector)
        });
    }

    pub(super) fn check_job(&mut self, prefix: &str, spec: &JobSpec) {
        self.check_selector(prefix, spec.selector.as_ref());
        self.check_pod(&format!("{prefix}template."), &spec.template.metadata, &spec.template.spec);
        // The pods that have completed stay.
        let pods = spec.completions.or(spec.parallelism).unwrap_or(1);
        self.check_copies(prefix, pods, || json_bytes(&spec.template));
    }

    fn check_copies(&mut self, prefix: &str, pods: i32, bytes_per_pod: impl FnOnce() -> usize) {
        let pods = usize::try_from(pods).unwrap_or(0);
        if pods <= FEW_PODS {
            return;
        }
        let bytes = bytes_per_pod();
        if bytes > USUAL_TEMPLATE_BYTES {
            self.check(prefix, "template", bytes.saturating_mul(pods), &COPIES);
        }
    }
}

fn count_terms(spec: &PodSpec) -> usize {
    let spread = &spec.topology_spread_constraints;
    let mut count: usize = spread.iter().map(|constraint| 1 + constraint.match_label_keys.len()).sum();
    let Some(affinity) = &spec.affinity else { return count };
    let towards = affinity.pod_affinity.iter().map(|rules| (&rules.required, &rules.preferred));
    let away = affinity.pod_anti_affinity.iter().map(|rules| (&rules.required, &rules.preferred));
    for (required, preferred) in towards.chain(away) {
        let terms = required.iter().chain(preferred.iter().map(|weighted| &weighted.term));
        count += terms.map(count_term).sum::<usize>();
    }
    count
}

fn count_term(term: &PodAffinityTerm) -> usize {
    1 + term.match_label_keys.len() + term.mismatch_label_keys.len()
}

/// Returns the length of the JSON of a value, without building it.
fn json_bytes(value: &impl Serialize) -> usize {
    let mut length = Length(0);
    serde_json::to_writer(&mut length, value).expect("entities have text keys, and the writer takes everything");
    length.0
}

struct Length(usize);

impl io::Write for Length {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
