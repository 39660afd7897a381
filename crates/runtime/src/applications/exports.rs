//! Serves the commands, queries and events that this application offers to other applications.
//!
//! For example, `payments` exports the command `Charge` to its caller `orders`. A request for `Charge` is one of two
//! kinds. A *direct call* comes from code of `orders` that waits for the answer. A *work item* is a job or a saga step
//! of `orders`, which is repeated until `payments` has recorded an answer.
//!
//! # Modules
//!
//! - [`export`] is the declaration that the program passes to the builder.
//! - [`server`] listens on the transports of all exports, and stops at a shutdown.
//! - [`name_claim`] keeps two journals from serving under one application name.
//! - [`medium`] admits each request that arrives on a transport or over HTTP, and spawns a task for the request.
//! - [`audience`] is one export on a running node. It checks a request, and chooses the code that answers.
//! - [`direct_call`] answers a direct call.
//! - [`callee_work`] runs an item, or withdraws (cancels) it if the caller gives it up.
//! - [`running_handlers`] limits and supervises the handlers that run for items on this node.
//! - [`other_nodes`] finds out whether another node runs the handler of an item.
//! - [`exported`] decodes one type of message and runs its handler, for both direct calls and items.
//! - [`handle`] is the API of `Node::exports`.

mod audience;
mod callee_work;
mod direct_call;
pub(crate) mod export;
pub(crate) mod exported;
pub(crate) mod handle;
mod medium;
mod name_claim;
pub(crate) mod other_nodes;
mod running_handlers;
pub(crate) mod server;
