use std::fmt;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use catga_engine::{Effect, IdempotencyKey, Lookup, RecordHead, RememberedKeys};
use catga_host::BoxFuture;
use catga_vocabulary::{
    Fault, MessageId, Offset, Position, ReadLevel, RecordedEvent, SessionId, StreamName,
    StreamSlice,
};

use super::default_reads;
use crate::{
    Backup, BackupError, Backups, CheckpointStatus, Compaction, Counted, EffectOutline,
    EffectSearch, EngineVersions, EventScan, FillLevel, Filter, Guarantees, Leadership, LogIndex,
    Page, Pending, RecordPage, RecordWatch, RecordedOutcome, Search, StreamPattern, Watermark,
    WordsOf,
};

/// The journal as the runtime uses it: effects in, verdicts and events out.
///
/// # Contract
/// 1. *Verdicts* are the engine's: one effect per message id counts, however often it is retried.
/// 2. *Durability.* A verdict is returned once the effect has the durability that
///    [`guarantees`](Self::guarantees) states.
/// 3. *Read your writes.* When a verdict is returned, this node's [`applied`](Self::applied)
///    watermark is at or above its offset, and everything up to there is readable here.
/// 4. *Order.* Offsets and the versions of a stream are gap-free from 1. Reads are repeatable. A
///    record holds the last value written to it.
/// 5. *Definite outcomes.* A commit without a verdict states whether the effect may count.
/// 6. *Bounds.* `commit` waits a bounded time for queue capacity and then rejects the effect.
/// 7. *Ranges.* A journal that has a [`time_ms`](Self::time_ms) reads its [`records`](Self::records) in the order of
///    their keys, and reports each change to its [watches](Self::watch_records) once the change is readable.
/// 8. *Forgetting* is the exception to rule 4: no read returns the events of a stream before its
///    [`KeptFrom`](crate::KeptFrom). The other events keep their versions and positions.
pub trait Journal: fmt::Debug + Send + Sync + 'static {
    /// The incarnation of the journal; see [`Position::incarnation`].
    fn incarnation(&self) -> u64;

    /// Commits `effect`. Work starts at the call, not at the first poll.
    fn commit(&self, effect: Effect) -> Pending;

    /// As [`commit`](Self::commit), but rejects `effect` with `NotLeader` if it would be appended in another term than
    /// `term`. In that case its handler may have missed effects that other leaders acknowledged.
    fn commit_in_term(&self, effect: Effect, term: u64) -> Pending {
        let _ = term;
        self.commit(effect)
    }

    /// Looks up a message id or an idempotency key in this node's current state.
    fn lookup(&self, id: MessageId, key: Option<&IdempotencyKey>, payload_hash: u64) -> Lookup;

    /// Looks up an idempotency key alone. Unlike [`lookup`](Self::lookup), it tells an unknown key from a failed read.
    ///
    /// # Errors
    /// When the index cannot be read, or the journal has stopped.
    fn lookup_key(&self, key: &IdempotencyKey, payload_hash: u64) -> Result<Lookup, Fault> {
        Ok(self.lookup(MessageId::default(), Some(key), payload_hash))
    }

    /// The sequence below which this node's engine has forgotten the ids of `session`, except the
    /// [kept](Effect::kept) ones; none if the session is not open, or if this journal cannot tell.
    fn low_water(&self, session: SessionId) -> Option<u64> {
        let _ = session;
        None
    }

    /// Returns the offset at which a command with this id or key counted, whatever its payload, and
    /// the [`digest`](Effect::digest) recorded there; none if it has not counted, or if this
    /// journal keeps no digests.
    ///
    /// # Errors
    /// When the command has counted but its record cannot be read.
    fn recorded(
        &self,
        id: MessageId,
        key: Option<&IdempotencyKey>,
    ) -> BoxFuture<'_, Result<Option<(Offset, u64)>, Fault>> {
        let _ = (id, key);
        Box::pin(std::future::ready(Ok(None)))
    }

    /// The number of idempotency keys that this node holds in memory until they expire, and whether the next commit
    /// would evict some. Keys in an index on disk do not count.
    fn keys(&self) -> RememberedKeys;

    /// Waits until the effect of a command counts on this node, whichever node proposed it.
    /// Resolves at once if it has counted already.
    fn counted(&self, id: MessageId, key: Option<&IdempotencyKey>, payload_hash: u64) -> Counted;

    /// Returns the answer recorded at `offset`.
    ///
    /// # Errors
    /// When there is no record at `offset`, or it cannot be read.
    fn outcome(&self, offset: Offset) -> BoxFuture<'_, Result<RecordedOutcome, Fault>>;

    /// As [`outcome`](Self::outcome), with the annotation of the effect.
    ///
    /// # Errors
    /// When there is no record at `offset`, or it cannot be read.
    fn annotated_outcome(
        &self,
        offset: Offset,
    ) -> BoxFuture<'_, Result<(RecordedOutcome, Option<crate::Annotation>), Fault>> {
        let outcome = self.outcome(offset);
        Box::pin(async { Ok((outcome.await?, None)) })
    }

    /// Returns the id of the effect at `offset`, also after a compaction has removed its answer.
    ///
    /// # Errors
    /// When there is no record at `offset`, or it cannot be read.
    fn message_id(&self, offset: Offset) -> BoxFuture<'_, Result<MessageId, Fault>> {
        let outcome = self.outcome(offset);
        Box::pin(async { Ok(outcome.await?.message_id) })
    }

    /// A hash of the id and the time of the effect at `offset`, which no compaction changes. Two copies of a data
    /// directory have one incarnation, but other stamps once they have run apart. None if this journal has no stamps.
    ///
    /// # Errors
    /// When there is no record at `offset`, or it cannot be read.
    #[doc(hidden)]
    fn stamp(&self, offset: Offset) -> Result<Option<u64>, Fault> {
        let _ = offset;
        Ok(None)
    }

    /// Returns the position that a read at `level` must have reached; for [`ReadLevel::Local`] this
    /// is the applied position.
    ///
    /// # Errors
    /// When the leader cannot be confirmed for a linearizable read.
    fn head(&self, level: ReadLevel) -> BoxFuture<'_, Result<Position, Fault>>;

    /// The applied offset of this node, as a watermark to wait on.
    fn applied(&self) -> &Watermark;

    /// See [`Log::note_reader`](crate::Log::note_reader).
    fn note_reader(&self) {}

    /// Called before an applied offset is stored outside the journal; see
    /// [`Log::sync_applied`](crate::Log::sync_applied).
    ///
    /// # Errors
    /// When storage failed.
    fn sync_applied(&self) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Reads all events of one stream, oldest first.
    ///
    /// # Errors
    /// When they cannot be read.
    fn stream<'a>(&'a self, stream: &'a StreamName) -> BoxFuture<'a, Result<StreamSlice, Fault>>;

    /// Reads the events of a stream after its version `after`, oldest first. The cost does not depend on the number of
    /// skipped events. The first event has a later version than `after + 1` if the ones before it are forgotten.
    ///
    /// # Errors
    /// When they cannot be read.
    fn stream_after<'a>(
        &'a self,
        stream: &'a StreamName,
        after: u64,
    ) -> BoxFuture<'a, Result<StreamSlice, Fault>> {
        Box::pin(async move {
            let mut slice = self.stream(stream).await?;
            slice.events.retain(|event| event.meta.version > after);
            Ok(slice)
        })
    }

    /// Reads a record and the offset of its last write; none if it does not exist on this node.
    ///
    /// # Errors
    /// When it cannot be read.
    fn record<'a>(
        &'a self,
        key: &'a StreamName,
    ) -> BoxFuture<'a, Result<Option<RecordHead>, Fault>>;

    /// Reads at most `limit` records whose keys begin with `prefix` and are not below `from`. The work is bounded
    /// by `limit`, also where many records were deleted.
    ///
    /// # Errors
    /// When they cannot be read.
    fn records<'a>(
        &'a self,
        prefix: &'a str,
        from: &'a str,
        limit: usize,
    ) -> BoxFuture<'a, Result<RecordPage, Fault>> {
        let _ = (prefix, from, limit);
        Box::pin(std::future::ready(Err(Fault::internal(
            "this journal reads no ranges of records",
        ))))
    }

    /// The first `limit` names of streams that match `pattern`, in order. None if the journal cannot list its streams.
    ///
    /// Each call looks at all streams whose heads are in memory, so it is meant for the searches of operators.
    ///
    /// # Errors
    /// When they cannot be read.
    fn stream_names(
        &self,
        pattern: &StreamPattern<'_>,
        limit: usize,
    ) -> Result<Option<Vec<StreamName>>, Fault> {
        let _ = (pattern, limit);
        Ok(None)
    }

    /// Calls `visit` with the name of each stream that begins with `prefix`, until it breaks. The names have no order,
    /// and may repeat. Ended streams are among them. The default visits none.
    ///
    /// # Errors
    /// When they cannot be read.
    fn visit_streams(
        &self,
        prefix: &str,
        visit: &mut dyn FnMut(&str) -> ControlFlow<()>,
    ) -> Result<(), Fault> {
        let _ = prefix;
        let _ = visit;
        Ok(())
    }

    /// Watches the record `key`, or all records below it if it ends with `/`, until the watch is dropped.
    fn watch_records(&self, key: &str) -> Arc<RecordWatch> {
        let _ = key;
        Arc::default()
    }

    /// The current journal time: the milliseconds that the monotonic clocks of the leaders have counted. It is exact
    /// on the leader, and behind by the replication lag elsewhere.
    ///
    /// None if the journal does not implement rule 7. Sends, schedules and sagas are rejected then.
    fn time_ms(&self) -> Option<u64> {
        None
    }

    /// Reads about `limit` events after `after` that match `filter`, up to the applied offset. The events of one
    /// effect are never split over pages. A page ends early, after a whole effect, once its payloads reach
    /// [`PAGE_BYTES`](crate::PAGE_BYTES).
    ///
    /// # Errors
    /// When they cannot be read.
    fn page<'a>(
        &'a self,
        after: Offset,
        filter: &'a Filter,
        limit: usize,
    ) -> BoxFuture<'a, Result<Page, Fault>>;

    /// As [`page`](Self::page), but reads the events before `before`, newest first. The next page
    /// is before [`Page::upto`], which is 1 or less once nothing is left.
    ///
    /// # Errors
    /// When they cannot be read.
    fn page_before<'a>(
        &'a self,
        before: Offset,
        filter: &'a Filter,
        limit: usize,
    ) -> BoxFuture<'a, Result<Page, Fault>> {
        default_reads::page_before(self, before, filter, limit)
    }

    /// Reads about `limit` events of one stream after the offset `after`, oldest first, in pages as
    /// [`page`](Self::page) does. A page may also end below both limits, but is empty only if no event is left.
    ///
    /// The default reads the whole stream for each page.
    ///
    /// # Errors
    /// When they cannot be read.
    fn stream_page<'a>(
        &'a self,
        stream: &'a StreamName,
        after: Offset,
        limit: usize,
    ) -> BoxFuture<'a, Result<Page, Fault>> {
        default_reads::stream_page(self, stream, after, limit)
    }

    /// Reads the first `count` events of one stream after the offset `after`, or all if there are fewer.
    ///
    /// # Errors
    /// When they cannot be read.
    fn first_events<'a>(
        &'a self,
        stream: &'a StreamName,
        mut after: Offset,
        count: usize,
    ) -> BoxFuture<'a, Result<Vec<RecordedEvent>, Fault>> {
        Box::pin(async move {
            let end = self.applied().get();
            let mut events = Vec::new();
            while events.len() < count && after < end {
                let page = self.stream_page(stream, after, count - events.len()).await?;
                events.extend(page.events);
                after = page.upto;
            }
            events.truncate(count);
            Ok(events)
        })
    }

    /// As [`stream_page`](Self::stream_page), but reads the events before the offset `before`, newest
    /// first, in pages as [`page_before`](Self::page_before) does. A page ends below both limits only if no event is
    /// left.
    ///
    /// # Errors
    /// When they cannot be read.
    fn stream_page_before<'a>(
        &'a self,
        stream: &'a StreamName,
        before: Offset,
        limit: usize,
    ) -> BoxFuture<'a, Result<Page, Fault>> {
        default_reads::stream_page_before(self, stream, before, limit)
    }

    /// Reads about `limit` events, possibly none, and moves `scan` past them. Unlike a page, it may end within a large
    /// effect, so that reading one in parts does not cost all of it for each part. The default reads whole pages.
    ///
    /// # Errors
    /// When they cannot be read.
    fn scan<'a>(
        &'a self,
        scan: &'a mut EventScan,
        limit: usize,
    ) -> BoxFuture<'a, Result<Vec<RecordedEvent>, Fault>> {
        default_reads::scan(self, scan, limit)
    }

    /// Returns an offset at or above `after`, such that no event in `(after, offset]` matches `search`. The work of a
    /// call is bounded, so another call may skip more.
    fn skip_after(&self, after: Offset, search: &Search) -> Offset {
        let _ = search;
        after
    }

    /// As [`skip_after`](Self::skip_after), backwards: no event at or above the returned offset and below `before`
    /// matches.
    fn skip_before(&self, before: Offset, search: &Search) -> Offset {
        let _ = search;
        before
    }

    /// Lets the journal summarize the words of its effects, so that it can skip by [`Search::words`]. Only the first
    /// call counts. The summaries are stored, so `words_of` must give the same words in every release.
    fn summarize_words(&self, words_of: WordsOf) {
        let _ = words_of;
    }

    /// Looks for the next effect that matches `search`, with or without events, and moves `search` past what it has
    /// examined. The work of a call is bounded, so there may be a match left until the search is done.
    ///
    /// # Errors
    /// When the effects cannot be read. The default always fails.
    fn find_effect<'a>(
        &'a self,
        _search: &'a mut EffectSearch,
    ) -> BoxFuture<'a, Result<Option<EffectOutline>, Fault>> {
        Box::pin(std::future::ready(Err(Fault::internal("this journal does not search effects"))))
    }

    /// The last offset at which there may be a [forgotten](crate::KeptFrom) event; zero if nothing is forgotten.
    fn forgotten_upto(&self) -> Offset {
        Offset::ZERO
    }

    /// True if `wants` accepts a forgotten event in `(after, upto]`. An event that a compaction has removed counts as
    /// wanted. Reads all effects up to the first such event.
    ///
    /// # Errors
    /// When they cannot be read.
    fn has_forgotten<'a>(
        &'a self,
        _range: (Offset, Offset),
        _wants: &'a (dyn Fn(&RecordedEvent) -> bool + Sync),
    ) -> BoxFuture<'a, Result<bool, Fault>> {
        Box::pin(std::future::ready(Ok(false)))
    }

    /// The offset of the effect that requested the latest compaction within `(after, upto]`; zero if this node has
    /// compacted nothing there. That compaction has removed no event that was forgotten later. Reads no effect.
    fn compacted_at(&self, _range: (Offset, Offset)) -> Offset {
        Offset::ZERO
    }

    /// Examines the sealed segment of the history that follows the offset `after`. None if there is no such segment.
    ///
    /// The caller commits the records of the result. Each node then rewrites the segment without its forgotten events,
    /// and without the answers that no retry can ask for.
    ///
    /// # Errors
    /// When the segment cannot be read.
    fn plan_compaction(&self, after: Offset) -> BoxFuture<'_, Result<Option<Compaction>, Fault>> {
        let _ = after;
        Box::pin(std::future::ready(Ok(None)))
    }

    /// As [`plan_compaction`](Self::plan_compaction). The segment also loses the overwritten
    /// writes and the old answers that `readers` do not need.
    ///
    /// # Errors
    /// When the segment cannot be read.
    fn plan_compaction_for(
        &self,
        after: Offset,
        _readers: crate::HistoryReaders,
    ) -> BoxFuture<'_, Result<Option<Compaction>, Fault>> {
        self.plan_compaction(after)
    }

    /// The reason why commits are rejected, once that has lasted longer than an election. Reads
    /// still work.
    fn unavailable(&self) -> Option<String> {
        None
    }

    /// See [`Log::behind`](crate::Log::behind).
    fn behind(&self) -> Option<String> {
        None
    }

    /// The reason why the journal is degraded, if it is. Reads still work.
    fn degraded(&self) -> Option<String> {
        None
    }

    /// The error that stopped the journal permanently, if one did.
    fn failure(&self) -> Option<Fault> {
        None
    }

    /// Resolves to the error that stopped the journal permanently. The process should then exit and be
    /// restarted.
    ///
    /// # Cancel safety
    /// Cancel safe.
    fn failed(&self) -> BoxFuture<'_, Fault> {
        Box::pin(std::future::pending())
    }

    /// The durability of an acknowledged effect.
    fn guarantees(&self) -> Guarantees;

    /// The leadership as this node knows it.
    fn leadership(&self) -> Leadership;

    /// A counter of the changes of [`leadership`](Self::leadership), as a watermark to wait on.
    fn leadership_changes(&self) -> &Watermark;

    /// The term of [`leadership`](Self::leadership); cheaper, since it is read for each effect.
    fn term(&self) -> u64 {
        self.leadership().term
    }

    /// The rolling hash over all applied effects, and the offset that it covers. Nodes with equal
    /// offsets must have equal hashes.
    fn rolling_hash(&self) -> (Offset, u64);

    /// The active and the supported engine version of this node.
    fn engine(&self) -> EngineVersions;

    /// The names of the nodes whose message ids are remembered, as of the applied offset.
    fn nodes(&self) -> Vec<Arc<str>>;

    /// The state of the checkpoints on disk; the default for a journal in memory.
    fn checkpoint(&self) -> CheckpointStatus {
        CheckpointStatus::default()
    }

    /// Sets [`Committed::times`](crate::Committed::times) from now on, if the journal supports it.
    fn time_entries(&self) {}

    /// See [`Log::synced_at`](crate::Log::synced_at).
    fn synced_at(&self, index: LogIndex) -> Option<Duration> {
        _ = index;
        None
    }

    /// See [`Log::slow_syncs`](crate::Log::slow_syncs).
    fn slow_syncs(&self) -> Vec<(Duration, u64)> {
        Vec::new()
    }

    /// The fill levels of the journal's tables and queues.
    fn held(&self) -> Vec<FillLevel> {
        Vec::new()
    }

    /// Adds a backup to `into` that covers at least everything up to `from`, which must be applied
    /// here. The journal keeps running meanwhile, and the pending backup does not keep it from
    /// shutting down. Work starts at the first poll.
    ///
    /// # Errors
    /// When the journal has no disk, another backup is in progress, a file cannot be read or
    /// written, or the local history is corrupt.
    ///
    /// # Cancel safety
    /// Dropping the future does not cancel a backup that has started.
    fn backup(
        &self,
        into: Backups,
        from: Offset,
    ) -> BoxFuture<'static, Result<Backup, BackupError>> {
        let _ = (into, from);
        Box::pin(std::future::ready(Err(BackupError::NoDisk)))
    }

    /// Completes pending commits and closes the log.
    fn shutdown(&self) -> BoxFuture<'_, ()>;
}
