//! Writes of CertificateSigningRequests. The server records who requested, keeps the request
//! unchanged, and lets only approvers decide and only signers issue. It is itself the signer of
//! client certificates, and issues one in the write that approves it.

use super::WriteRequest;
use crate::access::attributes::{Attributes, Decision};
use crate::access::user::{SERVER, User, VIEWERS};
use crate::status::Failure;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use steersman_application::client::ApiError;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::CERTIFICATE_SIGNING_REQUEST as REQUESTS;
use steersman_domain::validate::{FieldError, FieldErrorKind, validate_create};
use steersman_domain::{Key, Object};

/// The signer that the server implements.
const CLIENT_SIGNER: &str = "kubernetes.io/kube-apiserver-client";
const CLIENT_USAGES: [&str; 3] = ["client auth", "digital signature", "key encipherment"];

impl WriteRequest<'_> {
    /// Restricts a CertificateSigningRequest to what its writer may change.
    pub(super) async fn admit_signing_request(&self, object: &Object, old: Option<&Object>) -> Result<Object, Failure> {
        let json = |object: &Object| Dynamic::of(object).map(Dynamic::value).unwrap_or_default();
        let mut new = json(object);
        match (old.map(json), self.address.subresource.as_str()) {
            (None, _) => self.record_requester(object, &mut new)?,
            (Some(old), "") => new["spec"] = old["spec"].clone(),
            (Some(old), subresource) => {
                new["status"] = self.changed_status(subresource, &object.key(), &new["status"], &old).await?;
            }
        }
        REQUESTS.object(new).map_err(|error| Failure::bad_request(error.to_string()))
    }

    fn record_requester(&self, object: &Object, new: &mut Value) -> Result<(), Failure> {
        let request = self.server.signer().subject(&decode(&new["spec"]["request"])).map_err(|reason| {
            let error = FieldError::new(FieldErrorKind::Invalid, "spec.request", reason);
            let mut errors = vec![error.value(new["spec"]["request"].as_str().unwrap_or_default())];
            errors.extend(validate_create(object).into_iter().filter(|error| error.path.starts_with("spec.")));
            ApiError::Invalid { key: object.key(), errors }
        })?;
        if new["spec"]["signerName"] == CLIENT_SIGNER {
            check_subject(&request).map_err(|message| ApiError::Forbidden { key: object.key(), message })?;
        }
        if let Some(spec) = new["spec"].as_object_mut() {
            spec.retain(|name, _| !matches!(name.as_str(), "uid" | "extra"));
            spec.extend(
                self.identity
                    .info()
                    .as_object()
                    .into_iter()
                    .flatten()
                    .map(|(name, value)| (name.clone(), value.clone())),
            );
        }
        Ok(())
    }

    /// Returns the status after a write of `approval` or `status`.
    async fn changed_status(&self, subresource: &str, key: &Key, sent: &Value, old: &Value) -> Result<Value, Failure> {
        let before = &old["status"];
        let signer = old["spec"]["signerName"].as_str().unwrap_or_default();
        let mut conditions = conditions_of(sent).to_vec();
        let mut certificate = before["certificate"].clone();
        if subresource == "approval" {
            self.require_verb("approve", signer, key).await?;
        } else {
            let is_verdict = |condition: &Value| condition["type"] == "Approved" || condition["type"] == "Denied";
            let mut verdicts = conditions_of(before).iter().filter(|condition| is_verdict(condition)).cloned();
            conditions =
                conditions.into_iter().filter_map(|c| if is_verdict(&c) { verdicts.next() } else { Some(c) }).collect();
            conditions.extend(verdicts);
            if sent["certificate"] != certificate || conditions != conditions_of(before) {
                self.require_verb("sign", signer, key).await?;
            }
            if sent["certificate"] != certificate && certificate.is_null() {
                self.server.signer().check(&decode(&sent["certificate"])).map_err(|reason| {
                    let error = FieldError::new(FieldErrorKind::Invalid, "status.certificate", reason);
                    ApiError::Invalid { key: key.clone(), errors: vec![error.value("<certificate data>")] }
                })?;
            }
            certificate = sent["certificate"].clone();
        }
        let has = |kind: &str| conditions.iter().any(|condition| condition["type"] == kind);
        let is_due = subresource == "approval" && signer == CLIENT_SIGNER && has("Approved") && !has("Failed");
        if is_due && certificate.is_null() && !self.options.dry_run {
            match self.issue(&old["spec"]) {
                Ok(pem) => certificate = STANDARD.encode(pem).into(),
                Err(message) => conditions.push(
                    json!({"type": "Failed", "status": "True", "reason": "SignerValidationFailure", "message": message}),
                ),
            }
        }
        let now = json!(self.api().now().truncated());
        conditions.iter_mut().for_each(|condition| set_times(condition, conditions_of(before), &now));
        let fields = [("conditions", Value::from(conditions)), ("certificate", certificate)].into_iter();
        let status: serde_json::Map<String, Value> = fields
            .filter(|(_, value)| !value.is_null() && *value != json!([]))
            .map(|(name, value)| (name.into(), value))
            .collect();
        Ok(if status.is_empty() { Value::Null } else { status.into() })
    }

    /// Returns whether the user has a verb on a signer, or on all signers of its domain.
    pub(super) async fn may_for_signer(&self, verb: &str, signer: &str) -> Result<bool, Failure> {
        let domain = format!("{}/*", signer.split('/').next().unwrap_or_default());
        for name in [signer, &domain] {
            let attributes =
                Attributes { verb, group: &REQUESTS.group, resource: "signers", name, ..Attributes::default() };
            if let Decision::Allowed(_) = self.server.decide(&self.identity.user, &attributes).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn require_verb(&self, verb: &str, signer: &str, key: &Key) -> Result<(), Failure> {
        if self.may_for_signer(verb, signer).await? {
            return Ok(());
        }
        let message = format!("user not permitted to {verb} requests with signerName {signer:?}");
        Err(ApiError::Forbidden { key: key.clone(), message }.into())
    }

    /// Returns the certificate for a request, or the message of its condition `Failed`.
    fn issue(&self, spec: &Value) -> Result<String, String> {
        let usages = || spec["usages"].as_array().into_iter().flatten().filter_map(Value::as_str);
        if let Some(usage) = usages().find(|usage| !CLIENT_USAGES.contains(usage)) {
            return Err(format!("invalid usage for client certificate: {usage}"));
        }
        if !usages().any(|usage| usage == "client auth") {
            return Err("missing required usage for client certificate: client auth".into());
        }
        let request = decode(&spec["request"]);
        check_subject(&self.server.signer().subject(&request)?)?;
        self.server.signer().sign(&request, spec["expirationSeconds"].as_i64())
    }
}

/// Rejects the names of administrators and servers, whose access cannot be revoked.
fn check_subject(request: &User) -> Result<(), String> {
    let is_reserved = |name: &str| name == "system:masters" || name.starts_with("steersman:") && name != VIEWERS;
    let subject = match request.groups.iter().find(|group| is_reserved(group)) {
        Some(group) => format!("{group} group"),
        None if &*request.name == SERVER || is_reserved(&request.name) => format!("the user {}", request.name),
        None => return Ok(()),
    };
    Err(format!("use of {CLIENT_SIGNER} signer with {subject} is not allowed"))
}

fn decode(base64: &Value) -> Vec<u8> {
    STANDARD.decode(base64.as_str().unwrap_or_default()).unwrap_or_default()
}

fn conditions_of(status: &Value) -> &[Value] {
    status["conditions"].as_array().map_or(&[], Vec::as_slice)
}

/// Sets the times that a condition lacks.
fn set_times(condition: &mut Value, before: &[Value], now: &Value) {
    let same = before.iter().find(|old| old["type"] == condition["type"] && old["status"] == condition["status"]);
    let transition = same.map_or(now, |old| &old["lastTransitionTime"]);
    if let Some(fields) = condition.as_object_mut() {
        fields.entry("lastUpdateTime").or_insert_with(|| now.clone());
        fields.entry("lastTransitionTime").or_insert_with(|| transition.clone());
    }
}
