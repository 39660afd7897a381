//! Commands to any node of a cluster are forwarded to the leader and executed once.

mod fixture;

mod answers;
mod batches;
mod current_call;
mod leaders;
mod lost_calls;
mod nested_faults;
mod overload;
mod random_faults;
mod starting;
