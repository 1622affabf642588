//! The findings of a server or a mirror, as metrics and as alerts.
//!
//! ```text
//! scrape ──┐                                   ┌─► metrics
//!          ├─► refresh: a diagnosis, if due ───┤
//! sender ──┘                                   ├─► outbox ─► Alertmanager
//!                                              └─► news ───► chat
//! ```
//!
//! Only a scrape or the sender of a webhook starts a diagnosis, so a server with neither does no work here. The
//! rules for alerts and their formats are in `steersman_alerts`.

mod chat;
mod delivery;
mod metrics;
mod monitor;
mod refresh;
mod sender;
mod settings;
mod workers;

pub(crate) use monitor::Monitor;
pub use settings::{AlertLabel, FindingsSettings, FindingsWebhook, InvalidFindingsSetting};
