//! The API server without a transport: who may do what, and what a write has to pass. It opens no
//! socket and starts no task, so simulations run it in virtual time.
//!
//! `kubectl apply` of a Deployment with 9 replicas: the HTTP adapter authenticates the user, has
//! [`ApiServer::decide`] authorize the request, decodes the body, and builds a [`write::WriteRequest`].
//! That lets the mutating policies and webhooks change the object, completes it in a dry run, and shows
//! the result to the validating ones. A policy `object.spec.replicas <= 5` ends the write here.
//! Otherwise the driver's `Api` validates the typed object and commits it. A host program or a
//! controller takes the same steps through [`ApiServer::client`], and gets the same denial.
//!
//! A rule of a typed kind belongs in `steersman_domain::validate`. One that needs the user or other
//! objects belongs in `prepare` of `write/commit.rs`. What needs I/O gets a port, as
//! [`webhook::WebhookClient`] has.

#![allow(missing_debug_implementations, reason = "only the adapters of this workspace use these types")]

pub mod access;
pub mod address;
pub mod admission;
mod admission_config;
pub mod builders;
mod client;
pub mod custom;
pub mod definitions;
pub mod history;
pub mod informer;
pub mod k4s;
pub mod managed_fields;
pub mod masks;
pub mod reader;
pub mod resource;
mod server;
pub mod status;
pub mod versions;
pub mod webhook;
pub mod write;

pub use server::ApiServer;
