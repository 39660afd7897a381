//! The upgrades.

pub(crate) mod engine_upgrade;
pub(crate) mod new_journal;
pub(crate) mod single_node_upgrade;
