//! Answers the reads of a transaction, by implementing [`Source`] for [`Streams`].
//!
//! The main read is the load of an aggregate. It starts from the cached state, or else from a snapshot, or else from
//! the first event of the stream. The transaction folds the later events itself, and hands the new state back for the
//! cache. Most other methods delegate to the modules for people, indexes and leases.
//!
//! Nothing here waits for other commands. A command has already waited in the stream's [queue](super::queues) before it
//! calls this source.

use std::any::TypeId;
use std::sync::Arc;

use catga_host::BoxFuture;
use catga_vocabulary::{
    AggregateSlice, AggregateState, AggregateType, Boundary, Condition, EventShape, Fault,
    FaultCode, IndexName, Offset, SnapshotCodec, Source, StagedPerson, StreamKey, StreamName,
    StreamSlice,
};

use super::Streams;
use crate::base::race::yield_now;
use crate::command::leases::held_condition;

/// The number of events per read when an aggregate is loaded.
const PAGE: usize = 1000;

/// The events after a snapshot are fetched in a single read if there are at most this many. If the snapshot is further
/// behind, the whole stream is read in pages, and the transaction skips the events that the snapshot already has.
const AFTER_SNAPSHOT_MAX: u64 = 16 * PAGE as u64;

impl Source for Streams {
    fn read_stream<'a>(
        &'a self,
        stream: &'a StreamName,
    ) -> BoxFuture<'a, Result<StreamSlice, Fault>> {
        match self.node.copied.check_own(stream) {
            Ok(()) => self.node.journal.stream(stream),
            Err(fault) => Box::pin(std::future::ready(Err(fault))),
        }
    }

    fn read_aggregate<'a>(
        &'a self,
        stream: &'a StreamName,
        aggregate: AggregateType,
    ) -> BoxFuture<'a, Result<AggregateSlice, Fault>> {
        Box::pin(async move {
            let catalog = &self.releases.catalog;
            // Two aggregates may fold one stream, so the cached state may have another type.
            if let Some(state) = self.aggregates.get(stream).filter(|state| state.is(aggregate.id))
            {
                let later = self.node.journal.stream_after(stream, state.version).await?;
                if !later.events.is_empty() {
                    catalog.check_events(&later.events).await?;
                }
                return Ok(AggregateSlice { state: Some(state), later, next: None });
            }
            self.node.copied.check_own(stream)?;
            if let Some(loaded) = self.loaded.get() {
                loaded.lock().insert(stream.clone());
            }

            if let Some(moves) = catalog.admit_reader(aggregate.id, aggregate.events).await? {
                Box::pin(moves.check(&*self.node.journal, stream, Offset::ZERO)).await?;
            }

            if let Some(codec) = aggregate.snapshots
                && let Some(slice) = Box::pin(self.read_from_snapshot(stream, codec)).await?
            {
                return Ok(slice);
            }

            let slice = self.read_page(stream, Offset::ZERO).await?;
            if slice.next.is_some() {
                // The stream has more than one page, so fail at once if it has ended. An ended stream's state is never
                // cached, so each load would otherwise fold all its events, only to fail at the last one.
                self.check_not_ended(stream).await?;
            }
            Ok(slice)
        })
    }

    fn read_next<'a>(
        &'a self,
        stream: &'a StreamName,
        after: Offset,
    ) -> BoxFuture<'a, Result<AggregateSlice, Fault>> {
        Box::pin(async move {
            // Yield between pages, so that folding a long stream does not starve the other tasks on this thread.
            yield_now().await;
            self.read_page(stream, after).await
        })
    }

    fn offer_snapshot(&self, stream: &StreamName, state: AggregateState, codec: SnapshotCodec) {
        if let Some(snapshots) = self.snapshots.get() {
            snapshots.offer(stream, state, codec);
        }
    }

    fn admit_event(&self, id: TypeId, shape: fn() -> EventShape) -> Result<(), Fault> {
        self.releases.catalog.admit_event(id, shape)
    }

    fn cache_state(&self, stream: &StreamName, state: AggregateState) {
        self.aggregates.insert(stream, state);
    }

    fn has_tenants(&self) -> bool {
        self.node.has_tenants()
    }

    fn owner<'a>(
        &'a self,
        stream: &'a StreamName,
    ) -> BoxFuture<'a, Result<Option<Option<Arc<str>>>, Fault>> {
        Box::pin(async move {
            if let Some(owner) = self.tenants.owner(stream).await? {
                return Ok(Some(owner));
            }
            // No condition guards this read, so an absent stream must not be one that this node still lacks.
            self.node.confirmed_head(self.node.limits.deadline).await?;
            self.node.copied.check_own(stream)?;
            self.tenants.owner(stream).await
        })
    }

    fn check_tenant<'a>(
        &'a self,
        stream: &'a StreamName,
        tenant: Option<&'a str>,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let is_absent = self.tenants.admit(stream, tenant).await?.is_some();
            if !is_absent {
                return Ok(());
            }
            // The transaction has a state of the stream, but this node has not applied the stream's first event yet.
            // That event says which tenant the stream belongs to. Fail for now, since the state may be another
            // tenant's.
            Err(Fault::new(
                FaultCode::Contention,
                "another command is beginning the stream; try again",
            ))
        })
    }

    fn use_index(&self, index: IndexName) -> BoxFuture<'_, Result<Option<Condition>, Fault>> {
        Box::pin(self.indexes.admit(index))
    }

    fn admit_hashed(&self, index: &str, value: &dyn StreamKey) -> Result<(), Fault> {
        self.node.copied.of_shard.as_ref().map_or(Ok(()), |rule| rule.admit_hashed(index, value))
    }

    fn person<'a>(
        &'a self,
        id: &'a Arc<str>,
        tenant: Option<&'a str>,
    ) -> BoxFuture<'a, Result<StagedPerson, Fault>> {
        Box::pin(async move {
            let id = self.person_to_use(id, tenant).await?;
            let mut staged = self.people.person_to_encrypt(&id).await?;
            staged.person = staged.person.guarding(self.releases.catalog.unread_fields().await?);
            Ok(staged)
        })
    }

    fn lease<'a>(&'a self, name: &'a str, token: u64) -> BoxFuture<'a, Result<Condition, Fault>> {
        Box::pin(held_condition(&self.node, name, token))
    }
}

impl Streams {
    /// Reads one page of the events of `stream` after the offset `after`.
    async fn read_page(&self, stream: &StreamName, after: Offset) -> Result<AggregateSlice, Fault> {
        let applied = self.node.journal.applied().get();
        let page = self.node.journal.stream_page(stream, after, PAGE).await?;
        self.releases.catalog.check_events(&page.events).await?;
        let has_more = page.upto < applied && page.upto > after;
        let next = has_more.then_some(page.upto);
        Ok(AggregateSlice { state: None, later: StreamSlice { events: page.events }, next })
    }

    /// Reads the snapshot of `stream`, and the first events after the snapshot.
    ///
    /// Returns `None` if the stream has events but no usable snapshot, and an empty slice if it has no events.
    async fn read_from_snapshot(
        &self,
        stream: &StreamName,
        codec: &SnapshotCodec,
    ) -> Result<Option<AggregateSlice>, Fault> {
        let Some(snapshots) = self.snapshots.get() else { return Ok(None) };

        let last_page = self.node.journal.stream_page_before(stream, Offset(u64::MAX), 1).await?;
        let Some(newest) = last_page.events.first() else {
            return Ok(Some(AggregateSlice::default()));
        };
        if newest.boundary() == Some(Boundary::End) {
            return Err(Fault::stream_ended(stream));
        }

        let Some(state) = snapshots.read(stream, newest.meta.version, codec).await else {
            return Ok(None);
        };
        self.aggregates.insert(stream, state.clone());

        let slice = if newest.meta.version - state.version > AFTER_SNAPSHOT_MAX {
            self.read_page(stream, Offset::ZERO).await?
        } else {
            let later = self.node.journal.stream_after(stream, state.version).await?;
            self.releases.catalog.check_events(&later.events).await?;
            AggregateSlice { later, ..AggregateSlice::default() }
        };
        Ok(Some(AggregateSlice { state: Some(state), ..slice }))
    }
}
