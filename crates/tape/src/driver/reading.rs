//! The driver's reads: attaches to the tape and processes each record.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use catga_host::{Backoff, BoxFuture};
use catga_journal::failpoints::Failpoint;
use catga_journal::{AppendRejection, Delivered, LogIndex, Survives};
use catga_vocabulary::Fault;
use futures_util::StreamExt;

use super::Driver;
use crate::apply::BACKLOG_BYTES_MAX;
use crate::attach::{AttachAttempt, AttachError, AttachedTape};
use crate::chain::{Chain, ClaimReason, RecordOutcome};
use crate::data_dir::lost_entries::Loss;
use crate::format::bookmark::Bookmark;
use crate::format::record::Record;
use crate::messages::ApplyMessage;
use crate::pipeline::WriteSlot;
use crate::window::Window;
use crate::{Records, election, faults, snapshots};

/// The most records that are read before the driver serves its callers again.
const RECORDS_PER_TURN: usize = 256;

const REATTACH: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(500));

pub(super) enum ReaderState {
    Detached,
    Attaching(BoxFuture<'static, Result<AttachedTape, AttachError>>),
    /// The records after the node's state are not on the tape, so the node installs a peer's snapshot.
    Installing(BoxFuture<'static, Result<Bookmark, Fault>>),
    Attached(Records),
}

impl ReaderState {
    pub(super) fn is_attached(&self) -> bool {
        matches!(self, Self::Attached(_))
    }
}

impl Driver {
    /// Resumes reading at `bookmark`.
    pub(super) fn resume(&mut self, bookmark: &Bookmark) {
        let cursor = bookmark.cursor.clone();
        self.reload_from = Some(bookmark.compare_from);
        if Failpoint::ResumeAtEarlierPlace.is_active() {
            self.delivered = bookmark.applied;
        }
        self.window = Arc::new(Window::new(cursor.at, self.shared.options.retained_bytes));
        self.resumed_at = cursor.at.place;
        self.chain = Chain::resume(cursor);
        self.reader = ReaderState::Detached;
        self.batch.is_due = true;
        self.leader_changed(None);
    }

    /// True if the driver should poll again.
    pub(super) fn poll_reader(
        &mut self,
        cx: &mut Context<'_>,
        now: Duration,
    ) -> Result<bool, Fault> {
        match &mut self.reader {
            ReaderState::Attached(_) => return self.poll_records(cx),
            ReaderState::Detached if self.delivered < self.shared.genesis().origin => {
                self.install()
            }
            ReaderState::Detached => self.attach(),
            ReaderState::Attaching(attaching) => {
                let Poll::Ready(attached) = attaching.as_mut().poll(cx) else { return Ok(false) };
                self.reader = ReaderState::Detached;
                match attached {
                    Ok(attached) => self.attached(attached),
                    Err(error) => self.attach_failed(error, now)?,
                }
            }
            ReaderState::Installing(installing) => {
                let Poll::Ready(bookmark) = installing.as_mut().poll(cx) else { return Ok(false) };
                let bookmark = bookmark?;
                self.delivered = bookmark.applied;
                self.resume(&bookmark);
                self.shared.view().needs_snapshot = false;
            }
        }
        Ok(true)
    }

    fn attach(&mut self) {
        let host = &self.shared.host;
        let repeated = self.attach_failures.checked_sub(1);
        let pause = repeated.map(|repeated| host.sleep(REATTACH.delay(repeated, host.random())));
        let attachment = AttachAttempt {
            shared: Arc::clone(&self.shared),
            window: Arc::clone(&self.window),
            reload_from: self.reload_from,
            applied: self.applied_place(),
            last_counted: self.chain.cursor().last_counted,
        };
        self.attach_failures += 1;
        self.reader = ReaderState::Attaching(Box::pin(async move {
            if let Some(pause) = pause {
                pause.await;
            }
            attachment.run().await
        }));
    }

    fn install(&mut self) {
        self.flush();
        let why = "the entry's place was cut from the tape before this node read it";
        self.pipeline.clear(true, &AppendRejection::Unavailable(why.to_owned()), why);
        self.reader = ReaderState::Installing(snapshots::install(&self.shared, self.delivered));
    }

    fn attached(&mut self, AttachedTape { records, end, reloaded }: AttachedTape) {
        if let Some(window) = reloaded {
            self.window = Arc::new(window);
        }
        self.reload_from = None;
        self.short_since = None;
        self.drain = None;
        self.read_place = self.chain.place();
        self.compared_end = end;
        self.shared.view().compared_place = 0;
        self.pipeline.distrust();
        self.shared.attachments.advance(self.shared.attachments.get().next());
        self.reader = ReaderState::Attached(records);
    }

    fn attach_failed(&mut self, error: AttachError, now: Duration) -> Result<(), Fault> {
        let store = Arc::clone(&self.shared.store);
        match error {
            AttachError::Store(why) => {
                // No peer can repair a store that is down.
                self.short_since = None;
                self.note_error(why);
            }
            AttachError::Cut => {
                // First, so that the start cannot end between the check and the snapshot.
                self.shared.view().needs_snapshot = true;
                if self.may_keep_lost_effects() {
                    return Err(faults::cut_unchecked(&*store, self.applied_place()));
                }
                self.install();
            }
            AttachError::Short(end) => {
                self.short_since.take_if(|(_, before)| *before < end);
                let (since, _) = *self.short_since.get_or_insert((now, end));
                if now - since >= self.shared.options.timing.repair_timeout {
                    return Err(self.lost(end + 1));
                }
                self.note_error(format!(
                    "{store} has lost the records after place {end}; waiting for a node that has \
                     them"
                ));
            }
            AttachError::Differs(place) => return Err(self.lost(place)),
            AttachError::Unreadable(place, error) => {
                return Err(faults::unreadable_record(&*store, place, error));
            }
        }
        Ok(())
    }

    /// True if views, cursors or tables may have effects that the store has lost. A snapshot would not remove them.
    fn may_keep_lost_effects(&self) -> bool {
        let has_effects = self.applied_place() > 0 && !self.shared.view().is_state_unused;
        let survives = self.shared.tape().properties().guarantees.survives;
        has_effects && self.shared.options.data_dir.is_some() && survives < Survives::Failover
    }

    pub(super) fn reattach(&mut self, why: String) {
        self.note_error(why);
        self.reader = ReaderState::Detached;
    }

    fn note_error(&self, error: String) {
        let former = self.shared.view().error.replace(error.clone());
        if former.as_ref() != Some(&error) {
            tracing::warn!(node = %self.shared.name(), error, "cannot read the log; retrying");
        }
    }

    /// Keeps the entries from `place` on for their export, and returns the fault.
    fn lost(&self, place: u64) -> Fault {
        let applied = self.applied_place();
        let is_listed = self.window.start().place < place && applied <= self.window.end().place;
        let unlisted_from = (place <= applied && !is_listed).then_some(place);
        self.shared
            .lost
            .get_or_init(|| Loss { entries: self.window.entries_from(place), unlisted_from });
        faults::lost_records(&*self.shared.store, self.shared.genesis().incarnation, place)
    }

    /// False while the backlog of the apply thread is full. That thread wakes the driver when there is room.
    pub(super) fn has_room(&self) -> bool {
        self.shared.backlog.load(Ordering::Acquire) < BACKLOG_BYTES_MAX
    }

    fn poll_records(&mut self, cx: &mut Context<'_>) -> Result<bool, Fault> {
        for _ in 0..RECORDS_PER_TURN {
            let has_room = self.has_room();
            if self.batch.bytes >= BACKLOG_BYTES_MAX {
                break;
            }
            let ReaderState::Attached(records) = &mut self.reader else { break };
            let next = if has_room { records.poll_next_unpin(cx) } else { Poll::Pending };
            match next {
                Poll::Pending => return Ok(false),
                Poll::Ready(Some(Ok((place, bytes)))) if place == self.read_place + 1 => {
                    self.read(place, bytes)?;
                    self.deliver_stored()?;
                }
                Poll::Ready(Some(Err(error))) => self.reattach(error.to_string()),
                Poll::Ready(_) => self.reattach(format!("{} skips records", self.shared.store)),
            }
        }
        Ok(true)
    }

    fn read(&mut self, place: u64, bytes: Bytes) -> Result<(), Fault> {
        self.read_place = place;
        if place <= self.chain.place() {
            let differs = self.window.record(place).is_some_and(|own| *own != bytes);
            if differs && !Failpoint::EarlyDeliveryUncompared.is_active() {
                return Err(self.lost(place));
            }
            return Ok(());
        }
        let record = Record::decode(bytes);
        let record =
            record.map_err(|error| faults::unreadable_record(&*self.shared.store, place, error))?;
        if place == 1 && record != self.shared.genesis().record() {
            return Err(faults::other_genesis(&*self.shared.store));
        }
        // Either the writer or this node has read records that the store has lost since.
        let is_contradicted =
            record.header.is_some_and(|header| self.window.contradicts(header.seen));
        if is_contradicted && place > self.compared_end {
            self.reattach(format!("the writer of place {place} has read other records"));
            return Ok(());
        }
        self.advance(record)
    }

    /// Advances the chain over this node's acknowledged records, without reading them back.
    pub(super) fn deliver_stored(&mut self) -> Result<(), Fault> {
        while self.reader.is_attached()
            && let Some(record) = self.pipeline.next_stored()
        {
            self.advance(record.clone())?;
        }
        Ok(())
    }

    fn advance(&mut self, record: Record) -> Result<(), Fault> {
        let next = self.chain.cursor().at.next(record.hash);
        if next.place == self.reached.place && next != self.reached {
            // Only the running hash is known, so the loss may begin at any place after the state.
            let from = self.resumed_at + 1;
            self.shared
                .lost
                .get_or_init(|| Loss { entries: Vec::new(), unlisted_from: Some(from) });
            let incarnation = self.shared.genesis().incarnation;
            return Err(faults::lost_records(&*self.shared.store, incarnation, from));
        }
        let outcome = self.chain.read(&record);
        let index = self.shared.genesis().index(self.chain.cursor().term, self.chain.place());
        let mut own = self.pipeline.take_own(&record);
        let is_entry = matches!(outcome, RecordOutcome::Entry(_));
        let is_joined = record.header.is_some_and(|header| header.parts > 1);
        let joined = match &outcome {
            RecordOutcome::Entry(entry) if is_joined => Some(entry.clone()),
            _ => None,
        };
        Arc::make_mut(&mut self.window).push(record, is_entry.then_some(index), joined);
        self.attach_failures = 0;
        self.batch.is_due = true;
        self.batch.has_counted |= outcome != RecordOutcome::Void;
        match outcome {
            RecordOutcome::End => {
                let why = "a restore ended the journal before the entry counted";
                self.pipeline.depose(&AppendRejection::Stopped, why);
                let store = &self.shared.store;
                return Err(faults::incarnation_ended(&**store, self.shared.genesis().incarnation));
            }
            RecordOutcome::Claim(reason) => self.leader_changed(Some(reason)),
            RecordOutcome::Entry(entry) => self.deliver(index, entry, own.as_mut()),
            RecordOutcome::Counted | RecordOutcome::Void => {}
        }
        match own {
            // The callers may have been dropped.
            Some(own) => own.reads.into_iter().for_each(|read| _ = read.reply.send(index)),
            None if self.leads() => self.pipeline.displace(),
            None if self.pipeline.has_slots() => self.pipeline.clear(true, &self.not_leader(), ""),
            None => {}
        }
        Ok(())
    }

    fn deliver(&mut self, index: LogIndex, mut entry: Bytes, own: Option<&mut WriteSlot>) {
        // Without a bookmark for its state, a node rereads entries that it has already applied.
        if Some(index) < self.delivered {
            return;
        }
        if Some(index) > self.delivered {
            if let Some(append) = own.and_then(|slot| slot.append.take()) {
                // The applier recognizes its own entries fastest by their address.
                entry = append.entry;
                self.batch.replies.push((append.reply, index));
            }
            self.batch.bytes += entry.len() + size_of::<Delivered>();
            self.batch.entries.push(Delivered { index, entry });
            self.delivered = Some(index);
        }
        self.batch.at_entry = Some(self.bookmark());
    }

    fn leader_changed(&mut self, reason: Option<ClaimReason>) {
        let why = "another node claimed the leadership before the entry counted";
        self.pipeline.depose(&self.not_leader(), why);
        self.write_pause = None;
        self.flush();
        let shared = &self.shared;
        let reason = if self.is_ready { reason } else { None };
        election::leader_changed(shared, reason);
        let leadership = shared.leadership_at(self.chain.cursor());
        if let Some(reason) = reason {
            let leader = leadership.leader.as_ref().map(catga_vocabulary::NodeName::as_str);
            let node = shared.name();
            let term = leadership.term;
            tracing::info!(%node, term, leader, ?reason, "a node has claimed the leadership");
        }
        self.send(ApplyMessage::Leadership(leadership));
    }

    /// The highest place that this node has applied, also before a restart.
    fn applied_place(&self) -> u64 {
        self.shared.genesis().place(self.delivered).max(self.reached.place)
    }

    fn bookmark(&self) -> Bookmark {
        let compare_from = self.reload_from.unwrap_or_else(|| self.window.start());
        Bookmark { applied: self.delivered, cursor: self.chain.cursor().clone(), compare_from }
    }

    /// Sends the batch to the apply thread, and publishes the cursor to the other tasks.
    pub(super) fn flush(&mut self) {
        let place = self.chain.place();
        let applied = self.shared.genesis().place(self.delivered);
        if self.batch.is_due {
            let mut batch = std::mem::take(&mut self.batch);
            batch.place = place;
            let is_whole = !self.chain.is_inside_entry() && place >= applied;
            batch.latest = is_whole.then(|| self.bookmark());
            batch.bytes += size_of::<ApplyMessage>();
            let now = self.shared.host.now();
            let mut view = self.shared.view();
            view.cursor.clone_from(self.chain.cursor());
            view.highest_place = place.max(self.applied_place());
            view.progress_at = now;
            view.error = None;
            if batch.has_counted {
                view.heard_at = now;
            }
            drop(view);
            self.shared.backlog.fetch_add(batch.bytes, Ordering::AcqRel);
            self.send(ApplyMessage::Apply(Box::new(batch)));
        }
        if !self.is_ready && self.reader.is_attached() && place >= self.compared_end.max(1) {
            self.is_ready = true;
            self.send(ApplyMessage::Ready);
        }
    }
}
