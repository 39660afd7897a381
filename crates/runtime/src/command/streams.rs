//! Loads aggregates for transactions, and queues the commands on each stream. The name of a stream goes in; its state
//! comes out, from the cache, a snapshot or the history.

pub(crate) mod aggregate_cache;
pub(crate) mod boundaries;
pub(crate) mod queues;
pub(crate) mod retention_queue;
pub(crate) mod snapshots;
pub(crate) mod tag_turn;
pub(crate) mod tenants;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catga_core::{
    AggregateSlice, AggregateState, AggregateType, Boundary, Condition, Context, EventIdentity,
    Fault, FaultCode, IndexName, Offset, SnapshotCodec, Source, StagedPerson, StreamName,
    StreamSlice,
};
use catga_engine::Lookup;
use catga_host::BoxFuture;

use self::aggregate_cache::AggregateCache;
use self::boundaries::ended_key;
pub(crate) use self::boundaries::{boundary_writes, not_ended};
use self::queues::StreamQueues;
use self::snapshots::Snapshots;
use self::tenants::StreamTenants;
use crate::base::context::NodeContext;
use crate::base::race::yield_now;
use crate::base::telemetry::{Contended, StreamWait};
use crate::command::indexes::Indexes;
use crate::command::leases::held_with;
use crate::command::people::keys::PersonKeys;
use crate::command::releases::Releases;
use crate::command::streams::queues::{StreamPermit, UndecidedEffect};

/// The number of events per read when an aggregate is loaded.
const PAGE: usize = 1000;

/// The most events after a snapshot that are read at once. With more, the whole stream is read in pages.
const AFTER_SNAPSHOT_MAX: u64 = 16 * PAGE as u64;

/// The streams that the commands of this node use.
#[derive(Debug)]
pub(crate) struct Streams {
    pub(super) node: Arc<NodeContext>,
    people: Arc<PersonKeys>,
    releases: Arc<Releases>,
    indexes: Arc<Indexes>,
    pub(crate) tenants: StreamTenants,
    pub(super) queues: Arc<StreamQueues>,
    /// Separate, since a tag may have the name of a stream.
    tag_queues: Arc<StreamQueues>,
    aggregates: AggregateCache,
    /// Set before the node serves, if it has a disk and knows its build.
    pub(crate) snapshots: OnceLock<Arc<Snapshots>>,
}

impl Streams {
    pub(super) fn new(
        node: Arc<NodeContext>,
        people: Arc<PersonKeys>,
        releases: Arc<Releases>,
        indexes: Arc<Indexes>,
    ) -> Self {
        let (queues, snapshots) = Default::default();
        Self {
            tenants: StreamTenants::new(node.clone()),
            node,
            people,
            releases,
            indexes,
            queues,
            tag_queues: Arc::new(StreamQueues::of_tags()),
            aggregates: AggregateCache::new(),
            snapshots,
        }
    }

    /// Waits for the permit of `stream`, and for the decision on the last effect on it, until the deadline.
    pub(crate) async fn wait_for_stream(
        &self,
        stream: Option<&StreamName>,
        until: Duration,
    ) -> Option<StreamPermit> {
        let waiting = self.queues.wait(stream?, &self.node);
        let permit = self.node.deadlines.by(until, waiting).await.ok()??;
        if let Some(effect) = permit.undecided() {
            self.wait_for_decision(&effect, permit.stream(), until).await;
        }
        Some(permit)
    }

    /// Waits for the decision on `effect`, as the holder of the permit of `stream`.
    pub(crate) async fn wait_for_decision(
        &self,
        effect: &UndecidedEffect,
        stream: &StreamName,
        until: Duration,
    ) {
        let _wait = StreamWait::for_verdict(&self.node, Contended::Stream, stream);
        self.queues.set_awaits_decision(stream, true);
        self.has_counted(effect, until).await;
        self.queues.set_awaits_decision(stream, false);
    }

    /// Waits for the decision on `effect`; true if it is known to have counted.
    pub(crate) async fn has_counted(&self, effect: &UndecidedEffect, until: Duration) -> bool {
        // Any hash works: the lookup of a recorded command returns `Known` or `PayloadMismatch`.
        let is_recorded = |id| self.node.journal.lookup(id, None, 0) != Lookup::New;
        effect.counted(&*self.node.host, &self.node.deadlines, until, is_recorded).await
    }

    /// Evicts the cached state of a stream that conflicts although it has not changed. After any other conflict the
    /// cached state only lacks the newer events. Fails if the stream is another tenant's, or has ended.
    pub(crate) async fn check_conflicting(
        &self,
        stream: &StreamName,
        context: &Context,
    ) -> Result<(), Fault> {
        self.aggregates.remove(stream);
        self.tenants.admit(stream, context.tenant.as_deref()).await?;
        self.check_not_ended(stream).await
    }

    /// Drops the cached state and the snapshot of `stream`, unless they have at least `version`.
    pub(crate) fn forget_states_before(
        &self,
        stream: &StreamName,
        version: u64,
    ) -> Result<(), Fault> {
        if self.aggregates.get(stream).is_some_and(|state| state.version < version) {
            self.aggregates.remove(stream);
        }
        self.snapshots.get().map_or(Ok(()), |snapshots| snapshots.remove_before(stream, version))
    }

    /// Fails if `stream` has ended.
    pub(crate) async fn check_not_ended(&self, stream: &StreamName) -> Result<(), Fault> {
        match self.node.journal.record(&ended_key(stream)).await? {
            Some(_) => Err(Fault::stream_ended(stream)),
            None => Ok(()),
        }
    }

    /// Reads one page of the events of `stream` after the offset `after`.
    async fn read_page(&self, stream: &StreamName, after: Offset) -> Result<AggregateSlice, Fault> {
        let applied = self.node.journal.applied().get();
        let page = self.node.journal.stream_page(stream, after, PAGE).await?;
        let next = (page.upto < applied && page.upto > after).then_some(page.upto);
        Ok(AggregateSlice { state: None, later: StreamSlice { events: page.events }, next })
    }

    /// Reads the snapshot of `stream`, and the first events after it.
    async fn read_from_snapshot(
        &self,
        stream: &StreamName,
        codec: &SnapshotCodec,
    ) -> Result<Option<AggregateSlice>, Fault> {
        let Some(snapshots) = self.snapshots.get() else { return Ok(None) };
        let newest = self.node.journal.stream_page_before(stream, Offset(u64::MAX), 1).await?;
        let Some(newest) = newest.events.first() else {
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
            AggregateSlice { later, ..AggregateSlice::default() }
        };
        Ok(Some(AggregateSlice { state: Some(state), ..slice }))
    }
}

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
            if let Some(state) = self.aggregates.get(stream).filter(|it| it.is(aggregate.id)) {
                let later = self.node.journal.stream_after(stream, state.version).await?;
                return Ok(AggregateSlice { state: Some(state), later, next: None });
            }
            self.node.copied.check_own(stream)?;
            let types = self.releases.name_collisions.get();
            if let Some(check) = types.and_then(|it| it.move_check(aggregate.id, aggregate.events))
            {
                // Damage in other streams must not fail this load.
                _ = Box::pin(check.load(&self.node, stream)).await;
            }
            if let Some(codec) = aggregate.snapshots
                && let Some(slice) = Box::pin(self.read_from_snapshot(stream, codec)).await?
            {
                return Ok(slice);
            }
            let slice = self.read_page(stream, Offset::ZERO).await?;
            if !slice.later.events.is_empty()
                && let Some(name_collisions) = types
            {
                name_collisions.add_folded(aggregate.id, aggregate.events);
                name_collisions.check_fields(&slice.later.events);
            }
            if slice.next.is_some() {
                // No state of an ended stream is cached, so each load would fold all of it.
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
            yield_now().await;
            let slice = self.read_page(stream, after).await?;
            if let Some(name_collisions) = self.releases.name_collisions.get() {
                name_collisions.check_fields(&slice.later.events);
            }
            Ok(slice)
        })
    }

    fn offer_snapshot(&self, stream: &StreamName, state: AggregateState, codec: SnapshotCodec) {
        if let Some(snapshots) = self.snapshots.get() {
            snapshots.offer(stream, state, codec);
        }
    }

    fn note_appended(&self, event: EventIdentity) {
        if let Some(name_collisions) = self.releases.name_collisions.get() {
            name_collisions.twins.add(event);
        }
    }

    fn cache_state(&self, stream: &StreamName, state: AggregateState) {
        self.aggregates.insert(stream, state);
    }

    fn note_person(&self, id: &str, rust_name: &'static str) {
        self.people.id_types.note(&self.people.node, id, rust_name);
    }

    fn check_tenant<'a>(
        &'a self,
        stream: &'a StreamName,
        tenant: &'a str,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let Some(_absent) = self.tenants.admit(stream, Some(tenant)).await? else {
                return Ok(());
            };
            Err(Fault::new(
                FaultCode::Contention,
                "another command is beginning the stream; try again",
            ))
        })
    }

    fn use_index(&self, index: IndexName) -> BoxFuture<'_, Result<Option<Condition>, Fault>> {
        Box::pin(self.indexes.admit(index))
    }

    fn person<'a>(&'a self, id: &'a Arc<str>) -> BoxFuture<'a, Result<StagedPerson, Fault>> {
        Box::pin(self.people.person_to_encrypt(id))
    }

    fn lease<'a>(&'a self, name: &'a str, token: u64) -> BoxFuture<'a, Result<Condition, Fault>> {
        Box::pin(held_with(&self.node, name, token))
    }
}
