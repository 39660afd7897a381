//! Sending a message to a [`Node`](crate::Node): the futures of its methods, and what accompanies a message.
//!
//! A command is [`Sending`] and a query is [`Asking`] until it is awaited. Before that, it takes options such as an
//! idempotency key. Its handler finds the caller in the [`Context`].
//!
//! ```
//! use catga::prelude::*;
//!
//! #[derive(Command, Serialize, Deserialize)]
//! #[command(name = "invoice.pay")]
//! struct Pay { invoice: u64 }
//!
//! async fn pay_once(node: &Node, invoice: u64) -> Answer<()> {
//!     node.send(Pay { invoice }).key(format!("pay-{invoice}")).await
//! }
//! ```

pub use catga_runtime::{Appended, Appending, Asking, CallOptions, Sending};
pub use catga_vocabulary::{Context, Grants, MessageId, Replied, Report, SessionId, TraceContext};
