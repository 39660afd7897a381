//! Implements `Journal` for a replica.

use catga_engine::{Effect, IdempotencyKey, Lookup, RecordHead, Remembered, RememberedKeys};
use catga_host::{BoxFuture, timeout};
use catga_vocabulary::{
    Fault, MessageId, Offset, Position, ReadLevel, RecordedEvent, SessionId, StreamName,
    StreamSlice,
};
use std::future::ready;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::oneshot;

use super::batcher::QueuedEffect;
use super::disk::ReplicaDisk;
use super::{
    Replica, backup, commands, compaction_plan, effect_search, faults, forgotten, health, reads,
    stream_pages,
};
use crate::{
    Backup, BackupError, Backups, CheckpointStatus, Compaction, Counted, EffectOutline,
    EffectSearch, EngineVersions, EventScan, FillLevel, Filter, Guarantees, Journal, Leadership,
    Log, LogIndex, Page, Pending, RecordPage, RecordWatch, RecordedOutcome, Search, StreamPattern,
    Watermark, WordsOf,
};

impl<L: Log> Journal for Replica<L> {
    fn incarnation(&self) -> u64 {
        self.shared.incarnation
    }

    fn commit(&self, effect: Effect) -> Pending {
        self.enqueue(effect, None)
    }

    fn commit_in_term(&self, effect: Effect, term: u64) -> Pending {
        self.enqueue(effect, Some(term))
    }

    fn lookup(&self, id: MessageId, key: Option<&IdempotencyKey>, payload_hash: u64) -> Lookup {
        // A stopped replica or an unreadable index cannot tell whether a command is new. `Expired` means that the
        // outcome is unknown.
        commands::lookup(&self.shared, id, key, payload_hash).unwrap_or(Lookup::Expired)
    }

    fn lookup_key(&self, key: &IdempotencyKey, payload_hash: u64) -> Result<Lookup, Fault> {
        commands::lookup(&self.shared, MessageId::default(), Some(key), payload_hash)
    }

    fn low_water(&self, session: SessionId) -> Option<u64> {
        Some(self.shared.state().ok()?.engine.session(session)?.low_water)
    }

    fn recorded(
        &self,
        id: MessageId,
        key: Option<&IdempotencyKey>,
    ) -> BoxFuture<'_, Result<Option<(Offset, u64)>, Fault>> {
        Box::pin(ready(commands::recorded(&self.shared, id, key)))
    }

    fn keys(&self) -> RememberedKeys {
        let ahead_ms = self.shared.clock.uncounted_ms();
        // A stopped replica reports its failure at the next commit.
        let Ok(state) = self.shared.state() else { return RememberedKeys::default() };
        let then_ms = state.engine.time_ms().saturating_add(ahead_ms);
        state.engine.state().count_keys(then_ms, state.engine.keys(ahead_ms))
    }

    fn counted(&self, id: MessageId, key: Option<&IdempotencyKey>, payload_hash: u64) -> Counted {
        self.log.note_reader();
        let counted = self.shared.effect_waiters.register(id, key, payload_hash);
        // Looked up after the registration, so that an effect applied in between is not missed.
        match self.lookup(id, key, payload_hash) {
            Lookup::Known { offset } => Counted::new(ready(offset)),
            _ => counted,
        }
    }

    fn outcome(&self, offset: Offset) -> BoxFuture<'_, Result<RecordedOutcome, Fault>> {
        Box::pin(ready(reads::outcome(&self.shared, offset)))
    }

    fn annotated_outcome(
        &self,
        offset: Offset,
    ) -> BoxFuture<'_, Result<(RecordedOutcome, Option<crate::Annotation>), Fault>> {
        Box::pin(ready(reads::annotated_outcome(&self.shared, offset)))
    }

    fn message_id(&self, offset: Offset) -> BoxFuture<'_, Result<MessageId, Fault>> {
        Box::pin(ready(reads::message_id(&self.shared, offset)))
    }

    fn stamp(&self, offset: Offset) -> Result<Option<u64>, Fault> {
        reads::stamp(&self.shared, offset)
    }

    fn head(&self, level: ReadLevel) -> BoxFuture<'_, Result<Position, Fault>> {
        if level != ReadLevel::Linearizable {
            return Box::pin(ready(Ok(self.position())));
        }
        Box::pin(async {
            // The log returns once this node has applied everything up to the index (`Log`, rule
            // 7).
            self.log.read_index().await?;
            self.shared.check_running()?;
            Ok(self.position())
        })
    }

    fn applied(&self) -> &Watermark {
        &self.shared.applied
    }

    fn note_reader(&self) {
        self.log.note_reader();
    }

    fn sync_applied(&self) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(self.log.sync_applied())
    }

    fn stream<'a>(&'a self, stream: &'a StreamName) -> BoxFuture<'a, Result<StreamSlice, Fault>> {
        self.stream_after(stream, 0)
    }

    fn stream_after<'a>(
        &'a self,
        stream: &'a StreamName,
        after: u64,
    ) -> BoxFuture<'a, Result<StreamSlice, Fault>> {
        Box::pin(ready(reads::stream(&self.shared, stream, after)))
    }

    fn record<'a>(
        &'a self,
        key: &'a StreamName,
    ) -> BoxFuture<'a, Result<Option<RecordHead>, Fault>> {
        Box::pin(ready(reads::record(&self.shared, key)))
    }

    fn records<'a>(
        &'a self,
        prefix: &'a str,
        from: &'a str,
        limit: usize,
    ) -> BoxFuture<'a, Result<RecordPage, Fault>> {
        Box::pin(ready(reads::records(&self.shared, prefix, from, limit)))
    }

    fn stream_names(
        &self,
        pattern: &StreamPattern<'_>,
        limit: usize,
    ) -> Result<Option<Vec<StreamName>>, Fault> {
        reads::stream_names(&self.shared, pattern, limit).map(Some)
    }

    fn visit_streams(
        &self,
        prefix: &str,
        visit: &mut dyn FnMut(&str) -> ControlFlow<()>,
    ) -> Result<(), Fault> {
        reads::visit_streams(&self.shared, prefix, visit)
    }

    fn watch_records(&self, key: &str) -> Arc<RecordWatch> {
        self.shared.record_watches.add(key)
    }

    fn time_ms(&self) -> Option<u64> {
        Some(self.shared.clock.time_ms())
    }

    fn page<'a>(
        &'a self,
        after: Offset,
        filter: &'a Filter,
        limit: usize,
    ) -> BoxFuture<'a, Result<Page, Fault>> {
        Box::pin(ready(reads::page(&self.shared, after, filter, limit)))
    }

    fn page_before<'a>(
        &'a self,
        before: Offset,
        filter: &'a Filter,
        limit: usize,
    ) -> BoxFuture<'a, Result<Page, Fault>> {
        Box::pin(ready(reads::page_before(&self.shared, before, filter, limit)))
    }

    fn stream_page<'a>(
        &'a self,
        stream: &'a StreamName,
        after: Offset,
        limit: usize,
    ) -> BoxFuture<'a, Result<Page, Fault>> {
        stream_pages::page(&self.shared, stream, after, limit, None)
    }

    fn stream_page_before<'a>(
        &'a self,
        stream: &'a StreamName,
        before: Offset,
        limit: usize,
    ) -> BoxFuture<'a, Result<Page, Fault>> {
        stream_pages::page_before(&self.shared, stream, before, limit, None)
    }

    fn scan<'a>(
        &'a self,
        scan: &'a mut EventScan,
        limit: usize,
    ) -> BoxFuture<'a, Result<Vec<RecordedEvent>, Fault>> {
        let is_within = scan.index.is_some()
            && (Offset(1)..=self.applied().get()).contains(&scan.next_offset());
        match scan.stream.clone() {
            Some(stream) => stream_pages::scan(&self.shared, stream, scan, limit),
            None if is_within => Box::pin(ready(reads::part(&self.shared, scan, limit))),
            None if scan.includes_forgotten => {
                let page = reads::stored_page(&self.shared, scan.at, &scan.filter, limit);
                Box::pin(ready(page.map(|page| scan.pass(page, None))))
            }
            None => crate::port::default_reads::scan::<dyn Journal>(self, scan, limit),
        }
    }

    fn skip_after(&self, after: Offset, search: &Search) -> Offset {
        self.shared.disk.as_ref().map_or(after, |disk| disk.summaries.skip_after(after, search))
    }

    fn skip_before(&self, before: Offset, search: &Search) -> Offset {
        let Some(disk) = &self.shared.disk else { return before };
        let skipped = disk.words.skip_before(before, search);
        if skipped < before { skipped } else { disk.summaries.skip_before(before, search) }
    }

    fn summarize_words(&self, words_of: WordsOf) {
        if let Some(disk) = &self.shared.disk {
            disk.words.begin(words_of);
        }
    }

    fn find_effect<'a>(
        &'a self,
        search: &'a mut EffectSearch,
    ) -> BoxFuture<'a, Result<Option<EffectOutline>, Fault>> {
        Box::pin(ready(effect_search::find(&self.shared, search)))
    }

    fn forgotten_upto(&self) -> Offset {
        let Ok(state) = self.shared.state() else { return Offset::ZERO };
        state.engine.state().forgotten_upto()
    }

    fn has_forgotten<'a>(
        &'a self,
        (after, upto): (Offset, Offset),
        wants: &'a (dyn Fn(&RecordedEvent) -> bool + Sync),
    ) -> BoxFuture<'a, Result<bool, Fault>> {
        forgotten::any(&self.shared, after, upto.min(self.forgotten_upto()), wants)
    }

    fn compacted_at(&self, (mut after, upto): (Offset, Offset)) -> Offset {
        let Ok(archive) = self.shared.archive() else { return Offset::ZERO };
        let mut generation = 0;
        while after < upto
            && let Some(sealed) = archive.sealed_with(after.0 + 1)
        {
            generation = sealed.generation.max(generation);
            after = Offset(sealed.last);
        }
        Offset(generation)
    }

    fn plan_compaction(&self, after: Offset) -> BoxFuture<'_, Result<Option<Compaction>, Fault>> {
        self.plan_compaction_for(after, crate::HistoryReaders::default())
    }

    fn plan_compaction_for(
        &self,
        after: Offset,
        readers: crate::HistoryReaders,
    ) -> BoxFuture<'_, Result<Option<Compaction>, Fault>> {
        compaction_plan::plan(&self.shared, after, readers)
    }

    fn unavailable(&self) -> Option<String> {
        self.log.unavailable()
    }

    fn behind(&self) -> Option<String> {
        self.log.behind()
    }

    fn degraded(&self) -> Option<String> {
        health::degraded(&self.shared, self.log.degraded())
    }

    fn failure(&self) -> Option<Fault> {
        self.shared.failure.get().cloned()
    }

    fn failed(&self) -> BoxFuture<'_, Fault> {
        Box::pin(async { self.shared.failure.wait().await.clone() })
    }

    fn guarantees(&self) -> Guarantees {
        self.log.guarantees()
    }

    fn leadership(&self) -> Leadership {
        self.log.leadership()
    }

    fn leadership_changes(&self) -> &Watermark {
        &self.shared.leadership_changes
    }

    fn term(&self) -> u64 {
        self.log.term()
    }

    /// Zero for a replica that stopped while it applied an entry.
    fn rolling_hash(&self) -> (Offset, u64) {
        let Ok(state) = self.shared.state() else { return (Offset::ZERO, 0) };
        (state.engine.offset(), state.engine.hash())
    }

    fn engine(&self) -> EngineVersions {
        EngineVersions::new(self.shared.engine_version(), self.shared.engine_version_max)
    }

    /// Empty for a replica that stopped while it applied an entry.
    fn nodes(&self) -> Vec<Arc<str>> {
        let Ok(state) = self.shared.state() else { return Vec::new() };
        state.engine.nodes().cloned().collect::<Vec<_>>()
    }

    fn checkpoint(&self) -> CheckpointStatus {
        self.shared.disk.as_ref().map(ReplicaDisk::status).unwrap_or_default()
    }

    fn time_entries(&self) {
        self.shared.clock.time_entries();
    }

    fn synced_at(&self, index: LogIndex) -> Option<Duration> {
        self.log.synced_at(index)
    }

    fn slow_syncs(&self) -> Vec<(Duration, u64)> {
        self.log.slow_syncs()
    }

    fn held(&self) -> Vec<FillLevel> {
        let shared = &self.shared;
        let options = &self.options;
        let queued = options.queue_capacity.saturating_sub(self.queue.capacity());
        let mut held = vec![
            FillLevel::new("queued effects", queued, options.queue_capacity),
            FillLevel::new(
                "entries under way",
                shared.proposals.len(),
                options.appends_in_flight_max + options.doubtful_max,
            ),
            FillLevel::within_others("waits for others", shared.effect_waiters.len()),
        ];
        if let Ok(state) = shared.state() {
            let Remembered { sessions, ids, kept, .. } = state.engine.remembered();
            held.extend([
                FillLevel::within_others("sessions", sessions),
                FillLevel::within_others("ids", ids),
                FillLevel::within_others("ids below marks", kept),
                FillLevel::within_others("checkpoints under way", state.frozen.len()),
            ]);
        }
        held.extend(self.log.held());
        held
    }

    fn backup(
        &self,
        into: Backups,
        from: Offset,
    ) -> BoxFuture<'static, Result<Backup, BackupError>> {
        backup::backup(Arc::<L>::downgrade(&self.log), &self.shared, into, from)
    }

    /// Effects in the queue are rejected. The log completes pending appends, in doubt if their outcome is unknown.
    fn shutdown(&self) -> BoxFuture<'_, ()> {
        let stop = self.stop.lock().take();
        if let Some(stop) = stop {
            // The batcher may have stopped already.
            let _ = stop.send(());
        }
        Box::pin(async {
            self.maintenance.stop().await;
            self.checkpointer.stop(&*self.log, &self.shared).await;
            self.log.shutdown().await;
            self.ended.reach(Offset(1)).await;
            self.shared.applied.close();
        })
    }
}

impl<L: Log> Replica<L> {
    /// If the queue is full, the wait for capacity starts with the first poll: a task for each such
    /// commit would be an unbounded queue.
    fn enqueue(&self, effect: Effect, term: Option<u64>) -> Pending {
        if let Err(fault) = self.shared.check_running() {
            return Pending::rejected(fault);
        }
        let (sender, verdict) = oneshot::channel();
        match self.queue.try_send(QueuedEffect { effect, term, sender }) {
            Ok(()) => {
                self.shared.proposals.arrivals.arrived();
                Pending::sent(verdict)
            }
            Err(TrySendError::Closed(_)) => Pending::rejected(faults::shutting_down()),
            Err(TrySendError::Full(queued)) => self.commit_when_queue_has_capacity(queued, verdict),
        }
    }

    #[cold]
    fn commit_when_queue_has_capacity(
        &self,
        queued: QueuedEffect,
        verdict: oneshot::Receiver<Result<crate::Committed, Fault>>,
    ) -> Pending {
        let host = self.host.clone();
        let queue = self.queue.clone();
        let wait = self.options.queue_wait;
        let capacity = self.options.queue_capacity;
        let shared = Arc::downgrade(&self.shared);
        Pending::new(async move {
            match timeout(&*host, wait, queue.send(queued)).await {
                Err(_) => Err(faults::overloaded(capacity)),
                Ok(Err(_)) => Err(faults::shutting_down()),
                Ok(Ok(())) => {
                    if let Some(shared) = shared.upgrade() {
                        shared.proposals.arrivals.arrived();
                    }
                    Pending::sent(verdict).await
                }
            }
        })
    }

    fn position(&self) -> Position {
        Position {
            incarnation: self.shared.incarnation,
            partition: 0,
            offset: self.shared.applied.get(),
        }
    }
}
