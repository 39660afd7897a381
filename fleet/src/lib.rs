//! Runs the processes of a service, alone or as a cluster, for demonstrations and tests.
//!
//! A [`Server`] is one process, and [`Servers`] are the members of a cluster. Each process logs to a file
//! beside its data, and exits when its parent does. [`supervise`] keeps them running in a terminal.

mod error;
mod log;
mod options;
mod parent;
mod server;
mod servers;
mod supervisor;
mod terminal;

pub use catga_cli::Status;

pub use self::error::ServerError;
pub use self::options::ServerOptions;
pub use self::parent::end_with_parent;
pub use self::server::{Server, free_port};
pub use self::servers::Servers;
pub use self::supervisor::{StatusAccess, supervise};
pub use self::terminal::finish;
