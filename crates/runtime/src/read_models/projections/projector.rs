//! The task of one projection: reads the journal page by page, and folds the events into the state in memory.
//!
//! Between two pages, the task begins a checkpoint if one is due. If a fold fails or panics, or the events cannot be
//! read, the projection is *quarantined*: the task ends, and all reads of the view fail until the node restarts.
//!
//! After a restart, a projection folds the events that follow its checkpoint, so retention must not forget those. If
//! retention wants to forget up to offset 900, the checkpoint is at 500, and the projection has events in between, a
//! new checkpoint is forced.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use catga_host::{BoxFuture, Host, Task, timeout};
use catga_journal::{Journal, Watermark};
use catga_vocabulary::{
    Fault, Offset, Position, Projection, Quarantined, RecordedEvent, ViewCell, panic_message,
};
use tokio::runtime::{Handle, RuntimeFlavor};

use super::checkpointer::Checkpointer;
use super::erased::{ErasedProjection, FailedFold};
use super::view_store::ViewStore;
use super::{PAGE, is_outage_of_reads};
use crate::StartFault;
use crate::base::context::NodeContext;
use crate::base::race::yield_now;
use crate::base::supervisor::{Work, WorkKind};
use crate::command::Commands;
use crate::history::is_retried_read;
use crate::read_models::provenance::Provenance;

/// About how many events are folded each time the state is locked. This limits how long the view's readers wait.
const CHUNK: usize = 64;

/// Folds events into the view of one projection. All clones share the same view.
#[derive(Clone)]
pub(crate) struct Projector {
    /// The state that the program's `View`s read.
    pub(super) cell: Arc<dyn ErasedProjection>,
    /// The offset up to which all events are folded. It is closed when the projection is quarantined, which wakes the
    /// commands and queries that wait for it.
    pub(crate) folded: Arc<Watermark>,
    pub(crate) provenance: Arc<Provenance>,
    /// Set by [`resume`](Self::resume), before folding begins. It stays empty on a node that stores no checkpoints.
    pub(super) checkpointer: Arc<OnceLock<Arc<Checkpointer>>>,
    /// True while the node serves a state that another executable has folded. Meanwhile, this executable [folds all
    /// events again](super::refolding) into a second state, which will replace the served one.
    pub(super) is_refolding: Arc<AtomicBool>,
}

impl Projector {
    pub(crate) fn new<P: Projection>(cell: Arc<ViewCell<P>>) -> Self {
        let mut provenance = Provenance::of_projection::<P>();
        provenance.flaw = cell.flaw();
        Self {
            cell,
            provenance: Arc::new(provenance),
            folded: Arc::default(),
            checkpointer: Arc::default(),
            is_refolding: Arc::default(),
        }
    }

    pub(crate) fn name(&self) -> &'static str {
        self.provenance.name
    }

    /// The offset of the last checkpoint on disk, if there is one.
    pub(super) fn checkpointed(&self) -> Option<Offset> {
        self.checkpointer.get()?.checkpointed()
    }

    /// Restores the last checkpoint from `store`, and makes the projector write its new checkpoints there. `build` is
    /// the hash of this executable. Called before [`spawn`](Self::spawn). Blocks.
    pub(super) async fn resume(
        &self,
        store: ViewStore,
        journal: Arc<dyn Journal>,
        build: Option<u64>,
    ) -> Result<(), StartFault> {
        let cell = Arc::clone(&self.cell);
        let provenance = Arc::clone(&self.provenance);
        let opened = Arc::new(Checkpointer::open(cell, store, provenance, journal, build).await?);
        let checkpointer = self.checkpointer.get_or_init(|| opened);
        if let Some(offset) = checkpointer.checkpointed() {
            self.folded.advance(offset);
        }
        Ok(())
    }

    /// Starts the task that folds. `projection_count` is the number of projections on this node.
    pub(crate) fn spawn(self, commands: &Arc<Commands>, projection_count: usize) -> Task {
        // A fold that hangs blocks its thread. If the runtime has no more workers than there are projections, hanging
        // folds could block every worker, and the node could not even report them. In that case, give each projection
        // its own thread.
        //
        // Otherwise run the task on the runtime, which saves thread switches for the commands that wait for the view.
        // Always do so on a single-threaded runtime, since a test may have paused that runtime's clock.
        let needs_thread = Handle::try_current().is_ok_and(|runtime| {
            runtime.runtime_flavor() == RuntimeFlavor::MultiThread
                && runtime.metrics().num_workers() <= projection_count
        });
        let task: BoxFuture<'static, ()> = match self.checkpointer_if_inherited() {
            Some(checkpointer) => Box::pin(self.run_and_refold(checkpointer, commands.clone())),
            None => Box::pin(self.run(commands.clone())),
        };

        if needs_thread {
            commands.node.host.spawn_thread("projection", task)
        } else {
            commands.node.host.spawn("projection", task)
        }
    }

    /// Folds all events until the projection is quarantined or the journal closes.
    pub(super) async fn run(self, commands: Arc<Commands>) {
        let NodeContext { host, journal, .. } = &*commands.node;
        let releases = &commands.releases;
        let work = commands.node.supervisor.work(WorkKind::Projection, self.name());
        let filter = self.provenance.filter();
        let wants = |event: &RecordedEvent| filter.wants(&event.name);
        let mut miss_check = commands.node.misses.check_for_reader("projection", self.name());
        let mut has_read_failed = false;
        let applied_at_start = journal.applied().get();

        loop {
            let folded = self.folded.get();
            let is_journal_open = self.wait_for(folded.next(), host, journal).await;
            if !is_journal_open {
                return;
            }

            let read_page = async {
                let page = releases.page(&**journal, folded, &filter, PAGE).await?;
                // Mark the view as incomplete if one of its events in this range is forgotten.
                self.provenance.check_page(&**journal, (folded, page.upto), &wants).await?;
                Ok::<_, Fault>(page)
            };
            let page = match read_page.await {
                Ok(page) => page,
                Err(fault) => {
                    let has_caught_up = folded >= applied_at_start;
                    if !should_retry_read(&fault, has_caught_up, &work) {
                        let position = commands.node.position(folded.next());
                        self.quarantine(position, fault.to_string());
                        return;
                    }
                    has_read_failed = true;
                    host.sleep(work.failed(&fault)).await;
                    continue;
                }
            };
            if std::mem::take(&mut has_read_failed) {
                // Tells the supervisor that the outage has ended.
                work.advanced();
            }

            let range = (folded, page.upto);
            let has_forgotten = self.provenance.forgotten.any(&**journal, range, &wants);
            miss_check.view_page(&**journal, folded, has_forgotten).await;
            if let Some(checkpointer) = self.checkpointer.get() {
                checkpointer.note_folded(&page.events, page.upto.0 - folded.0);
            }
            for (events, upto) in chunks(&page.events, page.upto) {
                if !self.fold_chunk(events, upto, &work) {
                    // The projection is quarantined.
                    return;
                }
            }

            // Yield after a full page. During a rebuild the next page is always ready, so this loop would otherwise
            // starve the other tasks on its thread.
            if page.events.len() >= PAGE {
                yield_now().await;
            }
        }
    }

    /// Waits until the journal has applied `offset`, and meanwhile begins each checkpoint that becomes due. Returns
    /// false if the journal has closed.
    async fn wait_for(
        &self,
        offset: Offset,
        host: &Arc<dyn Host>,
        journal: &Arc<dyn Journal>,
    ) -> bool {
        if let Some(checkpointer) = self.checkpointer.get() {
            while let Some(until_due) = checkpointer.time_until_due(host.now()) {
                let applied = journal.applied().reach(offset);
                if until_due.is_zero() {
                    checkpointer.begin_scheduled(host).await;
                } else if let Ok(is_open) = timeout(&**host, until_due, applied).await {
                    return is_open;
                }
            }
        }
        // No checkpoint can become due before more events are folded.
        journal.applied().reach(offset).await
    }

    /// Folds `events`, and advances the view to `upto`. After a failure, quarantines the projection and returns false.
    fn fold_chunk(&self, events: &[RecordedEvent], upto: Offset, work: &Work) -> bool {
        let first = events.first().map(|event| event.meta.position);
        // Register the fold with the supervisor as an attempt, so that it is reported if it hangs. `begin` fails if the
        // process has crashed in this same fold at several starts in a row.
        let _attempt = match first.map(|first| work.begin(first.offset.0)).transpose() {
            Ok(attempt) => attempt,
            Err(crashed) => {
                self.quarantine(first.unwrap_or_default(), format!("in its fold, {crashed}"));
                return false;
            }
        };

        // This is unwind safe, since a quarantined view is never read again.
        let outcome = work.time(|| catch_unwind(AssertUnwindSafe(|| self.cell.fold(events, upto))));
        match outcome {
            Ok(Ok(())) => {
                self.folded.advance(upto);
                true
            }
            Ok(Err(FailedFold { position, reason })) => {
                self.quarantine(position, reason);
                false
            }
            Err(panic) => {
                let reason = format!("its fold panicked: {}", panic_message(&*panic));
                self.quarantine(first.unwrap_or_default(), reason);
                false
            }
        }
    }

    /// Makes all later reads of the view fail, and wakes the commands and queries that wait for it.
    fn quarantine(&self, position: Position, reason: String) {
        tracing::error!(projection = self.name(), %position, reason, "projection quarantined");
        self.cell.quarantine(Quarantined { projection: self.name(), position, reason });
        self.folded.close();
    }

    /// Returns the offset up to which this projection would need no events after a restart. Retention wants to forget
    /// the events up to `needed`. If the offset falls short of that, this first tries to raise it by forcing a
    /// checkpoint. The result may be less or greater than `needed`.
    ///
    /// If the projection does not support checkpoints, the offset folded in memory takes the place of the checkpoint's
    /// offset.
    pub(crate) async fn checkpoint_upto(
        &self,
        needed: Offset,
        host: &Arc<dyn Host>,
        journal: &Arc<dyn Journal>,
    ) -> Result<Offset, Fault> {
        // Moves an offset forward over the events that do not concern this projection. The search stops once it has
        // reached `needed`, but it reads whole pages, so the result may lie beyond `needed`.
        let skip_unrelated = |offset| self.provenance.forgettable_upto(&**journal, offset, needed);

        let checkpointer = self.checkpointer.get();
        let Some(checkpointer) = checkpointer.filter(|checkpointer| checkpointer.is_supported())
        else {
            return skip_unrelated(self.folded.get()).await;
        };

        let synced = checkpointer.synced();
        let is_from_earlier_process =
            checkpointer.checkpointed().is_some_and(|offset| offset > synced);
        let durable = if is_from_earlier_process {
            // Do not count a checkpoint from an earlier process until this process has written it again. The earlier
            // process may have failed to sync the file, and after a failed sync, a second one does not make the data
            // durable.
            synced
        } else {
            // If the events after the checkpoint cannot be read, stay at its offset instead of failing. The new
            // checkpoint that is forced below can move past those events.
            skip_unrelated(synced).await.unwrap_or(synced)
        };

        let would_checkpoint_help =
            durable < needed && self.folded.get() > durable && self.cell.quarantined().is_none();
        if !would_checkpoint_help {
            return Ok(durable);
        }
        checkpointer.force(host).await;
        skip_unrelated(checkpointer.synced()).await
    }
}

catga_host::debug_fields!(Projector { folded, .. });

/// True if the projector repeats a read of the journal that has failed with `fault`.
///
/// An error of the operating system is retried without limit only after the view has caught up with the journal. Until
/// then the node's start is waiting for the view and must not hang, so the retries end once the supervisor considers
/// `work` stalled.
fn should_retry_read(fault: &Fault, has_caught_up: bool, work: &Work) -> bool {
    is_retried_read(fault) || (is_outage_of_reads(fault) && (has_caught_up || !work.is_stalled()))
}

/// Splits a page that ends at `upto` into chunks of about [`CHUNK`] events. Each chunk comes with the offset that the
/// view has reached after folding it.
///
/// The events of one effect stay in one chunk, so that no reader sees half of an effect.
fn chunks(
    events: &[RecordedEvent],
    upto: Offset,
) -> impl Iterator<Item = (&[RecordedEvent], Offset)> {
    let mut unread = Some(events);
    std::iter::from_fn(move || {
        let rest = unread.take()?;
        if rest.len() <= CHUNK {
            // The last chunk may be empty. It still advances the view to the end of the page.
            return Some((rest, upto));
        }

        let last_offset = rest[CHUNK - 1].meta.position.offset;
        let is_of_last_effect = |event: &&RecordedEvent| event.meta.position.offset == last_offset;
        let chunk_len = CHUNK + rest[CHUNK..].iter().take_while(is_of_last_effect).count();
        unread = Some(&rest[chunk_len..]);
        Some((&rest[..chunk_len], last_offset))
    })
}

#[cfg(test)]
mod tests {
    use catga_vocabulary::{EventMeta, StreamName, Timestamp};

    use super::*;

    fn event(offset: u64) -> RecordedEvent {
        let position = Position { offset: Offset(offset), ..Position::default() };
        let stream = StreamName::new("s", "1");
        RecordedEvent {
            name: "e".into(),
            schema: 1,
            payload: Default::default(),
            tags: [].into(),
            meta: EventMeta::new(position, stream, offset, Timestamp::default()),
        }
    }

    #[test]
    fn an_effect_is_never_split() {
        // 60 effects of one event, then one of ten, then one more.
        let mut events: Vec<_> = (1..=60).map(event).collect();
        events.extend((0..10).map(|_| event(61)));
        events.push(event(62));
        let chunks = chunks(&events, Offset(70));
        let lens: Vec<_> = chunks.map(|(events, upto)| (events.len(), upto.0)).collect();
        assert_eq!(lens, [(70, 61), (1, 70)]);
    }

    #[test]
    fn a_page_without_events_still_has_an_offset() {
        assert_eq!(Vec::from_iter(chunks(&[], Offset(9))), [(&[][..], Offset(9))]);
    }
}
