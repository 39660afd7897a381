//! Serves the commands, queries and events that this application offers to other applications.
//!
//! For example, `payments` exports the command `Charge` to its caller `orders`. A request for `Charge` is one of two
//! kinds. A *direct call* comes from code of `orders` that waits for the answer. A *job* is a send or a saga step of
//! `orders`, which is repeated until `payments` has recorded an answer.
//!
//! # Modules
//!
//! - [`export`] is the declaration that the program passes to the builder.
//! - [`server`] listens on the transports of all exports, and stops at a shutdown.
//! - [`name_claim`] keeps two journals from serving under one application name.
//! - [`medium`] admits each request that arrives on a transport or over HTTP, and spawns a task for the request.
//! - [`audience`] is one export on a running node. It checks a request, and chooses the code that answers.
//! - [`direct_call`] answers a direct call.
//! - [`callee_job`] runs a job, or withdraws (cancels) it if the caller gives it up.
//! - [`running_jobs`] limits and supervises the handlers that run for jobs on this node.
//! - [`other_nodes`] finds out whether another node runs the handler of a job.
//! - [`exported`] decodes one type of message and runs its handler, for both direct calls and jobs.
//! - [`handle`] is the API of `Node::exports`.

mod audience;
mod callee_job;
mod direct_call;
pub(crate) mod export;
pub(crate) mod exported;
pub(crate) mod handle;
mod medium;
mod name_claim;
pub(crate) mod other_nodes;
mod running_jobs;
pub(crate) mod server;
