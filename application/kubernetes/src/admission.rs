//! Admission webhooks and policies as pure functions: which of them a request concerns, what a
//! webhook receives and may respond, and what a policy decides. The caller does the I/O.
//!
//! ```
//! use serde_json::json;
//! use steersman_kubernetes::admission;
//!
//! let configuration = json!({"kind": "ValidatingWebhookConfiguration", "webhooks": [{
//!     "name": "check.example.com", "clientConfig": {"url": "http://example.com"},
//!     "sideEffects": "None", "admissionReviewVersions": ["v1"]}]});
//! let errors = admission::validate(&configuration);
//! assert_eq!(errors[0].path, "webhooks[0].clientConfig.url");
//! ```

mod conditions;
mod matching;
mod policy;
mod request;
mod validate;
mod webhook;

pub use conditions::Conditions;
pub use matching::Matcher;
pub use policy::{Binding, Mutation, ParamRef, Policy, Violation};
pub use request::{Attributes, Operation, Resource};
pub use validate::validate;
pub use webhook::{Verdict, Webhook};

/// The API group of the configurations.
pub const GROUP: &str = "admissionregistration.k8s.io";
