//! The harness, the sample service and other fixtures of the integration tests.

pub mod altered;
mod answers;
pub mod certificates;
mod cluster;
mod files;
pub mod invoices;
pub mod ledger;
pub mod office;
pub mod purses;
mod shared_backend;
pub mod shared_log;
pub mod shop;
pub mod simulated_peers;
mod wait;

pub use answers::fault;
pub use cluster::{NAMES, TestCluster, endpoint, leader, name};
pub use files::{copy_dir, load_dir, load_disk, save_disk};
pub use shared_backend::SharedBackend;
pub use wait::{ms, wait_until};
