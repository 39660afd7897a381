//! Gives transactions access to streams: loads their aggregates, and queues the commands that use the same stream.
//!
//! For example, two deposits into one account take turns, so that they do not conflict. Each `tx.load` starts from a
//! cached state or a snapshot if there is one, and folds only the newer events.
//!
//! This file has [`Streams`], which owns the parts below. Its methods let a command wait for its turn at a stream.
//!
//! - [`source`] answers the reads of a `Tx`, above all the load of an aggregate.
//! - [`aggregate_cache`] keeps the states of recently loaded aggregates in memory.
//! - [`snapshots`] keeps the states of long streams in files.
//! - [`queues`] has the queue of each stream, and hands the resulting state from one command to the next.
//! - [`tag_turn`] queues the commands that have conflicted on a tag.
//! - [`tenants`] checks that a call uses only the streams of its tenant.
//! - [`boundaries`] makes the records that end a stream or begin it again.
//! - [`retention_queue`] has the keys of the records that say when old events are due to be forgotten.

pub(crate) mod aggregate_cache;
pub(crate) mod boundaries;
pub(crate) mod queues;
pub(crate) mod retention_queue;
pub(crate) mod snapshots;
mod source;
pub(crate) mod tag_turn;
pub(crate) mod tenants;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catga_engine::Lookup;
use catga_vocabulary::{Context, Fault, StreamName};
use parking_lot::Mutex;

use self::aggregate_cache::AggregateCache;
use self::boundaries::ended_key;
pub(crate) use self::boundaries::{boundary_writes, not_ended};
use self::queues::{StreamPermit, StreamQueues, UndecidedEffect};
use self::snapshots::Snapshots;
use self::tenants::StreamTenants;
use crate::base::context::NodeContext;
use crate::base::telemetry::{Contended, StreamWait};
use crate::command::indexes::Indexes;
use crate::command::people::keys::PersonKeys;
use crate::command::releases::Releases;

/// The queues, caches and checks through which all transactions of this node use streams.
#[derive(Debug)]
pub(crate) struct Streams {
    pub(super) node: Arc<NodeContext>,
    pub(super) people: Arc<PersonKeys>,
    releases: Arc<Releases>,
    indexes: Arc<Indexes>,
    pub(crate) tenants: StreamTenants,
    /// The queues of the streams that commands are using.
    pub(super) queues: Arc<StreamQueues>,
    /// The queues of contended tags. They are separate from `queues`, since a tag and a stream may have the same name.
    pub(super) tag_queues: Arc<StreamQueues>,
    /// The queues of the views whose guards have failed.
    pub(super) view_queues: Arc<StreamQueues>,
    aggregates: AggregateCache,
    /// Set before the node serves. It stays empty if the node has no disk, or cannot identify its build (only the build
    /// that wrote a snapshot may use it).
    pub(crate) snapshots: OnceLock<Arc<Snapshots>>,
    /// The streams that were loaded without a cached state. Set only in the replay of an incident.
    pub(crate) loaded: OnceLock<Mutex<BTreeSet<StreamName>>>,
}

impl Streams {
    pub(super) fn new(
        node: Arc<NodeContext>,
        people: Arc<PersonKeys>,
        releases: Arc<Releases>,
        indexes: Arc<Indexes>,
    ) -> Self {
        let queues = Arc::default();
        Self {
            tenants: StreamTenants::new(node.clone()),
            node,
            people,
            releases,
            indexes,
            queues,
            tag_queues: Arc::new(StreamQueues::of(Contended::Tag)),
            view_queues: Arc::new(StreamQueues::of(Contended::View)),
            aggregates: AggregateCache::new(),
            snapshots: OnceLock::new(),
            loaded: OnceLock::new(),
        }
    }

    /// Waits for the permit of `stream`, which is the right to run next on it. Then waits until the journal has decided
    /// the last effect that was proposed for the stream.
    ///
    /// Returns `None` if no stream is given, if the queue stops moving, or if the deadline `until` passes in the queue.
    pub(crate) async fn wait_for_stream(
        &self,
        stream: Option<&StreamName>,
        until: Duration,
    ) -> Option<StreamPermit> {
        let waiting = self.queues.wait(stream?, &self.node, until);
        let permit = self.node.deadlines.by(until, waiting).await.ok().flatten()?;
        if let Some(effect) = permit.undecided() {
            self.wait_for_decision(&effect, permit.stream(), until).await;
        }
        Some(permit)
    }

    /// Waits for the decision on `effect`. The caller holds the permit of `stream`.
    pub(crate) async fn wait_for_decision(
        &self,
        effect: &UndecidedEffect,
        stream: &StreamName,
        until: Duration,
    ) {
        let _wait = StreamWait::for_verdict(&self.node, Contended::Stream, stream);
        // Tell the queued commands that the permit's holder is waiting for the log. Otherwise they would take a slow
        // log for a stuck holder, and leave the queue.
        self.queues.set_awaits_decision(stream, true);
        self.has_counted(effect, until).await;
        self.queues.set_awaits_decision(stream, false);
    }

    /// Waits for the decision on `effect`. Returns true if the effect is known to have counted.
    pub(crate) async fn has_counted(&self, effect: &UndecidedEffect, until: Duration) -> bool {
        // The payload hash 0 is a dummy. For a recorded command, the lookup returns `Known` or `PayloadMismatch`, and
        // never `New`.
        let is_recorded = |id| self.node.journal.lookup(id, None, 0) != Lookup::New;
        effect.counted(&*self.node.host, &self.node.deadlines, until, is_recorded).await
    }

    /// Looks for the reason why a command conflicts on `stream` again, although the stream has not changed.
    ///
    /// The cached state is evicted, in case it is wrong and causes the conflict. An ordinary conflict needs no
    /// eviction, since the cached state then only lacks the newer events.
    ///
    /// # Errors
    /// When the stream belongs to another tenant, or has ended.
    pub(crate) async fn check_conflicting(
        &self,
        stream: &StreamName,
        context: &Context,
    ) -> Result<(), Fault> {
        self.aggregates.remove(stream);
        // Without a tenant of its own, the call has acted for one that its transaction has checked.
        if let Some(tenant) = &context.tenant {
            self.tenants.admit(stream, Some(tenant)).await?;
        }
        self.check_not_ended(stream).await
    }

    /// Drops the cached state and the snapshot of `stream` if they are older than `version`. Retention calls this
    /// before the events below that version are forgotten.
    pub(crate) fn forget_states_before(
        &self,
        stream: &StreamName,
        version: u64,
    ) -> Result<(), Fault> {
        if self.aggregates.get(stream).is_some_and(|state| state.version < version) {
            self.aggregates.remove(stream);
        }
        match self.snapshots.get() {
            Some(snapshots) => snapshots.remove_before(stream, version),
            None => Ok(()),
        }
    }

    /// Fails if `stream` has ended.
    pub(crate) async fn check_not_ended(&self, stream: &StreamName) -> Result<(), Fault> {
        match self.node.journal.record(&ended_key(stream)).await? {
            Some(_) => Err(Fault::stream_ended(stream)),
            None => Ok(()),
        }
    }
}
