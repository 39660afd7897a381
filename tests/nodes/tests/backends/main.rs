//! Balanced execution, and whole nodes whose journal is on a server.

mod former_release;
mod shared;

mod balanced;
mod duties;
mod link_tls;
mod on_tape;
mod random_faults;
mod real_servers;
mod releases;
mod remote;
mod starts;
