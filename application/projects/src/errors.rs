//! Formats errors for users.

use crate::ports::StatusError;
use std::fmt;

/// An error that was already printed.
#[derive(Debug)]
pub struct AlreadyPrinted(pub usize);

impl fmt::Display for AlreadyPrinted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} failures", self.0)
    }
}

impl std::error::Error for AlreadyPrinted {}

/// Formats an error on one line. Server errors use kubectl's wording.
pub fn format_error(error: &anyhow::Error) -> String {
    match error.downcast_ref::<StatusError>() {
        Some(status) => {
            let status = status.to_string();
            let context: Vec<_> = error.chain().map(ToString::to_string).filter(|text| *text != status).collect();
            if context.is_empty() { status } else { format!("{status} ({})", context.join(": ")) }
        }
        None => format!("error: {}", format_causes(error)),
    }
}

/// Formats an error and its causes on one line. Causes that an outer message already contains are
/// omitted.
pub fn format_causes(error: &anyhow::Error) -> String {
    let mut text = String::new();
    for cause in error.chain().map(ToString::to_string).filter(|cause| !cause.is_empty()) {
        if text.is_empty() {
            text = cause;
        } else if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

/// Returns whether the reader of the output has closed the pipe.
pub fn is_broken_pipe(error: &anyhow::Error) -> bool {
    let mut causes = error.chain().filter_map(|cause| cause.downcast_ref::<std::io::Error>());
    causes.any(|cause| cause.kind() == std::io::ErrorKind::BrokenPipe)
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::Context as _;

    fn status_error() -> anyhow::Error {
        StatusError { code: 404, reason: "NotFound".to_owned(), message: "pods \"a\" not found".to_owned() }.into()
    }

    #[test]
    fn server_errors_come_first_and_causes_are_included() {
        assert_eq!(format_error(&status_error()), "Error from server (NotFound): pods \"a\" not found");
        let within = Err::<(), _>(status_error()).context("applying a.yaml").expect_err("refused");
        assert_eq!(format_error(&within), "Error from server (NotFound): pods \"a\" not found (applying a.yaml)");
        assert_eq!(format_error(&anyhow::anyhow!("cause").context("what")), "error: what: cause");
        assert_eq!(format_error(&anyhow::anyhow!("cause").context("what: cause")), "error: what: cause");
    }

    #[test]
    fn one_error_is_returned_and_several_are_counted() {
        let host = crate::testing::host();
        assert!(host.combine_errors(Vec::new()).is_ok());
        assert!(host.combine_errors(vec![status_error()]).expect_err("failed").is::<StatusError>());
        assert!(host.combine_errors(vec![status_error(), status_error()]).expect_err("failed").is::<AlreadyPrinted>());
    }

    #[test]
    fn a_broken_pipe_is_not_a_failure() {
        let broken = anyhow::Error::from(std::io::Error::from(std::io::ErrorKind::BrokenPipe));
        assert!(is_broken_pipe(&broken.context("printing")) && !is_broken_pipe(&status_error()));
    }
}
