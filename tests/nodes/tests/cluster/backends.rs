//! Balanced execution, and whole nodes whose journal is on a simulated server.

mod shared;

mod balanced;
mod duties;
mod on_tape;
mod random_faults;
mod remote;
