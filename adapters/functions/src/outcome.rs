//! What a function may return, and how its error becomes a message.

/// The error type of functions.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The return type of a function: nothing, or a `Result`. An error ends the container with exit
/// code 1, and is its termination message.
pub trait Outcome {
    /// Converts the result. The error contains its causes.
    fn outcome(self) -> Result<(), String>;
}

impl Outcome for () {
    fn outcome(self) -> Result<(), String> {
        Ok(())
    }
}

impl<E: Into<BoxError>> Outcome for Result<(), E> {
    fn outcome(self) -> Result<(), String> {
        self.map_err(|error| describe(error.into()))
    }
}

/// Names the type `!`, which stable Rust only allows as a return type.
mod never {
    pub trait Returns {
        type Output;
    }

    impl<T> Returns for fn() -> T {
        type Output = T;
    }
}

/// A function that loops forever.
impl Outcome for <fn() -> ! as never::Returns>::Output {
    fn outcome(self) -> Result<(), String> {
        self
    }
}

/// Returns the message of an error, followed by its causes.
pub(crate) fn describe(error: BoxError) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(next) = cause {
        let next_text = next.to_string();
        if !text.contains(&next_text) {
            text = format!("{text}: {next_text}");
        }
        cause = next.source();
    }
    text
}
