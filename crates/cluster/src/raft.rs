//! Raft on openraft: the log, the state machine, reads, elections and leadership transfer.

pub(crate) mod apply;
pub(crate) mod batch;
pub(crate) mod config;
pub(crate) mod early_election;
pub(crate) mod election;
pub(crate) mod entry;
pub(crate) mod errors;
pub(crate) mod leader_retry;
pub(crate) mod leadership;
pub(crate) mod leadership_transfer;
pub(crate) mod log;
pub(crate) mod lost_entries;
pub(crate) mod network;
pub(crate) mod node;
pub(crate) mod options;
pub(crate) mod progress;
pub(crate) mod quorum;
pub(crate) mod read_index;
pub(crate) mod records;
pub(crate) mod runtime;
pub(crate) mod serve;
pub(crate) mod start;
pub(crate) mod state_machine;
pub(crate) mod tasks;
pub(crate) mod watch;
