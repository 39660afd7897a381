//! Leases: locks that one task of a cluster holds at a time.
//!
//! A singleton is a task that runs on the node that holds its [`Lease`]. When that node fails, another one starts the task.
//!
//! ```
//! use std::time::Duration;
//!
//! use catga::prelude::*;
//! # async fn poll_rates(_token: u64) -> std::io::Result<()> { Ok(()) }
//!
//! let builder = Catga::builder().singleton("rates", |_node, lease| async move {
//!     loop {
//!         poll_rates(lease.token()).await?;
//!         tokio::time::sleep(Duration::from_secs(60)).await;
//!     }
//! });
//! ```
//!
//! The guide is `docs/guide/leases.md`.

pub use catga_runtime::{Lease, LeaseRequest, SingletonResult};
