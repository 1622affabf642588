//! The API through its in-process service, on the in-memory store and with a manual clock.

mod access;
mod admission;
mod aggregation;
mod apply;
mod bodies;
mod certificates;
mod conversion;
mod custom;
mod discovery;
mod ephemeral;
mod exchanges;
mod fixture;
mod impersonation;
mod kinds;
mod lists;
mod objects;
mod patches;
mod pods;
mod resize;
mod responses;
mod revisions;
mod stored;
mod strict;
mod support;
mod tls_server;
mod watches;
