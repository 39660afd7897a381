//! The log of an application, behind the ports [`Store`](catga_tape::Store) and [`Tape`](catga_tape::Tape).
//!
//! A tape is a stream whose entry `PLACE-0` has the record at that place. Scripts make each change atomic.
//!
//! Reads use scripts too. A primary keeps its clients when it becomes a replica, and then refuses each script that
//! begins with `#!lua` and lacks the flag `no-writes`. The flag `allow-oom` lets a script run on a full server.

pub(crate) mod store;

mod connections;
mod error;
mod info;
mod names;
mod reader;
mod settings;
mod tape;
