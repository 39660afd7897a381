//! The path of a command with a `Tx`. A message goes in; its recorded answer comes out.

pub(crate) mod balance;
pub(crate) mod catalog;
pub(crate) mod commit;
pub(crate) mod durable;
pub(crate) mod forward;
pub(crate) mod payload_order;
pub(crate) mod people;
pub(crate) mod releases;
pub(crate) mod retention_queue;
pub(crate) mod schemas;
pub(crate) mod sends;
pub(crate) mod snapshots;
pub(crate) mod stored;
pub(crate) mod views;

use self::commit::Committer;

/// A node, as the layers below its type see it. A strong reference keeps the node running.
pub(crate) trait Running: Send + Sync {
    fn committer(&self) -> &Committer;
}
