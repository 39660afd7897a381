//! Lets the calls that are ready at the same time share one message, and their answers too.
//!
//! A callee offers batches for each subject separately, since a handler without a `Tx` takes none. The rest of the
//! transport sees only single requests and responses. `docs/internals/calls.md` has the rules. The port carries one
//! response for a request, so a batch above it would wait for its slowest call.

mod callee;
mod caller;
mod departure;
mod format;
#[cfg(test)]
mod fuzz;

pub(super) use self::callee::{BatchServer, may_answer_often};
pub(super) use self::caller::{Batched, Batcher};
pub(super) use self::format::{is_batch, offer, request_headers};
