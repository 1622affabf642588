//! Rounds and standbys on a node's disk.
//!
//! Both ends of a round work from a `table` of the standby: its paths, their attributes, and a hash for each block. The
//! sender compares the volume with that table in `scan`, and sends the differences. The receiver stores all of them in
//! `receive`, before `apply` changes a file of the standby. So a crash leaves either the former moment, or all that is
//! needed to reach the new one.
//!
//! Each end blocks, and talks through one socket. Without root it runs in a helper process, which has the users of
//! containers. `driver` joins the socket of the sender to the stream of the standby.

mod apply;
mod compare;
pub(super) mod driver;
mod frames;
mod hashes;
pub(super) mod receive;
mod scan;
pub(super) mod send;
pub(super) mod standby;
mod table;
#[cfg(test)]
mod tests;
