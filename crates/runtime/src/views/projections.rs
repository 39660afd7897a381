//! Owns the projections of a node: one task for each, which folds the history into its view in memory.
//!
//! In go the events of the journal and the last checkpoint. Out come the state that `View`s read, the offset that
//! commands and queries wait for, new checkpoints, and the findings of a projection that has stopped.

mod checkpoint_schedule;
mod checkpointer;
mod copies;
mod draft;
mod durable_offset;
mod erased;
mod forced_pace;
mod refolding;
mod restoring;
mod stored_state;
pub(crate) mod view_store;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catga_core::{
    Fault, FaultCode, Offset, Position, Projection, Quarantined, RecordedEvent, ViewCell,
    panic_message,
};
use catga_host::{BoxFuture, Host, Task, timeout};
use catga_journal::observed::Threshold;
use catga_journal::{Journal, Watermark};
use tokio::runtime::{Handle, RuntimeFlavor};

use self::checkpointer::Checkpointer;
pub(crate) use self::copies::ProjectionFiles;
use self::erased::ErasedProjection;
use super::provenance::Provenance;
use crate::base::context::NodeContext;
use crate::base::error_marks;
use crate::base::race::yield_now;
use crate::base::supervisor::{Work, WorkKind};
use crate::command::Commands;
use crate::{Finding, FindingCode, ProjectionStatus, ViewStore};

const LOG_TARGET: &str = "catga_runtime::read::projector";

/// The most events of one read from the journal.
const PAGE: usize = 512;

/// The number of events that are folded under one lock. It bounds the wait of readers.
const CHUNK: usize = 64;

/// A state of this size takes some milliseconds to encode. Folding, and all commands that wait for the
/// view, would stop meanwhile. So it is saved from a copy, and streamed.
fn large_bytes() -> u64 {
    Threshold::LargeState.or(1 << 20) as u64
}

/// The bytes of one read or write of a streamed state.
const BUFFER_BYTES: usize = 64 << 10;

/// How long a stopping node waits for the last checkpoints, enough for some gigabytes.
const FINAL_WRITE_WAIT: Duration = Duration::from_secs(10);

/// The wait before a failed read of the history [is retried](is_retried_read).
pub(crate) const HISTORY_RETRY_WAIT: Duration = Duration::from_millis(100);

/// True if a read of the history that ended in `fault` is retried: a damaged segment is being repaired
/// from another node, or too many files are open.
pub(crate) fn is_retried_read(fault: &Fault) -> bool {
    matches!(fault.code(), FaultCode::HistoryDamaged | FaultCode::Overloaded)
}

/// True if background work waits after such a `fault`. That includes an error of the operating system, such as that of
/// a volume which is not mounted yet.
pub(crate) fn is_outage_of_reads(fault: &Fault) -> bool {
    is_retried_read(fault) || error_marks::is_io(fault)
}

#[derive(Debug, Default)]
pub(crate) struct Projections(pub(crate) Vec<Projector>);

/// Folds events into the view of one projection.
#[derive(Clone)]
pub(crate) struct Projector {
    cell: Arc<dyn ErasedProjection>,
    /// Everything up to here is folded. Closed when the projection is quarantined.
    pub(crate) folded: Arc<Watermark>,
    pub(crate) provenance: Arc<Provenance>,
    /// Set before it runs, if the node stores checkpoints.
    checkpointer: Arc<OnceLock<Arc<Checkpointer>>>,
    /// True while it serves a checkpoint that a copy is going to replace.
    is_refolding: Arc<AtomicBool>,
}

impl Projector {
    pub(crate) fn new<P: Projection>(cell: Arc<ViewCell<P>>) -> Self {
        let provenance = Arc::new(Provenance::of_projection::<P>());
        let (folded, checkpointer, is_refolding) = Default::default();
        Self { cell, folded, provenance, checkpointer, is_refolding }
    }

    pub(crate) fn name(&self) -> &'static str {
        self.provenance.name
    }

    /// Restores the last checkpoint from `store`, which also gets the new ones. Called before
    /// [`run`](Self::run). Blocks.
    async fn resume(
        &self,
        store: ViewStore,
        journal: Arc<dyn Journal>,
        build: Option<u64>,
    ) -> Result<(), Fault> {
        let cell = Arc::clone(&self.cell);
        let provenance = Arc::clone(&self.provenance);
        let opened = Arc::new(Checkpointer::open(cell, store, provenance, journal, build).await?);
        let checkpointer = self.checkpointer.get_or_init(|| opened);
        if let Some(offset) = checkpointer.checkpointed() {
            self.folded.advance(offset);
        }
        Ok(())
    }

    /// Starts to fold, as one of `count` projections.
    ///
    /// A fold that hangs keeps its thread. If such folds could take all workers of the runtime, each gets a thread of
    /// its own, so that the node can still report them. Otherwise commands are spared the switches between threads. A
    /// runtime without workers keeps its folds, since its clock may be paused.
    pub(crate) fn spawn(self, commands: &Arc<Commands>, count: usize) -> Task {
        let is_crowded = Handle::try_current().is_ok_and(|runtime| {
            runtime.runtime_flavor() == RuntimeFlavor::MultiThread
                && runtime.metrics().num_workers() <= count
        });
        let task: BoxFuture<'static, ()> = match self.inherited() {
            Some(checkpointer) => Box::pin(self.run_and_refold(checkpointer, commands.clone())),
            None => Box::pin(self.run(commands.clone())),
        };
        match is_crowded {
            true => commands.node.host.spawn_thread("projection", task),
            false => commands.node.host.spawn("projection", task),
        }
    }

    /// Folds all events until the projection is quarantined or the journal closes.
    async fn run(self, commands: Arc<Commands>) {
        let NodeContext { host, journal, .. } = &*commands.node;
        let releases = &commands.releases;
        let work = commands.node.supervisor.work(WorkKind::Projection, self.name());
        let filter = self.provenance.filter();
        let wants = |event: &RecordedEvent| filter.wants(&event.name);
        let mut check = commands.node.misses.check_of("projection", self.name());
        let mut has_failed = false;
        let at_start = journal.applied().get();
        loop {
            let folded = self.folded.get();
            if !self.wait_for(folded.next(), host, journal).await {
                return;
            }
            let read = async {
                let page = releases.page(&**journal, folded, &filter, PAGE).await?;
                self.provenance.check_page(&**journal, (folded, page.upto), &wants).await?;
                self.provenance.check_names(releases.name_collisions.get(), &page.events);
                Ok::<_, Fault>(page)
            };
            match read.await {
                Ok(page) => {
                    if std::mem::take(&mut has_failed) {
                        work.advanced();
                    }
                    let range = (folded, page.upto);
                    let has_forgotten = self.provenance.forgotten.any(&**journal, range, &wants);
                    check.view_page(&**journal, folded, has_forgotten).await;
                    if let Some(checkpointer) = self.checkpointer.get() {
                        checkpointer.folded(&page.events, page.upto.0 - folded.0);
                    }
                    for (events, upto) in chunks(&page.events, page.upto) {
                        if !self.fold(events, upto, &work) {
                            return;
                        }
                    }
                    // A rebuild must not keep other tasks from this thread.
                    if page.events.len() >= PAGE {
                        yield_now().await;
                    }
                }
                // The start of the node waits for the view, and must end.
                Err(fault)
                    if is_retried_read(&fault)
                        || (is_outage_of_reads(&fault)
                            && (folded >= at_start || !work.is_stalled())) =>
                {
                    has_failed = true;
                    host.sleep(work.failed(&fault)).await;
                }
                Err(fault) => {
                    let position = commands.node.position(folded.next());
                    return self.quarantine(position, fault.to_string());
                }
            }
        }
    }

    /// Waits until the journal has applied `offset`, and writes a checkpoint when one is due. Returns false
    /// if the journal has closed.
    async fn wait_for(
        &self,
        offset: Offset,
        host: &Arc<dyn Host>,
        journal: &Arc<dyn Journal>,
    ) -> bool {
        if let Some(checkpointer) = self.checkpointer.get() {
            while let Some(wait) = checkpointer.wait(host.now()) {
                let more = journal.applied().reach(offset);
                if wait.is_zero() {
                    checkpointer.save(host).await;
                } else if let Ok(is_open) = timeout(&**host, wait, more).await {
                    return is_open;
                }
            }
        }
        journal.applied().reach(offset).await
    }

    /// Folds one chunk. Returns false if that failed and the projection is quarantined.
    fn fold(&self, events: &[RecordedEvent], upto: Offset, work: &Work) -> bool {
        let first = events.first().map(|event| event.meta.position);
        // While the attempt runs, the supervisor reports a fold that hangs.
        let _attempt = match first.map(|first| work.begin(first.offset.0)).transpose() {
            Ok(attempt) => attempt,
            Err(crashed) => {
                self.quarantine(first.unwrap_or_default(), format!("in its fold, {crashed}"));
                return false;
            }
        };
        // Unwind safe, since a quarantined view is never read again.
        let folded = work.time(|| catch_unwind(AssertUnwindSafe(|| self.cell.fold(events, upto))));
        match folded {
            Ok(Ok(())) => {
                self.folded.advance(upto);
                return true;
            }
            Ok(Err((position, reason))) => self.quarantine(position, reason),
            Err(panic) => {
                let reason = format!("its fold panicked: {}", panic_message(&*panic));
                self.quarantine(first.unwrap_or_default(), reason);
            }
        }
        false
    }

    fn quarantine(&self, position: Position, reason: String) {
        tracing::error!(target: LOG_TARGET, projection = self.name(), %position, reason, "projection quarantined");
        self.cell.quarantine(Quarantined { projection: self.name(), position, reason });
        self.folded.close();
    }
}

/// Splits a page into chunks of about [`CHUNK`] events, each with the offset that it reaches. An effect is
/// never split.
fn chunks(
    events: &[RecordedEvent],
    upto: Offset,
) -> impl Iterator<Item = (&[RecordedEvent], Offset)> {
    let mut unread = Some(events);
    std::iter::from_fn(move || {
        let rest = unread.take()?;
        if rest.len() <= CHUNK {
            return Some((rest, upto));
        }
        let last = rest[CHUNK - 1].meta.position.offset;
        let cut =
            CHUNK + rest[CHUNK..].iter().take_while(|e| e.meta.position.offset == last).count();
        unread = Some(&rest[cut..]);
        Some((&rest[..cut], last))
    })
}

/// Restores all `projectors` from their checkpoints in `store`, each on a thread of its own, since reading
/// blocks.
pub(crate) async fn resume(
    projectors: &[Projector],
    host: &Arc<dyn Host>,
    store: &ViewStore,
    journal: &Arc<dyn Journal>,
) -> Result<(), Fault> {
    let mut tasks = Vec::new();
    let failure = Arc::new(OnceLock::new());
    for projector in projectors {
        let projector = projector.clone();
        let store = store.clone();
        let journal = journal.clone();
        let machine = host.clone();
        let failure = failure.clone();
        let task = async move {
            if let Err(fault) = projector.resume(store, journal, machine.executable_hash()).await {
                failure.get_or_init(|| fault);
            }
        };
        tasks.push(host.spawn_thread("resume", Box::pin(task)));
    }
    let names: Vec<_> = projectors.iter().map(Projector::name).collect();
    let others = store.clone();
    let list = async move {
        // Kept, since another release of the program may use them.
        for file in others.others(&names) {
            tracing::debug!(target: LOG_TARGET, file, "ignoring the checkpoint of an unknown projection");
        }
    };
    tasks.push(host.spawn_thread("resume", Box::pin(list)));
    for task in tasks {
        task.await;
    }
    failure.get().cloned().map_or(Ok(()), Err)
}

impl Projections {
    /// Waits until all have folded everything up to `offset`, except those that are quarantined.
    pub(crate) async fn reach(&self, offset: Offset) {
        for projector in &self.0 {
            let _ = projector.folded.reach(offset).await;
        }
    }

    /// Writes the last checkpoints, once the projections have stopped.
    pub(crate) async fn finish(&self, host: &Arc<dyn Host>) {
        let mut tasks: Vec<_> =
            self.0.iter().filter_map(|it| it.checkpointer.get()?.finish(host)).collect();
        let written = async {
            for task in &mut tasks {
                task.await;
            }
        };
        if timeout(&**host, FINAL_WRITE_WAIT, written).await.is_ok() {
            return;
        }
        tracing::warn!(target: LOG_TARGET,
            "the last checkpoints were not written within {FINAL_WRITE_WAIT:?}; the next start \
             folds more events"
        );
        // A write in progress continues, which is safe, since it replaces the old file atomically.
        tasks.iter().for_each(Task::abort);
    }

    pub(crate) fn status(&self, journal: &dyn Journal) -> Vec<ProjectionStatus> {
        let applied = journal.applied().get();
        let status = |projector: &Projector| {
            let offset = projector.folded.get();
            ProjectionStatus {
                name: projector.provenance.name,
                version: projector.provenance.version,
                position: Position { incarnation: journal.incarnation(), partition: 0, offset },
                behind: applied.0.saturating_sub(offset.0),
                checkpointed: projector.checkpointer.get().and_then(|it| it.checkpointed()),
                quarantined: projector.cell.quarantined().cloned(),
            }
        };
        self.0.iter().map(status).collect()
    }

    /// The name of each projection with a checkpoint, and the size of that.
    pub(crate) fn sizes(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.0.iter().filter_map(|it| Some((it.name(), it.checkpointer.get()?.bytes()?)))
    }

    pub(crate) fn warnings(&self) -> Vec<Finding> {
        let mut found = Vec::new();
        for projector in &self.0 {
            if let Some(Quarantined { projection, position, reason }) = projector.cell.quarantined()
            {
                let message = format!(
                    "projection `{projection}` stopped at {position}: {reason}; correct the fold and restart the node"
                );
                let finding = FindingCode::ProjectionStopped.finding(message);
                found.push(finding.with("projection", projection));
            } else if let Some(checkpointer) = projector.checkpointer.get() {
                found.extend(checkpointer.warning());
            }
        }
        self.0.iter().for_each(|projector| found.extend(projector.refolding()));
        self.0.iter().for_each(|projector| projector.provenance.add_findings(&mut found));
        found
    }
}

catga_host::debug_fields!(Projector { folded, .. });

#[cfg(test)]
mod tests {
    use catga_core::{EventMeta, StreamName, Timestamp};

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
