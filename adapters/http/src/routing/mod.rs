//! Request routing: [`endpoints`] and [`subresources`] are the tables of all handlers,
//! [`route`] has the paths of objects, and [`requests`] counts requests by the labels in the tables.

pub(crate) mod endpoint;
pub(crate) mod endpoints;
pub(crate) mod path;
pub(crate) mod requests;
pub(crate) mod route;
pub(crate) mod subresources;
