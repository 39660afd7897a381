//! Tests the order service as processes.
//!
//! [`program`] starts it as a user does, with its output in pipes. `catga_fleet::Servers` run the nodes that tests
//! kill and restart, and [`operator`] acts on those.

#![allow(clippy::print_stdout, reason = "a printed seed repeats a run")]

mod backup;
mod bucket;
mod crashes;
mod disk;
mod durability;
mod empty_start;
mod enrolment;
mod http;
mod members;
mod operator;
mod paused;
mod poller;
mod program;
mod rolling;
mod single_node;
mod trio;
