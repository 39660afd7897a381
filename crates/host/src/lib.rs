//! The port to the machine: tasks, clocks, network, files and randomness.
//!
//! A node reaches the outside world only through [`Host`], so that a simulation can control
//! everything with one seed. [`TokioHost`] is the real machine.
//!
//! This crate does not depend on messages or journals.

mod background_writer;
mod backoff;
mod box_future;
mod build_id;
mod deadlines;
mod debug_fields;
mod disk;
mod environment;
mod file_size_limit;
mod files;
mod format_as;
mod host;
#[cfg(feature = "io-thread")]
mod io_thread;
mod localhost;
mod machine;
mod name_resolver;
mod network;
mod open_files;
#[cfg(feature = "pem")]
pub mod pem;
mod stop_signals;
mod task;
mod text;
mod threads;
mod timeout;
#[cfg(feature = "tls-client")]
pub mod tls_client;
mod tokio_host;
#[cfg(not(unix))]
mod unsupported_system;
mod variable_name;

pub use background_writer::BackgroundWriter;
pub use backoff::Backoff;
pub use box_future::BoxFuture;
pub use deadlines::{ByDeadline, Deadlines};
pub use disk::Disk;
pub use environment::{Environment, VariableError};
pub use files::{File, Files, Lock, Open};
pub use host::Host;
#[cfg(feature = "io-thread")]
pub use io_thread::IoThread;
pub use localhost::{PORT_TAKEN, listen_with_localhost};
pub use machine::{MachineCheck, MachineNeeds, Severity};
pub use network::{Accept, Connection, Duplex, Listener};
pub use stop_signals::StopSignals;
pub use task::{AbortOnDrop, Task, TaskEnd, TaskHandle};
pub use text::{
    TEXT_FILE_BYTES_MAX, UnknownEncoding, decode_text, read_text, read_verbatim_text, saved_text,
    trimmed, without_mark,
};
pub use timeout::{Elapsed, Timeout, timeout};
pub use tokio_host::{TokioHost, TokioTask};
pub use variable_name::{folded_name, visible_name};
