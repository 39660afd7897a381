//! The caller's API: the futures of `send` and `ask`, their options, and the client of a contract.

mod asking;
mod client;
pub(crate) mod future;
mod options;
mod sending;

pub use self::asking::Asking;
pub use self::client::Client;
pub use self::options::CallOptions;
pub use self::sending::Sending;
