//! Opens the files of a node: its journal, and the log and the snapshots that Raft needs.
//!
//! | subject | modules |
//! |---|---|
//! | identity, lock and layout | [`data_dir`] |
//! | opening the journal on it | [`open`]; [`stagger`] sets the pace of a member's checkpoints |
//! | entries and votes | [`log`]; [`trim`] purges them, after which a follower that needs them gets a snapshot |
//! | full disks | [`disk_space`], [`full_peers`] |
//! | corrupt history | [`repair`] |
//! | a backup as the data of a new node | [`restore`] |

pub(crate) mod context;
pub(crate) mod data_dir;
pub(crate) mod disk_space;
pub(crate) mod full_peers;
pub(crate) mod log;
pub(crate) mod open;
pub(crate) mod repair;
pub(crate) mod restore;
mod stagger;
pub(crate) mod trim;
