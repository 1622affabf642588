//! The dashboard: pages for browsers, served by the process that serves the API.
//!
//! It has its own listener and origin. A browser signs in with a one-time link or a bearer token
//! ([`Sessions`]) and gets a cookie and a page key, which the API never accepts. Requests for objects are
//! forwarded to the API inside the process as the signed-in user ([`steersman_http::HttpApi`]), so
//! only the API's authorization rules apply. On a laptop, they go to the API of another machine instead ([`Remote`]).
//!
//! A host program can instead mount the pages behind its own authentication ([`Dashboard`]).
//!
//! The pages only display results. The rules are in `steersman_projects`, which the CLI calls too.
//!
//! | Path | Response |
//! |---|---|
//! | `/`, `/js/…` | the files in `web/` |
//! | `POST /session` | signs in; `GET` returns the user, `DELETE` signs out |
//! | `/cluster` | nodes, workloads and pods, then their changes, in one stream |
//! | `/events` | the newest Events |
//! | `/history`, `/changes` | an object's changes, and the objects that have changed |
//! | `/release` | a release's objects and diff |
//! | `POST /logs`, `POST /logs/download` | the merged logs of several pods |
//! | `POST /action` | runs a rollback, a drain or an apply, and streams its output |
//! | `POST /merge`, `POST /manifest` | text for the editor and the form |
//! | `/machines/…` | adds or deletes a node, if the server has [`Machines`] |
//! | `/api/…`, `/apis/…` | the API. Of its streams to pods, only `exec` as a WebSocket |
//! | `/yaml/api/…`, `/yaml/apis/…` | the same, with the object as YAML for the editor |

#![warn(missing_docs)]

mod actions;
mod api;
mod caller;
mod cluster;
mod credentials;
mod embedded;
mod events;
mod files;
mod forward;
mod history;
mod input;
mod listener;
mod logs;
mod machines;
mod masking;
mod members;
mod pages;
mod rejection;
mod releases;
mod remote;
mod restrictions;
mod sessions;
mod site;
mod texts;
mod tls;

pub use embedded::Dashboard;
pub use files::Files;
pub use listener::serve;
pub use machines::Machines;
pub use remote::Remote;
pub use sessions::Sessions;
pub use site::{NoAccess, Site};
pub use steersman_http::Transport;
pub use tls::Tls;
