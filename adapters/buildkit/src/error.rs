//! The ways in which a build fails.

use crate::patterns::InvalidPattern;
use std::io;
use std::path::Path;
use steersman_network::grpc::GrpcError;

/// The reason why a build failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BuildError {
    /// BuildKit rejected the Dockerfile, or one of its steps failed.
    #[error("{0}")]
    Failed(String),
    /// The build's options have a mistake, or ask for something that this builder cannot do.
    #[error("{0}")]
    Invalid(String),
    /// BuildKit asked for something that the build does not have, such as a secret.
    #[error("{0}")]
    NotFound(String),
    #[error(transparent)]
    Pattern(#[from] InvalidPattern),
    /// A local file or program is not usable.
    #[error("{action}: {cause}")]
    Local { action: String, cause: io::Error },
    /// The image store failed.
    #[error("{0:#}")]
    Images(#[from] steersman_projects::Error),
    #[error("lost the connection to BuildKit: {0}")]
    Connection(String),
    #[error("BuildKit sent an invalid message: {0}")]
    Protocol(String),
}

impl BuildError {
    pub(crate) fn local(action: impl Into<String>, cause: io::Error) -> Self {
        BuildError::Local { action: action.into(), cause }
    }

    pub(crate) fn reading(path: &Path, cause: io::Error) -> Self {
        Self::local(format!("cannot read {}", path.display()), cause)
    }

    pub(crate) fn protocol(cause: impl ToString) -> Self {
        BuildError::Protocol(cause.to_string())
    }
}

impl From<h2::Error> for BuildError {
    fn from(error: h2::Error) -> Self {
        BuildError::Connection(error.to_string())
    }
}

impl From<GrpcError> for BuildError {
    fn from(error: GrpcError) -> Self {
        match error {
            GrpcError::Status { message, .. } => {
                BuildError::Failed(percent_encoding::percent_decode_str(&message).decode_utf8_lossy().into_owned())
            }
            other => Self::protocol(other),
        }
    }
}
