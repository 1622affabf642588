//! Tokens of service accounts: the request for one, and its claims. The claims have the names that
//! Kubernetes uses, since programs read them.

use serde::{Deserialize, Serialize};
use std::time::Duration;
use steersman_domain::{Key, Kind, ObjectMeta, Pod, Resource as _, Str, Time, Uid};

/// Default issuer of tokens, and the audience of those that the API accepts.
pub const ISSUER: &str = "https://kubernetes.default.svc.cluster.local";
/// Start of the user name of a service account, before `NAMESPACE:NAME`.
pub const USER_PREFIX: &str = "system:serviceaccount:";
/// Lifetime of a token whose request names none.
pub const DEFAULT_LIFETIME: Duration = Duration::from_secs(3600);
/// Requested lifetime of the token that every pod gets. As in Kubernetes, such a token is valid for
/// a year, since some programs read the file only once. It still ends with its pod.
pub const POD_LIFETIME: Duration = Duration::from_secs(3607);
const EXTENDED_LIFETIME: Duration = Duration::from_secs(365 * 24 * 3600);

/// Signs tokens with a key that all servers of the cluster have.
pub trait TokenSigner: std::fmt::Debug + Send + Sync {
    /// Returns the signed token.
    fn sign(&self, claims: &Claims) -> Str;

    /// Returns the CA certificate of the servers as PEM; empty if there is none.
    fn authority(&self) -> Str;
}

/// A request for a token.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TokenRequest {
    /// The service account.
    pub account: Key,
    /// Recipients that may accept the token; empty: the API.
    pub audiences: Vec<Str>,
    /// Time until the token expires.
    pub lifetime: Duration,
    /// The pod, Secret or node with which the token ends. An empty UID matches any.
    pub bound: Option<(Key, Uid)>,
}

impl TokenRequest {
    /// Creates a request for a token that the API accepts for an hour.
    pub fn new(account: Key) -> Self {
        TokenRequest { account, audiences: Vec::new(), lifetime: DEFAULT_LIFETIME, bound: None }
    }

    /// Creates a request for a token that ends with a pod.
    pub fn for_pod(pod: &Pod, lifetime: Duration) -> Self {
        let bound = Some((pod.key(), pod.metadata.uid.clone()));
        TokenRequest { lifetime, bound, ..TokenRequest::new(account_of(pod)) }
    }

    /// Returns the time for which the token is valid, which is at least the requested one.
    pub fn validity(&self) -> Duration {
        let is_for_pod = self.bound.as_ref().is_some_and(|(key, _)| key.kind == Kind::Pod);
        let is_for_api = self.audiences.iter().all(|audience| audience == ISSUER);
        if is_for_pod && is_for_api && self.lifetime == POD_LIFETIME { EXTENDED_LIFETIME } else { self.lifetime }
    }
}

/// Returns the key of a pod's service account.
pub fn account_of(pod: &Pod) -> Key {
    let name = Some(pod.spec.service_account_name.as_str()).filter(|name| !name.is_empty());
    Key::new(Kind::ServiceAccount, &pod.metadata.namespace, name.unwrap_or("default"))
}

/// An issued token.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    /// The signed token.
    pub text: Str,
    /// End of the requested lifetime.
    pub expires: Time,
    /// CA certificate of the servers as PEM; empty if there is none.
    pub authority: Str,
}

impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Token").field("expires", &self.expires).finish_non_exhaustive()
    }
}

/// The content of a token (RFC 7519). Times are seconds since the Unix epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Claims {
    /// Audiences.
    pub aud: Vec<Str>,
    /// Expiration time. Tokens in Secrets have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exp: Option<i64>,
    /// Time of issue.
    pub iat: i64,
    /// Issuer.
    pub iss: Str,
    /// Unique identifier.
    pub jti: Uid,
    /// The objects that the token depends on.
    #[serde(rename = "kubernetes.io")]
    pub objects: BoundObjects,
    /// Start of the validity.
    pub nbf: i64,
    /// User name.
    pub sub: Str,
}

/// The objects that a token names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BoundObjects {
    /// Namespace of the service account, the pod and the Secret.
    pub namespace: Str,
    /// The node to which the token or its pod is bound.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<ObjectId>,
    /// The pod to which the token is bound.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod: Option<ObjectId>,
    /// The Secret to which the token is bound.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<ObjectId>,
    /// The service account.
    pub serviceaccount: ObjectId,
}

/// Name and UID of an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectId {
    /// Name of the object.
    pub name: Str,
    /// UID of the object.
    pub uid: Uid,
}

impl From<&ObjectMeta> for ObjectId {
    fn from(meta: &ObjectMeta) -> Self {
        ObjectId { name: meta.name.clone(), uid: meta.uid.clone() }
    }
}

impl Claims {
    /// Creates the claims of a token for the API that neither expires nor is bound.
    pub fn new(account: &ObjectMeta, id: Uid, now: Time) -> Self {
        let namespace = account.namespace.clone();
        Claims {
            aud: vec![Str::new_static(ISSUER)],
            exp: None,
            iat: now.secs(),
            iss: Str::new_static(ISSUER),
            jti: id,
            nbf: now.secs(),
            sub: format!("{USER_PREFIX}{namespace}:{}", account.name).into(),
            objects: BoundObjects { namespace, node: None, pod: None, secret: None, serviceaccount: account.into() },
        }
    }

    /// Returns the objects whose deletion ends the token. A pod's token outlives the pod's node.
    pub fn required_objects(&self) -> impl Iterator<Item = (Key, &Uid)> {
        let BoundObjects { namespace, node, pod, secret, serviceaccount } = &self.objects;
        let all = [
            (Kind::ServiceAccount, namespace.as_str(), Some(serviceaccount)),
            (Kind::Pod, namespace.as_str(), pod.as_ref()),
            (Kind::Secret, namespace.as_str(), secret.as_ref()),
            (Kind::Node, "", node.as_ref().filter(|_| pod.is_none())),
        ];
        all.into_iter().filter_map(|(kind, namespace, id)| id.map(|id| (Key::new(kind, namespace, &id.name), &id.uid)))
    }
}
