//! The API through its in-process service, on the in-memory store and with a manual clock.

mod access;
mod apply;
mod bodies;
mod discovery;
mod fixture;
mod impersonation;
mod lists;
mod objects;
mod patches;
mod pods;
mod responses;
mod revisions;
mod stored;
mod watches;
