//! What a program gets from `node.send(…)`, `node.ask(…)` and `node.append(…)`: calls that it can adjust and await.
//!
//! - [`sending`], [`asking`] and [`appending`] have the three kinds of call, and [`options`] their common options.
//! - [`future`] starts the handler of a command or a query, and [`limited`] applies a deadline and a read level to it.
//! - [`in_tx`] refuses the calls that the rerun of a handler with a `Tx` would repeat.
//! - [`client`] restricts the calls of a node to the messages of one contract.

pub(crate) mod appending;
mod asking;
mod client;
pub(crate) mod future;
pub(crate) mod in_tx;
pub(crate) mod limited;
mod options;
mod sending;

pub use self::appending::{Appended, Appending};
pub use self::asking::Asking;
pub use self::client::Client;
pub use self::options::CallOptions;
pub use self::sending::Sending;
