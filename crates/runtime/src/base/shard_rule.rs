//! [`ShardRule`], through which the features of a node ask whether a stream, a lease or an id belongs to its shard.
//!
//! `applications/shards/rule.rs` implements the trait, so a program without shards does not link that code.

use std::sync::Arc;

use catga_host::BoxFuture;
use catga_journal::Journal;
use catga_vocabulary::{Fault, IdCheck, Offset, Staged, StreamKey, StreamName, Tag};

use super::placement::HashedShard;

/// Checks what a program uses against the declarations of its `Shards`.
///
/// Each `admit_…` method fails for a key of another shard, and for what the program has not declared.
pub(crate) trait ShardRule: Send + Sync {
    /// The names of all shards.
    fn names(&self) -> Vec<String>;

    /// Fails if `stream` belongs to another shard. It may be undeclared, since a reader of the history may name any.
    fn check_stream(&self, stream: &StreamName) -> Result<(), Fault>;

    /// Admits a stream that the program loads, appends to or waits for. The stream may be that of a unique value.
    fn admit_stream(&self, stream: &StreamName) -> Result<(), Fault>;

    /// Fails if an event with `tag` belongs to another shard, whose guards would miss the event.
    fn check_tag(&self, tag: &Tag) -> Result<(), Fault>;

    /// Admits a `tag` by which the program guards a decision or reads events.
    fn admit_tag(&self, tag: &Tag) -> Result<(), Fault>;

    /// Admits the guards of a transaction, and its jobs that have a name or a limit.
    fn admit_staged(&self, staged: &Staged) -> Result<(), Fault>;

    fn admit_lease(&self, name: &str) -> Result<(), Fault>;

    /// Admits a `value` that the blind index with the name `index` hashes.
    fn admit_hashed(&self, index: &str, value: &dyn StreamKey) -> Result<(), Fault>;

    /// The check for the ids of a command. They need not be repeatable, so a hashed shard always draws its own.
    fn ids_of_commands(self: Arc<Self>) -> Arc<IdCheck>;

    /// The check for ids that cannot be drawn for this shard. It takes any id, if the program has declared that.
    fn unplaced_ids(self: Arc<Self>) -> Arc<IdCheck>;

    /// `None` if the sagas and subscribers of `journal` cannot draw their ids for this shard.
    fn own_ids<'a>(
        &'a self,
        journal: &'a dyn Journal,
    ) -> BoxFuture<'a, Result<Option<OwnIds>, Fault>>;
}

/// Says that the sagas and subscribers of a journal draw each id until it belongs to their shard.
///
/// Such ids must be the same when work is repeated, as by another node or after a restore. So only a journal that has
/// drawn them from its beginning may do so.
#[derive(Clone, Copy)]
pub(crate) struct OwnIds {
    /// The offset at which the journal became this shard.
    pub(crate) since: Offset,
    pub(crate) shard: HashedShard,
}
