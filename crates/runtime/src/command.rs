//! The path of a command with a `Tx`. A message goes in; its recorded answer comes out.

pub(crate) mod admission;
pub(crate) mod balance;
pub(crate) mod catalog;
pub(crate) mod clock_check;
pub(crate) mod commit;
pub(crate) mod durable;
pub(crate) mod faults;
pub(crate) mod forward;
pub(crate) mod ids;
pub(crate) mod payload_order;
pub(crate) mod peer_effects;
pub(crate) mod people;
pub(crate) mod releases;
pub(crate) mod schemas;
pub(crate) mod sends;
pub(crate) mod stored;
pub(crate) mod streams;
pub(crate) mod views;

use self::commit::Committer;

/// A node, as the layers below its type see it. A strong reference keeps the node running.
pub(crate) trait Running: Send + Sync {
    fn committer(&self) -> &Committer;
}
