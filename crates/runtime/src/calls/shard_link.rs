//! What a [link](super::Link) knows in addition if its callee is one of several shards.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use catga_core::Fault;
use catga_journal::Journal;

use super::ImportRecord;
use crate::base::placement::Placement;

/// What a link knows of a callee that is a shard.
#[derive(Debug)]
pub(crate) struct ShardLink {
    pub(crate) placement: Arc<Placement>,
    /// The index of the callee in the list of shards.
    pub(crate) number: usize,
    /// True if this application is one of the same shards.
    pub(crate) is_from_shard: bool,
    /// True while the callee knows this shard under another incarnation, as when this shard has a wrong data directory.
    pub(crate) has_objection: AtomicBool,
}

impl ShardLink {
    /// True once `journal` may have copies from any of the shards.
    pub(super) async fn has_any_answered(&self, journal: &dyn Journal) -> Result<bool, Fault> {
        for application in &self.placement.applications {
            if !ImportRecord::has_never_answered(journal, application).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
