//! Runs openraft on one node. Entries and the requests of peers go in; committed entries go out to the applier, and
//! requests to the peers. Storage and transport are passed in when the [`log`] is opened.
//!
//! | subject | modules |
//! |---|---|
//! | start and stop | [`log`], [`start`]; election timeout and heartbeat in [`options`] |
//! | committed entries | [`state_machine`] passes each [`batch`] to the thread of [`apply`] |
//! | messages | [`network`] sends them, and [`serve`] answers them |
//! | linearizable reads | [`read_index`] |
//! | who leads, and whether a majority confirms it | [`leadership`], [`quorum`], [`leadership_transfer`] |
//! | elections after a leader's crash | [`early_election`] |
//! | elections on slow disks | [`election`] |
//! | a member whose disk was replaced by an older copy | [`lost_entries`] |
//! | what makes openraft deterministic | [`runtime`], [`tasks`], [`watch`] |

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
pub(crate) mod quorum;
pub(crate) mod read_index;
pub(crate) mod records;
pub(crate) mod runtime;
pub(crate) mod serve;
pub(crate) mod server_changes;
pub(crate) mod start;
pub(crate) mod state_machine;
pub(crate) mod tasks;
pub(crate) mod watch;
