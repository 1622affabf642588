//! Authentication and authorization: certificates, tokens, and the access rules of users and nodes.

pub(crate) mod access;
pub(crate) mod attributes;
pub(crate) mod authorizer;
pub(crate) mod join;
pub(crate) mod jwt;
pub(crate) mod oidc;
pub(crate) mod outdated;
pub mod pki;
pub(crate) mod registration;
pub(crate) mod settings;
pub(crate) mod tokens;
pub(crate) mod user;
