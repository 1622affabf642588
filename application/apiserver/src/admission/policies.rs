//! Evaluation of admission policies, with their parameters.

use super::review::{Review, Subject};
use crate::address::Address;
use crate::admission_config::BoundPolicy;
use crate::resource::Resource;
use crate::status::Failure;
use http::StatusCode;
use serde_json::{Value, json};
use std::borrow::Cow;
use std::sync::Arc;
use steersman_application::client::{ApiError, Selection};
use steersman_cel::{Access, Evaluation, Inputs};
use steersman_domain::Str;
use steersman_domain::ports::Scope;
use steersman_driver::api::PageQuery;
use steersman_kubernetes::Gvk;
use steersman_kubernetes::admission::{ParamRef, Violation};

fn inputs<'a>(subject: &'a Subject<'_>, params: &'a Value, namespace: &'a Value) -> Inputs<'a> {
    Inputs { object: &subject.object, old_object: &subject.old, request: &subject.request, params, namespace }
}

impl Review {
    async fn is_bound(&self, bound: &BoundPolicy, object: &Value, old: &Value) -> Result<bool, Failure> {
        Ok(self.selects(&bound.policy.matcher, object, old).await?
            && self.selects(&bound.binding.matcher, object, old).await?)
    }

    /// Evaluates a validating policy once for each of its parameters, and takes the binding's actions.
    pub(super) async fn check_policy(&self, bound: &BoundPolicy, object: &Value, old: &Value) -> Result<(), Failure> {
        if !self.is_bound(bound, object, old).await? {
            return Ok(());
        }
        let policy = &bound.policy;
        let all_params = match self.params(bound).await? {
            Ok(all_params) => all_params,
            Err(error) => return self.fail(bound, "ValidatingAdmissionPolicy", error),
        };
        let subject = self.subject(&policy.matcher, object, old).await?;
        let namespace = self.namespace().await?;
        let mut denial = None;
        for params in &all_params {
            let evaluate = |access: &mut Access| {
                let mut evaluation = Evaluation::new(inputs(&subject, params, namespace), &policy.variables, access);
                let mut annotations = Vec::new();
                let violations = match policy.conditions.hold(&mut evaluation) {
                    Ok(true) => policy.validate(&mut evaluation, &mut annotations),
                    Ok(false) => Vec::new(),
                    Err(error) => policy.failure(error).into_iter().collect(),
                };
                (violations, annotations)
            };
            let (violations, annotations) = self.with_authorizer(evaluate).await?;
            self.report(bound, &violations, &annotations);
            denial = denial.or(violations.into_iter().next().filter(|_| bound.binding.has_action("Deny")));
        }
        denial.map_or(Ok(()), |violation| Err(self.denied(bound, "ValidatingAdmissionPolicy", &violation)))
    }

    /// Takes the actions `Warn` and `Audit`.
    fn report(&self, bound: &BoundPolicy, violations: &[Violation], annotations: &[(Str, String)]) {
        let policy = bound.binding.policy.as_str();
        let binding = bound.binding_name.as_str();
        let object = self.key();
        let user = self.attributes.user["username"].as_str();
        for Violation { message, index, .. } in violations {
            if bound.binding.has_action("Warn") {
                let source = format!("ValidatingAdmissionPolicy '{policy}' with binding '{binding}'");
                self.warn([format!("Validation failed for {source}: {message}")]);
            }
            if bound.binding.has_action("Audit") {
                tracing::info!(policy, binding, %object, user, validation = index, "validation failed: {message}");
            }
        }
        for (key, value) in annotations {
            tracing::info!(policy, binding, %object, user, "audit annotation {key}: {value}");
        }
    }

    /// Applies the mutations of a policy once for each of its parameters. Returns the changed object.
    pub(super) async fn apply_policy(
        &self,
        bound: &BoundPolicy,
        object: &Value,
        old: &Value,
    ) -> Result<Option<Value>, Failure> {
        if object.is_null() || !self.is_bound(bound, object, old).await? {
            return Ok(None);
        }
        let all_params = match self.params(bound).await? {
            Ok(all_params) => all_params,
            Err(error) => return self.fail(bound, "policy", error).map(|()| None),
        };
        let mut subject = self.subject(&bound.policy.matcher, object, old).await?;
        let before = Value::clone(&subject.object);
        for params in &all_params {
            self.apply_mutations(bound, &mut subject, params).await?;
        }
        if *subject.object == before {
            return Ok(None);
        }
        self.convert(&subject.address, &self.address, subject.object.into_owned()).await.map(Some)
    }

    async fn apply_mutations(
        &self,
        bound: &BoundPolicy,
        subject: &mut Subject<'_>,
        params: &Value,
    ) -> Result<(), Failure> {
        let policy = &bound.policy;
        let namespace = self.namespace().await?;
        let hold = |access: &mut Access| {
            policy.conditions.hold(&mut Evaluation::new(inputs(subject, params, namespace), &[], access))
        };
        match self.with_authorizer(hold).await? {
            Ok(true) => {}
            Ok(false) => return Ok(()),
            Err(error) => return self.fail(bound, "policy", error),
        }
        let wire = subject.address.wire.clone();
        let (gvk, custom) = self.attributes.payload.map_or((wire.gvk(), wire.custom_version()), |gvk| (gvk, None));
        for mutation in &policy.mutations {
            let apply = |access: &mut Access| {
                let mut evaluation = Evaluation::new(inputs(subject, params, namespace), &policy.variables, access);
                mutation.apply(&mut evaluation, gvk, custom, &subject.object)
            };
            match self.with_authorizer(apply).await? {
                Ok(changed) => subject.object = Cow::Owned(changed),
                Err(error) => self.fail(bound, "policy", error)?,
            }
        }
        Ok(())
    }

    /// Applies the failure policy to an error.
    fn fail(&self, bound: &BoundPolicy, noun: &str, error: String) -> Result<(), Failure> {
        bound.policy.failure(error).map_or(Ok(()), |violation| Err(self.denied(bound, noun, &violation)))
    }

    fn denied(&self, bound: &BoundPolicy, noun: &str, violation: &Violation) -> Failure {
        let policy = &bound.binding.policy;
        let binding = &bound.binding_name;
        let message = format!("{noun} '{policy}' with binding '{binding}' denied request: {}", violation.message);
        let (code, reason) = match violation.reason.as_str() {
            "Forbidden" => (StatusCode::FORBIDDEN, "Forbidden"),
            "RequestEntityTooLarge" => (StatusCode::PAYLOAD_TOO_LARGE, "RequestEntityTooLarge"),
            _ => (StatusCode::UNPROCESSABLE_ENTITY, "Invalid"),
        };
        let causes = json!([{"message": message}]);
        let mut failure = Failure { code, reason, ..self.forbidden(message) };
        failure.details["causes"] = causes;
        failure
    }

    /// Returns the values of `params`. The inner error is one of the configuration.
    async fn params(&self, bound: &BoundPolicy) -> Result<Result<Vec<Value>, String>, Failure> {
        let Some(((api_version, kind), wanted)) = bound.policy.param_kind.as_ref().zip(bound.binding.params.as_ref())
        else {
            return Ok(Ok(vec![Value::Null]));
        };
        let definitions = self.server.definitions().await?;
        let Some(wire) = Resource::find(Gvk::from_api_version(api_version, kind), definitions.values().cloned()) else {
            let missing = format!("failed to find resource referenced by paramKind: '{api_version}, Kind={kind}'");
            return Ok(Err(format!("failed to configure policy: {missing}")));
        };
        let namespace =
            if wanted.namespace.is_empty() && wire.namespaced { &self.attributes.namespace } else { &wanted.namespace };
        let fault = match (wire.namespaced, namespace.is_empty()) {
            (true, true) => "cannot use namespaced paramRef in policy binding that matches cluster-scoped resources",
            (false, false) => "paramRef.namespace must not be provided for a cluster-scoped `paramKind`",
            _ => match self.read_params(wire, namespace, wanted).await? {
                found if found.is_empty() && wanted.is_required => {
                    "no params found for policy binding with `Deny` parameterNotFoundAction"
                }
                found => return Ok(Ok(found)),
            },
        };
        Ok(Err(format!("failed to configure binding: {fault}")))
    }

    async fn read_params(
        &self,
        wire: Arc<Resource>,
        namespace: &str,
        wanted: &ParamRef,
    ) -> Result<Vec<Value>, Failure> {
        let api = self.server.api();
        let key = wire.key(namespace, &wanted.name);
        let found = if wanted.name.is_empty() {
            let scope = Scope::around(&key);
            let selection = Selection { scope, labels: wanted.selector.clone(), ..Selection::default() };
            let mut items = api.list_page(&selection, &PageQuery { cached: true, ..PageQuery::default() }).await?.items;
            items.retain(|stored| stored.object.meta().namespace == namespace);
            items
        } else {
            match api.get_local(&key).await {
                Err(ApiError::NotFound(_)) => Vec::new(),
                result => vec![result?],
            }
        };
        let address = Address { wire, kind: key.kind, namespace: None, name: None, subresource: String::new() };
        let mut values = Vec::with_capacity(found.len());
        for stored in found {
            values.push(self.server.view(&address, stored.object.clone()).await?);
        }
        Ok(values)
    }
}
