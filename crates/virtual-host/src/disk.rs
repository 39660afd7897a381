//! The simulated disk of a machine, and all states that a power loss can leave it in.
//!
//! [`SimDisk`] holds the files of a [`VirtualHost`](crate::VirtualHost). Its state is the readable contents, the
//! durable contents, and the unsynced changes. The state depends only on the changes made, so a [`Recording`] can be
//! replayed. [`CrashStates`] returns the disks that a power loss after each change can leave.

mod change;
mod content;
mod state;

mod counts;
mod crash;
mod crash_states;
mod fault;
mod inner;
mod paths;
mod recording;
mod sim_disk;
mod sim_file;
mod sim_files;
mod syncing;

pub use counts::Counts;
pub use crash::Lost;
pub use crash_states::{CrashState, CrashStates};
pub use fault::{Call, Fault};
pub use recording::Recording;
pub use sim_disk::SimDisk;
