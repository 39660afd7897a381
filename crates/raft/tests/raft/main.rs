//! The Raft log and its storage, on simulated machines.

mod batching;
mod bulk;
mod commit_notices;
mod conformance;
mod faults;
mod host_tasks;
mod log_crashes;
mod log_recycling;
mod log_zeros;
mod on_disk;
mod pipeline;
mod raft_over_transport;
mod random_faults;
mod reads;
mod single_node;
mod slow_disks;
mod snapshots;
mod storage;
mod support;
