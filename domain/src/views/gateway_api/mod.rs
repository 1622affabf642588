//! The kinds of the Gateway API.

mod gateway;
mod policy;
mod reference;
mod route;
mod status;

pub use gateway::{ClientValidation, GatewayClassSpec, GatewaySpec, ListenerSpec, NamespaceRule};
pub use policy::BackendTlsPolicySpec;
pub use reference::{GATEWAY_GROUP, Reference, ReferenceGrantSpec};
pub use route::{
    CorsSpec, FilterSpec, GrpcMethod, Header, HeaderModifier, MatchSpec, Method, MirrorSpec, PathModifier, RouteSpec,
    RuleSpec, ValueMatch,
};
pub use status::{StoredConditions, StoredSharedItem, StoredStatus};
