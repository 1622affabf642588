//! Tokens of service accounts: TokenRequest, TokenReview, and the documents with which other
//! programs verify them.

use crate::auth::attributes::attributes;
use crate::auth::tokens::TokenError;
use crate::call::Call;
use crate::wire::body::Body;
use crate::wire::error::bytes_response;
use http::{Response, StatusCode, header};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use steersman_apiserver::access::user::Identity;
use steersman_apiserver::address::Address;
use steersman_apiserver::status::Failure;
use steersman_application::client::{ApiError, Client as _};
use steersman_application::service_account::{DEFAULT_LIFETIME, ISSUER, TokenRequest};
use steersman_domain::{Key, Kind, Pod, Uid};
use steersman_kubernetes::Gvk;

const GROUP: &str = "authentication.k8s.io";
/// Maximum total length of a token's audiences, so that the token fits into a header.
const MAX_AUDIENCE_BYTES: usize = 4096;

fn texts(list: &Value) -> Vec<&str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str).collect()
}

impl Call<'_> {
    /// Issues a token of a service account.
    pub(crate) async fn request_token(mut self, address: &Address, body: Body) -> Result<Response<Body>, Failure> {
        let account = address.key().ok_or_else(Failure::no_such_path)?;
        let mut value = self.body_value(Gvk::new(GROUP, "v1", "TokenRequest"), body).await?;
        let request = parse_request(account, &value["spec"])?;
        self.guard_node_token(address, &request).await?;
        let token = self.api().request_token(&request).await.map_err(|error| match error {
            ApiError::Invalid { errors, .. } => Failure::invalid_request(GROUP, "TokenRequest", &errors),
            error => error.into(),
        })?;
        let Key { namespace, name, .. } = &request.account;
        value["metadata"] = json!({"name": name, "namespace": namespace, "creationTimestamp": self.api().now()});
        value["spec"]["expirationSeconds"] = json!(request.lifetime.as_secs());
        if request.audiences.is_empty() {
            value["spec"]["audiences"] = json!([ISSUER]);
        }
        let text = if self.query.dry_run()? { "" } else { &token.text };
        value["status"] = json!({"token": text, "expirationTimestamp": token.expires});
        Ok(self.json(StatusCode::CREATED, &value))
    }

    /// Rejects a node's request unless the token ends with one of its pods, whose volumes or their CSI drivers
    /// name its audiences.
    async fn guard_node_token(&self, address: &Address, request: &TokenRequest) -> Result<(), Failure> {
        let Some(node) = self.user.node() else { return Ok(()) };
        if let Some((key, uid)) = request.bound.as_ref().filter(|(key, _)| key.kind == Kind::Pod) {
            let stored = self.api().get(key).await?;
            if let Some(pod) =
                stored.typed::<Pod>().filter(|pod| pod.spec.node_name == node && pod.metadata.uid == *uid)
            {
                let volumes = json!(pod.spec.volumes);
                let sources =
                    volumes.as_array().into_iter().flatten().filter_map(|it| it["projected"]["sources"].as_array());
                let named: Vec<&Value> = sources.flatten().map(|it| &it["serviceAccountToken"]["audience"]).collect();
                let is_named = |audience: &str| audience == ISSUER || named.iter().any(|it| **it == audience);
                let mut others: Vec<_> = request.audiences.iter().filter(|audience| !is_named(audience)).collect();
                if !others.is_empty() {
                    let of_drivers = Box::pin(self.server().driver_audiences(pod)).await?;
                    others.retain(|audience| !of_drivers.contains(audience));
                }
                let Some(other) = others.first() else { return Ok(()) };
                let reason = format!("audience {:?} not found in pod spec volume", other.as_str());
                return Err(self.user.forbidden(&attributes("create", address, &self.query), &reason));
            }
        }
        let reason = format!("node {node} may request only tokens that are bound to one of its pods by name and UID");
        Err(self.user.forbidden(&attributes("create", address, &self.query), &reason))
    }

    /// Returns the user of a token, or the reason why it is not valid.
    pub(crate) async fn review_token(mut self, body: Body) -> Result<Response<Body>, Failure> {
        let mut value = self.body_value(Gvk::new(GROUP, "v1", "TokenReview"), body).await?;
        let Some(token) = value["spec"]["token"].as_str().filter(|token| !token.is_empty()) else {
            return Err(Failure::bad_request("token is required for TokenReview in authentication"));
        };
        let mut audiences = texts(&value["spec"]["audiences"]);
        if audiences.is_empty() {
            audiences.push(ISSUER);
        }
        let found = match self.service.config().tokens.find(token).filter(|_| audiences.contains(&ISSUER)) {
            Some((user, uid)) => Ok((Identity { uid: uid.clone(), ..user.clone().into() }, vec![ISSUER])),
            None => self.service.tokens().authenticate(self.api(), token, &audiences).await,
        };
        let status = match found {
            Ok((identity, audiences)) => {
                json!({"authenticated": true, "user": identity.info(), "audiences": audiences})
            }
            Err(TokenError::Unavailable(error)) => return Err(error.into()),
            Err(error) => json!({"user": {}, "error": error.to_string()}),
        };
        value["status"] = status;
        Ok(self.json(StatusCode::CREATED, &value))
    }

    /// Returns the OpenID Connect discovery document. Its link leads to the address that the client used.
    pub(crate) fn issuer_configuration(&self) -> Response<Body> {
        let host = self.headers.get(header::HOST).and_then(|host| host.to_str().ok());
        let host = self.uri.authority().map(http::uri::Authority::as_str).or(host);
        let base = host.map_or_else(|| ISSUER.to_owned(), |host| format!("https://{host}"));
        let tokens = self.service.tokens();
        let keys_url = tokens.settings().keys_url.clone().unwrap_or_else(|| format!("{base}/openid/v1/jwks"));
        let keys = tokens.public_keys();
        let algorithms: BTreeSet<&str> = keys.iter().filter_map(|key| key["alg"].as_str()).collect();
        let document = json!({"issuer": tokens.issuer(), "jwks_uri": keys_url,
            "response_types_supported": ["id_token"], "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": algorithms});
        self.json(StatusCode::OK, &document)
    }

    /// Returns the public keys of the tokens.
    pub(crate) fn issuer_keys(&self) -> Response<Body> {
        let keys = json!({"keys": self.service.tokens().public_keys()});
        bytes_response(StatusCode::OK, "application/jwk-set+json", keys.to_string())
    }
}

fn parse_request(account: Key, spec: &Value) -> Result<TokenRequest, Failure> {
    if !spec.is_object() && !spec.is_null() {
        return Err(Failure::bad_request("spec must be an object"));
    }
    let mut request = TokenRequest::new(account);
    request.audiences = texts(&spec["audiences"]).into_iter().map(Into::into).collect();
    if request.audiences.iter().map(|audience| audience.len() + 1).sum::<usize>() > MAX_AUDIENCE_BYTES {
        let message = format!("Too long: may not be more than {MAX_AUDIENCE_BYTES} bytes");
        return Err(Failure::invalid_parameter("spec.audiences", message));
    }
    let seconds = spec["expirationSeconds"].as_i64().map(|seconds| u64::try_from(seconds).unwrap_or(0));
    request.lifetime = seconds.map_or(DEFAULT_LIFETIME, Duration::from_secs);
    let reference = &spec["boundObjectRef"];
    if reference.is_object() {
        let text = |field: &str| reference[field].as_str().unwrap_or_default();
        let key = match (text("apiVersion"), text("kind")) {
            ("v1" | "", "Pod") => Key::new(Kind::Pod, &request.account.namespace, text("name")),
            ("v1" | "", "Secret") => Key::new(Kind::Secret, &request.account.namespace, text("name")),
            ("v1" | "", "Node") => Key::cluster(Kind::Node, text("name")),
            (version, kind) => {
                let slash = if version.contains('/') { "" } else { "/" };
                let message = format!("cannot bind token to object of type {slash}{version}, Kind={kind}");
                return Err(Failure::bad_request(message));
            }
        };
        request.bound = Some((key, Uid(text("uid").into())));
    }
    Ok(request)
}
