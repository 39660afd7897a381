//! Simulated machines for tests: their clocks, disks, networks and random numbers follow from a seed.
//!
//! Programs use these items through `catga-testkit`, which re-exports them. This crate knows only the
//! [`Host`](catga_host::Host) port, so the tests of logs and journals can use it without building the runtime.
//!
//! - [`run`](run()) gives a test a [`VirtualHost`]. The same seed gives the same run, with the same [`Trace`].
//! - [`disk`] has the files of a machine, and the states that a power loss can leave them in.
//! - [`network`] connects machines over paths that can be slow or cut.
//! - A test with real sockets advances the clocks of a [`SkippingHost`] instead.
//! - [`Wait`] polls a condition, in virtual or in real time.

mod blocking;
mod clock;
pub mod disk;
pub mod network;
mod process;
mod run;
mod skipping_host;
mod tasks;
mod trace;
mod virtual_host;
mod wait;

pub use blocking::block_on;
pub use clock::{START, time};
pub use run::run;
pub use skipping_host::SkippingHost;
pub use trace::Trace;
pub use virtual_host::VirtualHost;
pub use wait::Wait;
