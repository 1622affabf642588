//! The flags that select objects by label or field.

use super::ApiRequest;
use clap::Args;

/// Selectors for objects of a type.
#[derive(Debug, Clone, Default, Args)]
pub struct Select {
    /// Label selector, such as `app=web,tier!=api` or `env in (a,b)`
    #[arg(short = 'l', long, value_name = "SELECTOR", default_value = "", hide_default_value = true)]
    pub selector: String,
    /// Field selector, such as `status.phase=Running`
    #[arg(long, value_name = "SELECTOR", default_value = "", hide_default_value = true)]
    pub(crate) field_selector: String,
}

impl Select {
    /// Adds the selectors to a list request.
    pub fn apply(&self, call: ApiRequest) -> ApiRequest {
        call.query("labelSelector", self.selector.as_str()).query("fieldSelector", self.field_selector.as_str())
    }

    /// Returns whether no selector is set.
    pub fn is_empty(&self) -> bool {
        self.selector.is_empty() && self.field_selector.is_empty()
    }
}
