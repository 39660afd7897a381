//! The extra state of a [link](super::Link) whose callee is one of several shards.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use catga_journal::Journal;
use catga_vocabulary::Fault;

use super::ImportRecord;
use crate::base::placement::Placement;

/// What a link knows of a callee that is a shard.
#[derive(Debug)]
pub(crate) struct ShardLink {
    pub(crate) placement: Arc<Placement>,
    /// The index of the callee in the list of shards.
    pub(crate) number: usize,
    /// True if this application is itself a shard of the same program.
    pub(crate) is_from_shard: bool,
    /// True while the callee remembers that this node's own shard had a different journal, as when this node was
    /// started on the wrong data directory. This node then refuses direct calls.
    pub(crate) has_objection: AtomicBool,
    /// True while this node is shard 0 on a journal that has run no command, and the callee has not answered.
    pub(crate) is_awaited: AtomicBool,
}

impl ShardLink {
    /// True once any of the shards has answered. From then on, `journal` may contain events copied from that shard.
    pub(super) async fn has_any_answered(&self, journal: &dyn Journal) -> Result<bool, Fault> {
        for application in &self.placement.applications {
            if !ImportRecord::has_never_answered(journal, application).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
