//! Keeps a node from loading or appending to streams that its application does not own.
//!
//! There are two kinds of such streams. A *copy* holds events that the node copies from another application into its
//! own journal. And if the program is sharded, each stream belongs to exactly one shard.

use std::sync::Arc;

use catga_vocabulary::{Fault, NewEvent, StreamName};

use super::shard_rule::ShardRule;

/// The category of the cursor streams, which record how far this application has copied each other application's
/// events. Every effect that copies events also appends an event to a cursor stream.
pub(crate) const CURSOR_CATEGORY: &str = "catga.import";

/// Says which streams are copies, and which belong to other shards.
#[derive(Default)]
pub(crate) struct CopiedStreams {
    /// The copied categories, as pairs of the category's name in this journal and the application that owns it.
    pub(crate) categories: Vec<(String, String)>,
    /// Rejects the streams, leases and tags of other shards. `None` if the application is not a shard.
    pub(crate) of_shard: Option<Arc<dyn ShardRule>>,
}

impl CopiedStreams {
    /// True if any stream is a copy or belongs to another shard.
    #[inline]
    pub(crate) fn has_any(&self) -> bool {
        !self.categories.is_empty() || self.of_shard.is_some()
    }

    /// The application from which the streams of `category` are copied; `None` if they are not copies.
    pub(crate) fn source_of(&self, category: &str) -> Option<&str> {
        self.categories
            .iter()
            .find(|(copied, _)| copied == category)
            .map(|(_, application)| application.as_str())
    }

    /// Fails if `stream` is a copy or belongs to another shard. A copy may lag and lack events, so a handler must not
    /// base a decision on a copy.
    #[inline]
    pub(crate) fn check_own(&self, stream: &StreamName) -> Result<(), Fault> {
        if self.has_any() {
            self.check_not_copied(stream.category())?;
        }
        self.admit_on_shard(stream)
    }

    /// Fails if `event` must not be recorded here, because of its stream or one of its tags.
    pub(crate) fn check_event(&self, event: &NewEvent) -> Result<(), Fault> {
        self.check_own(&event.stream)?;
        let Some(rule) = &self.of_shard else { return Ok(()) };
        event.tags.iter().try_for_each(|tag| rule.check_tag(tag))
    }

    /// As [`check_shard`](Self::check_shard), for a stream that the program itself uses. A shard also refuses such a
    /// stream if it is undeclared. Each shard has its own copies, so those need no declaration.
    #[inline]
    pub(crate) fn admit_on_shard(&self, stream: &StreamName) -> Result<(), Fault> {
        match &self.of_shard {
            Some(rule) if self.source_of(stream.category()).is_none() => rule.admit_stream(stream),
            _ => self.check_shard(stream),
        }
    }

    /// Fails if the lease `name` belongs to another shard.
    pub(crate) fn admit_lease(&self, name: &str) -> Result<(), Fault> {
        self.of_shard.as_ref().map_or(Ok(()), |rule| rule.admit_lease(name))
    }

    /// Fails if the streams of `category` are copies.
    #[inline]
    pub(crate) fn check_not_copied(&self, category: &str) -> Result<(), Fault> {
        self.source_of(category).map_or(Ok(()), |source| Err(copied_stream_fault(category, source)))
    }

    /// Fails if `stream` belongs to another shard.
    #[inline]
    pub(crate) fn check_shard(&self, stream: &StreamName) -> Result<(), Fault> {
        self.of_shard.as_ref().map_or(Ok(()), |rule| rule.check_stream(stream))
    }
}

#[cold]
fn copied_stream_fault(category: &str, source: &str) -> Fault {
    Fault::internal(format!(
        "the streams `{category}` belong to `{source}`, so this application can neither load them nor append to them; \
         read a view of their events, or send a command with `tx.send`"
    ))
}

catga_vocabulary::debug_struct!(CopiedStreams, |streams| categories: streams.categories);
