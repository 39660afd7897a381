//! Sample services, simulated clusters and other fixtures of the integration tests.

mod answers;
pub mod certificates;
mod files;
pub mod machines;
pub mod orders;
pub mod parcels;
pub mod shared_cluster;
pub mod shared_log;
pub mod simulated_peers;
pub mod tallies;
mod wait;

pub use answers::fault;
pub use files::copy_dir;
pub use wait::{ms, wait_until};
