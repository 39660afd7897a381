//! The task that reads and writes the tape. It owns the chain and the pipeline, and passes the
//! entries that count to the apply thread.

mod end_check;

use std::future::poll_fn;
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
use futures_util::stream::FuturesUnordered;
use tokio::sync::{mpsc, oneshot};

use self::end_check::EndCheck;
use crate::apply::BACKLOG_BYTES_MAX;
use crate::attach::{AttachAttempt, AttachError, AttachedTape};
use crate::chain::{Chain, ClaimReason, RecordOutcome};
use crate::data_dir::Loss;
use crate::format::bookmark::Bookmark;
use crate::format::record::{Point, Record};
use crate::messages::{ApplyBatch, ApplyMessage, Claim, DriverMessage};
use crate::open::LIMIT_BYTES_MIN;
use crate::pipeline::{Pipeline, WriteCall, WriteSlot};
use crate::shared::TapeShared;
use crate::window::Window;
use crate::{Records, StoreError, WriteError, election, faults, snapshots};

/// How often the driver repeats its steps before it yields to other tasks.
const TURNS_MAX: usize = 8;

/// The most records that are read before the driver serves its callers again.
const RECORDS_PER_TURN: usize = 256;

const REATTACH: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(500));

pub(crate) struct Driver {
    shared: Arc<TapeShared>,
    commands: mpsc::UnboundedReceiver<DriverMessage>,
    chain: Chain,
    /// Shared only with an `AttachAttempt`, during which the chain does not advance.
    window: Arc<Window>,
    reload_from: Option<Point>,
    reader: ReaderState,
    /// The place of the bookmark.
    resumed_at: u64,
    /// The last place that the reader returned. This node's acknowledged writes advance the chain beyond it.
    read_place: u64,
    /// The end of the tape when the window was last compared with it.
    compared_end: u64,
    /// The failed attempts to attach since a record was read.
    attach_failures: u32,
    /// When the tape was first seen truncated, and its last place. Set only if this node cannot rewrite the lost
    /// records.
    short_since: Option<(Duration, u64)>,
    /// The last entry that was applied or sent to the applier.
    delivered: Option<LogIndex>,
    /// The last entry that an earlier process has applied. The tape must still have it.
    reached: Point,
    /// True once the tape was read up to its end at the start.
    is_ready: bool,
    /// The next batch for the apply thread.
    batch: ApplyBatch,
    pipeline: Pipeline,
    writes: FuturesUnordered<BoxFuture<'static, WriteResult>>,
    drain: Option<Drain>,
    end_check: Option<EndCheck>,
    claim: Option<Claim>,
    write_pause: Option<(Duration, Option<oneshot::Sender<u64>>)>,
    /// The time until which a shutdown waits for the records in flight.
    stop_at: Option<Duration>,
    timer: Option<(Duration, BoxFuture<'static, ()>)>,
}

enum ReaderState {
    Detached,
    Attaching(BoxFuture<'static, Result<AttachedTape, AttachError>>),
    /// The records after the node's state are not on the tape, so the node installs a peer's snapshot.
    Installing(BoxFuture<'static, Result<Bookmark, Fault>>),
    Attached(Records),
}

/// The wait for the end of the tape, after records were abandoned.
enum Drain {
    Asking(BoxFuture<'static, u64>),
    Reading(u64),
}

/// The result of a [`WriteCall`].
struct WriteResult {
    number: u64,
    first: u64,
    result: Result<(), WriteError>,
}

impl Driver {
    /// A driver that resumes reading at `bookmark`, and delivers the entries after `applied`.
    pub(crate) fn new(
        shared: Arc<TapeShared>,
        commands: mpsc::UnboundedReceiver<DriverMessage>,
        bookmark: &Bookmark,
        applied: Option<LogIndex>,
        reached: Point,
    ) -> Self {
        let mut driver = Self {
            commands,
            chain: Chain::resume(bookmark.cursor.clone()),
            window: Arc::new(Window::new(bookmark.cursor.at, 0)),
            reload_from: None,
            reader: ReaderState::Detached,
            resumed_at: 0,
            read_place: 0,
            compared_end: 0,
            attach_failures: 0,
            short_since: None,
            delivered: applied,
            reached,
            is_ready: false,
            batch: ApplyBatch::default(),
            pipeline: Pipeline::new(shared.address().clone(), shared.tape().properties()),
            writes: FuturesUnordered::new(),
            drain: None,
            end_check: None,
            claim: None,
            write_pause: None,
            stop_at: None,
            timer: None,
            shared,
        };
        driver.resume(bookmark);
        driver
    }

    /// Runs until a shutdown or a failure. Every pending caller is then answered, here or by the apply thread.
    pub(crate) async fn run(mut self) {
        let failure = poll_fn(|cx| self.poll(cx)).await.err();
        if let Some(fault) = &failure {
            tracing::error!(node = %self.shared.name(), %fault, "the log has stopped");
        }
        self.shared.view().has_stopped = true;
        self.flush();
        let why = "the log stopped before the entry counted";
        self.pipeline.clear(true, &AppendRejection::Stopped, why);
        self.commands.close();
        while let Ok(command) = self.commands.try_recv() {
            if let DriverMessage::Append(append) = command {
                append.fail(&AppendRejection::Stopped, why);
            }
        }
        self.send(ApplyMessage::Stop(failure));
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Fault>> {
        for _ in 0..TURNS_MAX {
            let now = self.shared.host.now();
            self.poll_commands(cx, now)?;
            self.poll_writes(cx, now);
            self.deliver_stored()?;
            let mut is_busy = self.poll_reader(cx, now)?;
            self.flush();
            self.poll_end_check(cx, now);
            is_busy |= self.poll_drain(cx, now);
            is_busy |= self.start_writes(now);
            self.expire(now);
            self.publish_wait(now);
            if self.stop_at.is_some_and(|at| at <= now || !self.pipeline.has_slots()) {
                return Poll::Ready(Ok(()));
            }
            if !self.poll_timer(cx, now) && !is_busy {
                return Poll::Pending;
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    fn poll_commands(&mut self, cx: &mut Context<'_>, now: Duration) -> Result<(), Fault> {
        while let Poll::Ready(Some(command)) = self.commands.poll_recv(cx) {
            let accepts = self.leads() && self.stop_at.is_none();
            match command {
                DriverMessage::Append(append)
                    if accepts && append.term == self.chain.cursor().term =>
                {
                    self.pipeline.push_append(append)
                }
                DriverMessage::Append(append) if self.stop_at.is_some() => {
                    append.fail(&AppendRejection::Stopped, "");
                }
                DriverMessage::Append(append) => append.fail(&self.not_leader(), ""),
                DriverMessage::Read(read) if accepts => self.pipeline.push_read(read),
                DriverMessage::Barrier if accepts => self.pipeline.request_barrier(),
                DriverMessage::PauseWrites(until, reply) if accepts => {
                    self.write_pause = Some((until, Some(reply)))
                }
                DriverMessage::Claim(claim) if !self.leads() && !self.pipeline.has_slots() => {
                    self.claim = Some(claim);
                }
                DriverMessage::Recheck(why) if self.reader.is_attached() => {
                    self.reattach(why.to_owned());
                }
                DriverMessage::Fail(fault) => return Err(fault),
                DriverMessage::Stop => {
                    self.stop_at.get_or_insert(now + self.shared.options.timing.answer_timeout);
                    let why = "the log stopped before the entry counted";
                    self.pipeline.reject_queued(&AppendRejection::Stopped, why);
                }
                DriverMessage::Read(_)
                | DriverMessage::PauseWrites(..)
                | DriverMessage::Claim(_) => {}
                DriverMessage::Barrier | DriverMessage::Recheck(_) | DriverMessage::Wake => {}
            }
        }
        Ok(())
    }

    fn expire(&mut self, now: Duration) {
        if self.pipeline.deadline().is_some_and(|deadline| deadline <= now) {
            let why = self.shared.obstacle(&self.shared.view());
            self.pipeline.expire(now, &why);
        }
    }

    fn publish_wait(&self, now: Duration) {
        let is_idle = self.pipeline.is_idle() && self.end_check.is_none();
        let is_waiting = !self.reader.is_attached() || !is_idle;
        let mut view = self.shared.view();
        view.waiting_since = is_waiting.then(|| view.waiting_since.unwrap_or(now));
    }

    /// True if the timer has fired. A running timer is replaced only for an earlier deadline, so that a steady load
    /// does not start a timer for each append.
    fn poll_timer(&mut self, cx: &mut Context<'_>, now: Duration) -> bool {
        let write_pause = self.write_pause.as_ref().map(|(until, _)| *until);
        let times = [self.pipeline.deadline(), self.pipeline.retry_at(), write_pause, self.stop_at];
        if let Some(next) = times.into_iter().flatten().filter(|at| *at > now).min()
            && self.timer.as_ref().is_none_or(|(at, _)| next < *at)
        {
            self.timer = Some((next, self.shared.host.sleep(next - now)));
        }
        self.timer.take_if(|(_, sleep)| sleep.as_mut().poll(cx).is_ready()).is_some()
    }

    fn leads(&self) -> bool {
        self.shared.leads_at(self.chain.cursor())
    }

    fn not_leader(&self) -> AppendRejection {
        let leadership = self.shared.leadership_at(self.chain.cursor());
        AppendRejection::NotLeader { term: leadership.term, leader: leadership.leader }
    }

    fn send(&self, work: ApplyMessage) {
        // The apply thread has ended if it failed. It then stops the driver.
        let _ = self.shared.work.send(work);
    }

    /// Resumes reading at `bookmark`.
    fn resume(&mut self, bookmark: &Bookmark) {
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
    fn poll_reader(&mut self, cx: &mut Context<'_>, now: Duration) -> Result<bool, Fault> {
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

    fn reattach(&mut self, why: String) {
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
    fn has_room(&self) -> bool {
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
    fn deliver_stored(&mut self) -> Result<(), Fault> {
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
    fn flush(&mut self) {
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

    fn poll_writes(&mut self, cx: &mut Context<'_>, now: Duration) {
        while let Poll::Ready(Some(written)) = self.writes.poll_next_unpin(cx) {
            let WriteResult { number, first, result } = written;
            if let Err(WriteError::Rejected(StoreError::Full(why) | StoreError::Unusable(why))) =
                &result
            {
                self.shared.view().note_rejection(first, why);
                self.update_record_limit();
            }
            self.pipeline.written(number, &result, now);
            let Err(error) = result else { continue };
            tracing::debug!(node = %self.shared.name(), %error, "a write failed");
            if error != WriteError::Taken {
                self.shared.view().error = Some(error.to_string());
            }
            if !self.leads() {
                // A claim is not retried, since its reason may no longer hold. The failed write may still count.
                self.pipeline.clear(true, &self.not_leader(), "");
            }
        }
    }

    /// Sends all writes that are due, or a check of the end. True if there were any.
    fn start_writes(&mut self, now: Duration) -> bool {
        self.write_pause.take_if(|(until, _)| *until <= now);
        if !self.reader.is_attached() {
            self.claim = None;
            return false;
        }
        self.start_claim();
        if let Some((_, reply)) = &mut self.write_pause
            && let Some(reply) = reply.take_if(|_| !self.pipeline.has_slots())
        {
            // The caller may have been dropped.
            let _ = reply.send(self.chain.place());
        }
        let may_build = self.leads() && self.write_pause.is_none() && self.has_room();
        let has_started_check = may_build && self.start_end_check();
        // Reads that arrive during a check wait for the next one, and get no barrier.
        let may_build = may_build && (self.end_check.is_none() || self.pipeline.has_entries());
        if !self.pipeline.is_idle() {
            self.update_record_limit();
        }
        let before = self.writes.len();
        while let Some(write) = self.pipeline.next_write(self.chain.cursor(), may_build, now) {
            let WriteCall { number, first, records } = write;
            let written = self.shared.tape().write(first, records);
            self.writes.push(Box::pin(async move {
                WriteResult { number, first, result: written.await }
            }));
        }
        has_started_check || self.writes.len() > before
    }

    /// Follows the limit of the server, which an operator may change at any time.
    fn update_record_limit(&mut self) {
        let limit = self.shared.tape().properties().record_bytes_max;
        self.pipeline.set_record_bytes_max(limit.max(LIMIT_BYTES_MIN));
    }

    /// Builds the claim record once the node has read far enough. Drops a claim that has counted, failed or become
    /// obsolete.
    fn start_claim(&mut self) {
        let Some(claim) = &mut self.claim else { return };
        if self.pipeline.has_slots() {
            return;
        }
        let cursor = self.chain.cursor();
        let is_alive = claim.last_counted.is_some_and(|last| last != cursor.last_counted);
        if claim.term != cursor.term || is_alive || self.stop_at.is_some() {
            self.claim = None;
        } else if cursor.at.place >= claim.end {
            self.pipeline.push_claim(cursor, claim.reason);
            // No term matches, so the claim ends with its record.
            claim.term = u64::MAX;
        }
    }

    /// True if the drain has finished, so that the pipeline builds records again.
    fn poll_drain(&mut self, cx: &mut Context<'_>, now: Duration) -> bool {
        if !self.pipeline.needs_end(now) {
            self.drain = None;
            return false;
        }
        let shared = &self.shared;
        let drain = self.drain.get_or_insert_with(|| {
            let shared = Arc::clone(shared);
            Drain::Asking(Box::pin(async move {
                loop {
                    match shared.tape().ends().await {
                        Ok(ends) => return ends.last,
                        Err(error) => shared.view().error = Some(error.to_string()),
                    }
                    shared.host.sleep(shared.options.timing.heartbeat_interval).await;
                }
            }))
        });
        if let Drain::Asking(end) = drain
            && let Poll::Ready(end) = end.as_mut().poll(cx)
        {
            shared.tape().announce(end);
            *drain = Drain::Reading(end);
        }
        let is_drained = matches!(drain, Drain::Reading(end) if *end <= self.chain.place());
        if is_drained {
            self.drain = None;
            self.pipeline.drained();
        }
        is_drained
    }
}

impl ReaderState {
    fn is_attached(&self) -> bool {
        matches!(self, Self::Attached(_))
    }
}
