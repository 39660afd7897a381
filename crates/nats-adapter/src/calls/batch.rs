//! Sends calls that are ready at the same time in one message, and their answers too.
//!
//! A callee offers batches for each subject separately, since a handler without a `Tx` accepts none. The rest of the
//! transport sees only single requests and responses. Batching is below the port, which has one response for each
//! request: above it, a batch would wait for its slowest call.
//!
//! A message for each call would cost more than its command. The offer is the header `Catga-Batch: 1`.

mod callee;
mod caller;
mod departure;
mod format;
#[cfg(test)]
mod fuzz;

pub(super) use self::callee::{BatchServer, may_answer_often};
pub(super) use self::caller::{Batched, Batcher};
pub(super) use self::format::{is_batch, offer, request_headers};
