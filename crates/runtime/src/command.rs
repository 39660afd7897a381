//! The path of a command with a `Tx`. A message goes in; its recorded answer comes out.

pub(crate) mod balance;
pub(crate) mod commit;
pub(crate) mod durable;
pub(crate) mod forward;
pub(crate) mod payload_order;
pub(crate) mod releases;
pub(crate) mod snapshots;
pub(crate) mod views;
pub(crate) mod stored;
pub(crate) mod catalog;
pub(crate) mod schemas;
pub(crate) mod sends;
pub(crate) mod people;
