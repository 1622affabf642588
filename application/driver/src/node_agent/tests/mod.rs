//! Tests of the agent: complete agents with a scripted
//! runtime, an in-memory API and a manual clock.

mod adapters;
mod api;
mod claims;
mod clocks;
mod clones;
mod conformance;
mod crash;
mod csi;
mod csi_driver;
mod disks;
mod drain;
mod fixture;
mod images;
mod lifecycle;
mod rounds;
mod scale;
mod takeover;
mod tokens;
mod waiting;
