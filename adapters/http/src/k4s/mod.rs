//! The routes for the documents of k4s, which describe workers that are addressed by name.

mod serve;

pub use crate::service::function_names::FunctionNames;
pub use steersman_apiserver::k4s::{Applied, Change, apply};
