//! The start of a saga as its caller sees it: beginning or joining the saga, and getting its answer.
//!
//! For example, a client sends `PlaceOrder` with the key `o-17`. The called node commits the effect that begins the
//! saga, and waits until a worker, on any node, has recorded the answer. A retry with the same key joins that saga.
//! Jobs begin their sagas in `jobs/saga_start.rs`, and parents begin their children in the
//! [`machine`](super::machine).
//!
//! - [`dispatch`] handles the call of a command whose handler is a saga.
//! - [`local_start`] passes a new saga and its answer in memory, if the caller and the worker are on one node.
//! - [`recorded_call`] has the input and the answer of a saga, for a client that fetches them later.
//! - [`of_remote_work`] waits for a saga that a job or a step of another application has begun here, or cancels that
//!   saga.
//! - [`sent_row`] waits for the start of a saga whose command was inserted as a row in the program's own database.
//! - [`unawaited`] reports the failure of a saga whose answer no caller awaits.

pub(crate) mod dispatch;
pub(crate) mod local_start;
pub(crate) mod of_remote_work;
pub(crate) mod recorded_call;
pub(crate) mod sent_row;
pub(crate) mod unawaited;
