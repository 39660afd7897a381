//! Tests tokens, requests and certificates without a cluster. `tests/nodes/tests/cluster/enrolment.rs` tests them with one.

mod answers;
mod authority;
mod bodies;
mod ca;
mod tokens;
