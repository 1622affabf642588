//! Tracks the open findings of a server or a mirror, and reports them as metrics and alerts.
//!
//! ```text
//! scrape ──┐                                   ┌─► metrics
//!          ├─► refresh: a diagnosis, if due ───┤
//! sender ──┘                                   ├─► outbox ─► Alertmanager
//!                                              └─► news ───► chat
//! ```
//!
//! A server owns a [`Monitor`] and implements [`Server`]. It calls [`refresh`] for each scrape, and runs
//! [`send_findings`] as a background task. Nothing else starts a diagnosis, so a server without scrapes or webhooks does
//! no work here. The alert rules and formats are in `steersman_alerts`.

#![warn(missing_docs)]

mod chat;
mod delivery;
mod metrics;
mod monitor;
mod refresh;
mod sender;
mod server;
mod settings;

pub use monitor::Monitor;
pub use refresh::refresh;
pub use sender::send_findings;
pub use server::Server;
pub use settings::{AlertLabel, FindingsSettings, FindingsWebhook, InvalidFindingsSetting};
