//! Request routing: [`endpoints`] and [`subresources`] are the tables of all handlers, [`access`] says who may
//! use an endpoint, and [`route`] parses the paths of objects.

pub(crate) mod access;
pub(crate) mod endpoint;
pub(crate) mod endpoints;
pub(crate) mod path;
pub(crate) mod route;
pub(crate) mod subresources;
