//! The routes for the documents of k4s, which describe workers that are addressed by name.

mod functions;
mod serve;

pub use functions::FunctionNames;
pub use steersman_apiserver::k4s::{Applied, Change, apply};
