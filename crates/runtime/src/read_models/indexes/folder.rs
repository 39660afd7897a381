//! The task that folds the journal into the store of a [generation](super::generation).
//!
//! It folds one [window](super::window) after another, stream by stream. If the changed states do not fit into memory,
//! it writes them in *parts*. Each part but the last leaves the offset of the store as it is, and notes how far the
//! window is done. The next part continues there, even after a restart. Lists read the last whole window meanwhile.

use std::sync::atomic::Ordering;
use std::time::Duration;

use catga_host::timeout;
use catga_vocabulary::{Fault, Offset};

use super::batch::Batch;
use super::generation::Generation;
use super::layout::BegunWindow;
use super::saves::SAVE_EFFECTS;
use super::window::{PAGE, Window};
use crate::base::race::{unless, yield_now};
use crate::base::supervisor::{Work, WorkKind};
use crate::command::Commands;
use crate::command::admission::TableGate;
use crate::read_models::tables::LagLimit;

/// How long new events are gathered, unless a query needs them. Larger batches cost less for each event.
const GATHER_TIME: Duration = Duration::from_millis(50);

/// While no list is read and events keep coming, they are gathered for this long, and then sorted only once.
const BULK_TIME: Duration = Duration::from_secs(1);

/// Such gathering also ends at this size of the window, since the next list waits until all of it is folded.
const BULK_BYTES: usize = 4 << 20;

/// After a list, or after a slow batch, nothing is gathered in bulk for this long.
const PROMPT_TIME: Duration = Duration::from_secs(10);

/// How long a batch should take at most. Commands are slowed at a lag of two, for which a list can still wait.
const BATCH_TIME: Duration = Duration::from_millis(250);

/// Folds for one generation.
pub(super) struct Folder<'a> {
    generation: &'a Generation,
    commands: &'a Commands,
    work: Work,
    /// The events that were read, and are not folded yet.
    window: Window,
    /// Until this time, events are gathered only for [`GATHER_TIME`].
    prompt_until: Duration,
}

impl<'a> Folder<'a> {
    pub(super) fn new(generation: &'a Generation, commands: &'a Commands) -> Self {
        let name = generation.definition.indexing.name;
        let work = commands.node.supervisor.work(WorkKind::Projection, name);
        let window = Window::after(generation.folded.get());
        Self { generation, commands, work, window, prompt_until: Duration::ZERO }
    }

    /// Folds until the store is at most one page behind the journal, or the generation is retired.
    pub(super) async fn catch_up(mut self) {
        let generation = self.generation;
        let applied = self.commands.node.journal.applied();
        let catch_up = async {
            let effects = applied.get().0.saturating_sub(generation.folded.get().0);
            if effects > 2 * SAVE_EFFECTS {
                let name = generation.definition.indexing.name;
                tracing::info!(name, effects, "building indexes; `/health` has the progress");
            }
            self.note_failed_streams().await;
            loop {
                self.fold_upto(applied.get()).await;
                if applied.get().0 <= generation.folded.get().0 + PAGE as u64 {
                    break;
                }
            }
            generation.end_build();
        };
        generation.until_retired(catch_up).await;
    }

    /// Folds all new events until the generation is retired. Holds commands back at `gate` while it lags.
    pub(super) async fn follow(mut self, gate: &TableGate) {
        let generation = self.generation;
        let host = &*self.commands.node.host;
        let applied = self.commands.node.journal.applied();
        let node = &self.commands.node;
        let mut lag_limit = LagLimit::new(BATCH_TIME);
        let follow = async {
            while applied.reach(generation.folded.get().next()).await {
                let after = generation.folded.get();
                // Gathering must end before commands have to wait, and must not interrupt a backlog.
                let effects = (lag_limit.effects(node) / 2).min(lag_limit.batch_effects(node));
                let gathered = self.gather(Offset(after.0.saturating_add(effects))).await;

                let began = host.now();
                lag_limit.begin(gate, after, after, node);
                let end = Offset(after.0.saturating_add(lag_limit.batch_effects(node)));
                self.fold_upto(applied.get().min(end)).await;
                let folded = generation.folded.get();
                lag_limit.advanced(gate, folded, folded, node);
                if host.now() > began + gathered.max(GATHER_TIME) / 2 {
                    self.prompt_until = host.now() + PROMPT_TIME;
                }
            }
            // The journal has closed, which is no reason for a rebuild.
            std::future::pending().await
        };
        generation.until_retired(follow).await;
        gate.open();
    }

    /// Waits until the new events should be folded, at most until the journal has `enough`. Returns how long that took.
    async fn gather(&mut self, enough: Offset) -> Duration {
        let generation = self.generation;
        let host = &*self.commands.node.host;
        let applied = self.commands.node.journal.applied();
        let began = host.now();
        loop {
            let seen = applied.get();
            let is_wanted = generation.wanted.reach(generation.folded.get().next());
            match timeout(host, GATHER_TIME, unless(applied.reach(enough), is_wanted)).await {
                Ok(None) => break,
                Ok(Some(_)) => self.prompt_until = host.now() + PROMPT_TIME,
                Err(_) => {}
            }
            let now = host.now();
            if now < self.prompt_until || now >= began + BULK_TIME || applied.get() == seen {
                break;
            }
            // The events are read now, while the journal has them in memory. The fold repeats a read that fails.
            if self.read(applied.get(), None).await.is_err() || self.window.bytes >= BULK_BYTES {
                break;
            }
        }
        host.now().saturating_sub(began)
    }

    /// Folds at least up to `offset`. It retries after each fault.
    async fn fold_upto(&mut self, offset: Offset) {
        let generation = self.generation;
        let commands = self.commands;
        while generation.folded.get() < offset {
            generation.wait_for_memory().await;
            match self.fold_part(offset).await {
                Ok(()) => self.work.recovered(),
                // Only another release helps here, and a finding says so.
                Err(_)
                    if generation.stopped.get().is_some()
                        || commands.releases.outdated().is_some() =>
                {
                    std::future::pending().await
                }
                Err(fault) => commands.node.host.sleep(self.work.failed(&fault)).await,
            }
            generation.save_if_due();
            yield_now().await;
        }
    }

    /// Reads events up to `offset`, as far as the window takes them. A `begun` window keeps its end.
    async fn read(&mut self, offset: Offset, begun: Option<&BegunWindow>) -> Result<(), Fault> {
        let end = begun.map_or(offset, |begun| Offset(begun.upto));
        while self.window.upto < end && (begun.is_some() || !self.window.is_full()) {
            self.window.read_page(self.generation, self.commands, end).await?;
            // During a build the next page is always ready, and a store in memory shares its thread with other tasks.
            yield_now().await;
        }
        Ok(())
    }

    /// Folds and writes the next part of a window. Most windows have only one.
    async fn fold_part(&mut self, offset: Offset) -> Result<(), Fault> {
        let generation = self.generation;
        let after = generation.folded.get();
        let begun = generation.begun_window()?;
        self.read(offset, begun.as_ref()).await?;

        let upto = self.window.upto;
        let events = self.window.sorted_events();
        let streams = self.window.streams(&events);
        let mut done = begun.map_or(0, |begun| {
            streams.partition_point(|stream| stream.name.as_str() <= begun.last_stream.as_str())
        });
        let attempt = self.work.begin(after.0 + done as u64);
        let _attempt = attempt.map_err(|crashes| generation.stop(after, &crashes))?;
        let mut batch = Batch::new(generation, self.commands);
        done += self.work.timed(batch.add_streams(&streams[done..], &self.work)).await?;

        let has_failed_stream = batch.has_failed_stream;
        generation.may_have_failed_streams.fetch_or(has_failed_stream, Ordering::AcqRel);
        let is_whole = done == streams.len();
        if is_whole {
            generation.write_last_part(batch.changes, upto)?;
            self.window = Window::after(upto);
        } else {
            let last_stream = streams[done - 1].name.as_str().to_owned();
            generation.write_part(batch.changes, &BegunWindow { upto: upto.0, last_stream })?;
            let share = (upto.0 - after.0) * done as u64 / streams.len() as u64;
            generation.progress_of_parts.store(after.0 + share, Ordering::Relaxed);
        }

        if has_failed_stream {
            self.note_failed_streams().await;
        }
        if is_whole {
            generation.folded.advance(upto);
        }
        Ok(())
    }

    /// Calls [`Generation::describe_failed_streams`] until it succeeds.
    async fn note_failed_streams(&self) {
        while let Err(fault) = self.generation.describe_failed_streams() {
            self.commands.node.host.sleep(self.work.failed(&fault)).await;
        }
        self.work.recovered();
    }
}
