//! The diagnosis of a cluster through its API, for `steer why` and for the commands that wait.

mod reader;
mod reporter;
pub mod trends;

pub use reader::ApiReader;
pub use reporter::Reporter;
