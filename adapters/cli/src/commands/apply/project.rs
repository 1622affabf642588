//! The apply of a Compose project: its objects are applied, and those that it no longer has are removed.
//!
//! The body follows: `pub(super) async fn apply(api: &Api, compose: &mut Compose, options: ApplyOptions)`.
