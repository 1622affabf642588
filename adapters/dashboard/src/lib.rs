//! The dashboard: pages for browsers, served by the process that serves the API.
//!
//! It has its own listener and origin. A browser signs in with a one-time link or a bearer token
//! ([`Sessions`]) and gets a cookie and a page key, which the API never accepts. Requests for objects are
//! forwarded to the API inside the process as the signed-in user ([`steersman_http::HttpApi`]), so
//! only the API's authorization rules apply. On a laptop, they go to the API of another machine instead ([`Remote`]).
//!
//! | Path | Response |
//! |---|---|
//! | `/`, `/js/…` | the files in `web/` |
//! | `POST /session` | signs in; `GET` returns the user, `DELETE` signs out |
//! | `/cluster` | all objects that the pages show, then their changes, in one stream |
//! | `/logs` | the logs of several pods in one stream |
//! | `POST /merge` | merges the editor's text with the current object |
//! | `POST /rollback` | rolls a project back, or prepares the undo of a Deployment |
//! | `/machines/…` | adds or deletes a node, if the server has [`Machines`] |
//! | `/api/…`, `/apis/…` | the API. Of its streams to pods, only `exec` as a WebSocket |
//! | `/yaml/api/…`, `/yaml/apis/…` | the same, with the object as YAML for the editor |

#![warn(missing_docs)]

mod api;
mod cluster;
mod credentials;
mod files;
mod forward;
mod json_body;
mod listener;
mod logs;
mod machines;
mod members;
mod merges;
mod rejection;
mod remote;
mod rollbacks;
mod sessions;
mod site;
mod tls;
mod yaml;

pub use files::Files;
pub use listener::serve;
pub use machines::Machines;
pub use remote::Remote;
pub use sessions::Sessions;
pub use site::{NoAccess, Site};
pub use steersman_http::Transport;
pub use tls::Tls;
