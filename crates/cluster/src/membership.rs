//! Cluster membership: bootstrap, join, and membership changes.

pub(crate) mod bootstrap;
pub(crate) mod change;
pub(crate) mod join;
pub(crate) mod member;
pub(crate) mod members;
pub(crate) mod monitor;
