//! The fields of Ingresses and of the Gateway API that the controller reads, as structs.
//!
//! The names are those of the APIs. [`decode()`] fills the structs, and explains what becomes of a field with a wrong
//! type.

mod decode;
mod gateway;
mod ingress;
mod policy;
mod reference;
mod route;
mod status;

pub(super) use decode::{Verbatim, decode};
pub(super) use gateway::{ClientValidation, GatewayClassSpec, GatewaySpec, ListenerSpec, NamespaceRule};
pub(super) use ingress::{
    IngressBackend, IngressClassSpec, IngressPath, IngressSpec, IngressTls, ManagedFieldsEntry, StoredIngressStatus,
};
pub(super) use policy::BackendTlsPolicySpec;
pub(super) use reference::{Reference, ReferenceGrantSpec};
pub(super) use route::{
    CorsSpec, FilterSpec, GrpcMethod, Header, HeaderModifier, MatchSpec, Method, MirrorSpec, PathModifier, RouteSpec,
    RuleSpec, ValueMatch,
};
pub(super) use status::{StoredConditions, StoredSharedItem, StoredStatus};
