//! Lets this application use the commands, queries and events of another application, which is called the *callee*.
//!
//! For example, `orders` imports the command `Charge` from `payments`. `node.send(Charge { .. })` in `orders` then
//! becomes a request to `payments`. [`calls`](crate::calls) makes the actual requests, including those for jobs and
//! saga steps. Events are fetched by [`copies`](super::copies).
//!
//! # Modules
//!
//! - [`import`] is the declaration that the program passes to the builder, and its checked form on a node.
//! - [`dispatch`] takes the place of the handler of an imported message, and makes a *direct call*: it sends the
//!   message to the callee and waits for the answer.
//! - [`watch`] is the task that compares an import with the callee's export, and notices a restore of the callee.
//! - [`resume`] lists what a restored callee has lost, and lets the import go on with the callee's new journal.
//! - [`lost_jobs`] finds the jobs and steps that only one side still has, whichever side was restored.
//! - [`handle`] is the API of `Node::import`, for programs and operators.

pub(crate) mod dispatch;
pub(crate) mod handle;
pub(crate) mod import;
pub(crate) mod lost_jobs;
pub(crate) mod resume;
pub(crate) mod watch;
