//! The log of an application, behind the ports [`Store`](catga_tape::Store) and [`Tape`](catga_tape::Tape).
//!
//! A tape is a stream whose entry `PLACE-0` has the record at that place. Scripts make each change atomic.

pub(crate) mod store;

mod connections;
mod error;
mod names;
mod reader;
mod settings;
mod tape;
