//! Keeps passwords out of the output that goes to agents and into the logs of pipelines.
//!
//! A value is recognised by its [`Place`] in an object, or because it is [`KnownSecrets`] from the objects of its namespace.

mod changes;
mod exposed;
mod known;
mod places;
mod replicas;

pub use changes::Changes;
pub use known::KnownSecrets;
pub use places::Place;
use serde_json::Value;
use steersman_application::hiding::{HIDDEN, Mask};

/// Hides all that is confidential in texts and objects.
#[derive(Default)]
pub struct Filter {
    known: Mask,
    /// True if pods use Secrets whose values are not known.
    lacks_secrets: bool,
}

impl Filter {
    /// Returns a message, a table or a log without its confidential values.
    pub fn text(&self, text: &str) -> String {
        self.known.apply(text)
    }

    /// Hides the confidential values in an object, or in the part of one that is at a place.
    pub fn hide(&self, value: &mut Value, place: Place<'_>) {
        places::visit(value, place, &mut |value, place| self.hide_scalar(value, place));
    }

    fn hide_scalar(&self, value: &mut Value, place: Place<'_>) {
        // A termination message can be the end of a log, in which only the server could find the values of Secrets.
        if place.is_confidential(value) || (self.lacks_secrets && place.is_termination_message()) {
            *value = HIDDEN.into();
        } else if let Value::String(text) = value
            && !place.is_identifier()
        {
            let rest = self.known.hide_whole_values(text);
            let by_names = Mask::default();
            *text = if place.has_settings(text) { by_names.apply_to_settings(&rest) } else { by_names.apply(&rest) };
        }
    }
}

#[cfg(test)]
mod tests;
