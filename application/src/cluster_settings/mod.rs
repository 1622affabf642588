//! The settings that hold on every server, although only one was started with them.
//!
//! ```text
//! flags of a server ─► Declarations, in a Secret ─► servers without those flags
//!                                 every server ─► Record, in a ConfigMap ─► `steer why`, `steer cluster status`
//! ```
//!
//! A server uses its own flags. Without any, it uses those that another server has declared last. The Secrets have the
//! credentials, and the record has none, so that viewers can read it. ADR 0065 has the reasons.

mod declarations;
mod record;
#[cfg(test)]
mod tests;

use crate::client::Selection;
pub use declarations::{Declaration, Declarations};
pub use record::{InUse, Lack, Problem, Record, Usage, Usages, record_key, record_selection};
use steersman_domain::ports::Scope;
use steersman_domain::selector::{FieldRequirement, FieldSelector};
use steersman_domain::{Key, Kind};

const NAMESPACE: &str = "kube-system";
/// The Secret type that servers use to share their alert, ACME and backup settings with each other.
const SECRET_TYPE: &str = "steersman.io/cluster-setting";

/// A group of flags that a server takes over as a whole, or not at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setting {
    /// The webhooks for findings, with their labels and interval.
    Alerts,
    /// The authority for certificates, with the account and DNS-01.
    Acme,
    /// The repository for backups, with its schedule and retention.
    Backups,
}

impl Setting {
    /// All settings, in the order in which commands show them.
    pub const ALL: [Setting; 3] = [Setting::Alerts, Setting::Acme, Setting::Backups];

    /// Returns its name in the record and in messages.
    pub fn name(self) -> &'static str {
        match self {
            Setting::Alerts => "alerts",
            Setting::Acme => "acme",
            Setting::Backups => "backups",
        }
    }

    /// Returns the flag that turns it on.
    pub fn flag(self) -> &'static str {
        match self {
            Setting::Alerts => "--findings-webhook",
            Setting::Acme => "--acme-directory",
            Setting::Backups => "--backup-repository",
        }
    }

    /// Returns the key of the Secret with its declarations.
    pub fn secret_key(self) -> Key {
        Key::new(Kind::Secret, NAMESPACE, &format!("steersman-setting-{}", self.name()))
    }
}

/// Selects the Secrets of all settings.
pub fn secret_selection() -> Selection {
    select(Kind::Secret, "type", SECRET_TYPE)
}

fn select(kind: Kind, path: &str, value: &str) -> Selection {
    let field = FieldRequirement { path: path.into(), value: value.into(), equal: true };
    Selection { scope: Scope::namespaced(kind, NAMESPACE), fields: FieldSelector(vec![field]), ..Selection::default() }
}
