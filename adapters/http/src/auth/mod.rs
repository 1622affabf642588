//! Authentication: certificates, tokens, and the credentials of joining nodes and servers.

pub(crate) mod attributes;
pub(crate) mod grant;
pub(crate) mod join;
pub(crate) mod jwt;
pub(crate) mod oidc;
pub mod pki;
pub(crate) mod registration;
pub(crate) mod settings;
pub(crate) mod tokens;
pub(crate) mod user;
