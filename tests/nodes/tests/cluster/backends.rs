//! Balanced execution, and whole nodes whose journal is on a simulated server.

mod former_release;
mod shared;

mod balanced;
mod duties;
mod on_tape;
mod random_faults;
mod releases;
mod remote;
