//! The caller's API: the futures of `send`, `ask` and `append`, their options, and the client of a contract.

#![warn(clippy::too_many_lines)]

pub(crate) mod appending;
mod asking;
mod client;
pub(crate) mod future;
pub(crate) mod limited;
mod options;
mod sending;

pub use self::appending::{Appended, Appending};
pub use self::asking::Asking;
pub use self::client::Client;
pub use self::options::CallOptions;
pub use self::sending::Sending;
