//! Keeps the indexes of one aggregate: chooses the [generation](super::generation) that answers, and replaces it.
//!
//! | state | lists | next state |
//! |---|---|---|
//! | building | wait, and then fail; the node is not ready | serving, once the generation has caught up |
//! | refolding | come from an inherited generation, while this executable builds its own | serving, once that has caught up; building, if one of the two is damaged |
//! | serving | come from the generation of this executable | building, if it is damaged |
//!
//! A build that [gives up](super::saves) for lack of space begins again once the disk has more room.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catga_host::{AbortOnDrop, Backoff, BoxFuture, Task, timeout};
use catga_journal::{Journal, Watermark};
use catga_vocabulary::{Aggregate, Fault, Indexing, Offset, Quarantined};
use parking_lot::Mutex;

use super::NodeIndexer;
use super::definition::Definition;
use super::folder::Folder;
use super::generation::Generation;
use super::saves::SPARE_BYTES_MAX;
use super::slots::{self, Opened};
use crate::base::context::{NodeContext, not_reached};
use crate::base::named_files::NamedFiles;
use crate::base::race::unless;
use crate::base::supervisor::{Work, WorkKind};
use crate::command::Commands;
use crate::command::admission::TableGate;
use crate::{Finding, FindingCode, ProjectionStatus};

/// How long a build waits before it looks at the free space again.
const SPACE_WAIT: Duration = Duration::from_secs(5);

/// The waits before the builds after damage. They grow, since a failing disk may damage each build.
const REBUILD_BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_secs(30));

/// Keeps the indexes of one aggregate.
#[derive(Debug)]
pub(crate) struct Indexer {
    pub(super) definition: Arc<Definition>,
    /// The directory of all indexes. It stays empty on a node without a data directory.
    dir: OnceLock<NamedFiles>,
    generations: Mutex<Generations>,
    /// Counts how often a generation has begun to answer, so that queries can wait for the next.
    switches: Watermark,
    /// Held while a second generation is built. All indexers of the node share it.
    refold_turn: Arc<tokio::sync::Mutex<()>>,
    gate: Arc<TableGate>,
}

#[derive(Clone, Debug, Default)]
struct Generations {
    /// The generation that answers, unless it is retired.
    serving: Option<Arc<Generation>>,
    /// The generation that will answer once it has caught up.
    building: Option<Arc<Generation>>,
    /// The free space for which `building` waits, in bytes.
    needed_space: Option<u64>,
}

impl Indexer {
    pub(crate) fn new<A: Aggregate>(
        indexing: &'static Indexing,
        refold_turn: Arc<tokio::sync::Mutex<()>>,
    ) -> Self {
        Self {
            definition: Arc::new(Definition::of::<A>(indexing)),
            dir: OnceLock::new(),
            generations: Mutex::default(),
            switches: Watermark::default(),
            refold_turn,
            gate: Arc::new(TableGate::new(indexing.name)),
        }
    }

    /// The generation that answers, if there is one. It may lack the newest events.
    pub(super) fn serving(&self) -> Option<Arc<Generation>> {
        self.generations.lock().serving.clone().filter(|serving| !serving.is_retired())
    }

    /// Returns the generation that answers, once it has folded all that the node has applied now.
    pub(super) async fn current(&self, commands: &Commands) -> Result<Arc<Generation>, Fault> {
        let node = &commands.node;
        let applied = node.journal.applied().get();
        if let Some(serving) = self.serving().filter(|serving| serving.folded.get() >= applied) {
            return Ok(serving);
        }
        if let Some(fault) = commands.releases.outdated().cloned().or_else(|| self.stopped()) {
            return Err(fault);
        }

        let reached = timeout(&*node.host, node.limits.visible_wait, self.reach(applied)).await;
        reached.map_err(|_| {
            if let Some(serving) = self.serving() {
                serving.missed.fetch_max(applied.0, Ordering::Relaxed);
            }
            let what =
                format!("its newest events in the indexes of `{}`", self.definition.category);
            let fault = not_reached(&what);
            self.behind(&*node.journal).map_or(fault.clone(), |why| Fault::new(fault.code(), why))
        })
    }

    /// Why folding has ended for good, if it has.
    fn stopped(&self) -> Option<Fault> {
        self.all_generations().find_map(|generation| generation.stopped.get().cloned())
    }

    /// Waits until a generation answers that has folded up to `offset`.
    async fn reach(&self, offset: Offset) -> Arc<Generation> {
        loop {
            let switches = self.switches.get();
            if let Some(serving) = self.serving() {
                serving.wanted.advance(offset);
                if serving.folded.reach(offset).await {
                    return serving;
                }
            }
            self.switches.reach(switches.next()).await;
        }
    }

    /// The task of the indexer. Each round lasts until the generation of this executable is damaged or gives up.
    async fn run(self: Arc<Self>, commands: Arc<Commands>) {
        let host = &commands.node.host;
        let work = commands.node.supervisor.work(WorkKind::Projection, self.name());
        let mut damaged_rounds = 0;
        // The free space with which a build may begin. It is known only once a build has given up.
        let mut needed = 0;
        loop {
            let Opened { own, inherited } =
                match slots::open(&self.definition, self.dir.get(), &commands).await {
                    Ok(opened) => opened,
                    Err(error) => {
                        host.sleep(work.failed(&error)).await;
                        continue;
                    }
                };
            work.recovered();
            self.generations.lock().building = Some(own.clone());
            let saves = own.spawn_saves(self.dir.get(), &commands.node);

            if let Some(inherited) = &inherited {
                self.serve_inherited(inherited, &own, needed, &commands).await;
            } else {
                while self.lacks_space(needed) {
                    host.sleep(SPACE_WAIT).await;
                }
            }
            Folder::new(&own, &commands).catch_up().await;
            if !own.is_retired() {
                self.switch_to(&own);
                if let Some(inherited) = &inherited {
                    self.remove(inherited, &commands.node, &work).await;
                }
                Folder::new(&own, &commands).follow(&self.gate).await;
            }

            // If `own` was damaged before it has answered, the next round opens the files of `inherited` again.
            drop(saves);
            if let Some(inherited) = inherited {
                inherited.retire();
                inherited.store.wait_for_save().await;
            }
            self.remove(&own, &commands.node, &work).await;
            needed = self.needed_after(&own, needed);
            host.sleep(REBUILD_BACKOFF.longest(damaged_rounds)).await;
            damaged_rounds += 1;
        }
    }

    /// The free space with which the build after `ended` may begin. `needed` was that of `ended`.
    fn needed_after(&self, ended: &Generation, needed: u64) -> u64 {
        let lacked = ended.saves.lacked_space.load(Ordering::Relaxed);
        if lacked == 0 {
            return 0;
        }
        // The final size is unknown. Since each attempt asks for more, there are few of them.
        let needed = lacked.max(needed) / 4 * 5;
        tracing::warn!(
            name = self.name(),
            needed_mib = needed >> 20,
            "the build of the indexes does not fit on the disk; it begins again once there is more free space"
        );
        self.generations.lock().needed_space = Some(needed);
        needed
    }

    /// True if fewer than `needed` bytes are free, which the findings then tell. Blocks the thread.
    fn lacks_space(&self, needed: u64) -> bool {
        // If the free space is unknown, a failing save detects a full disk.
        let free = self.dir.get().and_then(NamedFiles::free_space);
        let lacks_space = free.is_some_and(|free| free < needed);
        self.generations.lock().needed_space = lacks_space.then_some(needed);
        lacks_space
    }

    /// Answers from `inherited` while `own` catches up on a thread with a low priority. Returns once it has.
    async fn serve_inherited(
        self: &Arc<Self>,
        inherited: &Arc<Generation>,
        own: &Arc<Generation>,
        needed: u64,
        commands: &Arc<Commands>,
    ) {
        let _saves = inherited.spawn_saves(self.dir.get(), &commands.node);
        Folder::new(inherited, commands).catch_up().await;
        self.switch_to(inherited);

        let refold = self.clone().refold(inherited.clone(), own.clone(), needed, commands.clone());
        let mut refold = AbortOnDrop(commands.node.host.spawn_behind("refold", Box::pin(refold)));
        // A build slows no command, so none waits at this gate.
        let unused_gate = TableGate::default();
        let follow = Folder::new(inherited, commands).follow(&unused_gate);
        if unless(&mut refold.0, follow).await.is_some() {
            // The inherited generation is damaged. Its files make room for the other one.
            let _ = inherited.store.clear().await;
            (&mut refold.0).await;
        }
    }

    /// Lets `own` catch up, once it has the turn, and the disk has room for it beside `inherited`: at least
    /// `needed` bytes.
    async fn refold(
        self: Arc<Self>,
        inherited: Arc<Generation>,
        own: Arc<Generation>,
        needed: u64,
        commands: Arc<Commands>,
    ) {
        let saved_bytes = |generation: &Generation| generation.store.snapshot().saved_bytes();
        let retired = || inherited.folded.reach(Offset(u64::MAX));
        // Once the inherited generation is damaged, the node is not ready, and the build waits for nothing.
        let _turn = loop {
            let Some(turn) = unless(retired(), self.refold_turn.lock()).await else { break None };
            // While tables are merged, a store has up to one and a half times its final size.
            let peak = saved_bytes(&inherited) / 2 * 3;
            let estimate = peak.saturating_sub(saved_bytes(&own)) + SPARE_BYTES_MAX;
            if !self.lacks_space(estimate.max(needed)) {
                break Some(turn);
            }
            drop(turn);
            let _ = timeout(&*commands.node.host, SPACE_WAIT, retired()).await;
        };
        self.generations.lock().needed_space = None;
        Folder::new(&own, &commands).catch_up().await;
    }

    /// Makes `generation` the one that answers.
    fn switch_to(&self, generation: &Arc<Generation>) {
        let mut generations = self.generations.lock();
        generations.building.take_if(|building| Arc::ptr_eq(building, generation));
        generations.serving = Some(generation.clone());
        drop(generations);
        self.switches.advance(self.switches.get().next());
        tracing::debug!(name = self.name(), generation.is_inherited, "the indexes have caught up");
    }

    /// Retires `generation`, and removes its files.
    async fn remove(&self, generation: &Generation, node: &NodeContext, work: &Work) {
        generation.retire();
        while let Err(error) = generation.store.clear().await {
            // The next start removes an inherited store too, so the new generation must not wait for that.
            if generation.is_inherited {
                return tracing::warn!(%error, "cannot remove former indexes");
            }
            node.host.sleep(work.failed(&error)).await;
        }
    }

    fn all_generations(&self) -> impl Iterator<Item = Arc<Generation>> + use<> {
        let Generations { serving, building, .. } = self.generations.lock().clone();
        serving.into_iter().chain(building)
    }

    /// The generation that answers, or else the one that is being built.
    fn foremost(&self) -> Option<Arc<Generation>> {
        self.all_generations().find(|generation| !generation.is_retired())
    }
}

impl NodeIndexer for Indexer {
    fn name(&self) -> &'static str {
        self.definition.indexing.name
    }

    fn category(&self) -> &'static str {
        self.definition.category
    }

    fn index_names(&self) -> Vec<String> {
        let category = self.definition.category;
        let methods = self.definition.indexing.methods.iter();
        methods.map(|method| format!("{category}.{}", method.name)).collect()
    }

    fn store_in(&self, dir: &NamedFiles) {
        self.dir.get_or_init(|| dir.clone());
    }

    fn spawn(self: Arc<Self>, commands: &Arc<Commands>) -> Task {
        let host = &commands.node.host;
        // Reading files blocks, and commands come first. A store in memory needs no thread, and a test may have paused
        // the clock of the runtime.
        let needs_thread = self.dir.get().is_some();
        let task = Box::pin(self.run(commands.clone()));
        if needs_thread { host.spawn_behind("indexes", task) } else { host.spawn("indexes", task) }
    }

    fn gate(&self) -> Arc<TableGate> {
        Arc::clone(&self.gate)
    }

    fn built(&self) -> BoxFuture<'_, ()> {
        Box::pin(async { drop(self.reach(Offset::ZERO).await) })
    }

    fn behind(&self, journal: &dyn Journal) -> Option<String> {
        // A fold that crashes stops the indexes on all nodes, which must stay ready for other requests.
        if self.stopped().is_some() {
            return None;
        }
        let category = self.definition.category;
        if let Some(serving) = self.serving() {
            return serving.is_stuck().then(|| {
                format!(
                    "the node cannot write the indexes of `{category}`, so they lack new events"
                )
            });
        }
        if let Some(bytes) = self.generations.lock().needed_space {
            return Some(format!(
                "the build of the indexes of `{category}` waits for {} MiB of free disk space, and may need more",
                bytes >> 20
            ));
        }
        let folded = self.foremost().map_or(0, |building| building.progress());
        let applied = journal.applied().get().0;
        let percent = folded * 100 / applied.max(1);
        Some(format!(
            "the node builds the indexes of `{category}`: {percent} %, {folded} of {applied} effects"
        ))
    }

    fn status(&self, node: &NodeContext) -> ProjectionStatus {
        let foremost = self.foremost();
        let folded = foremost.as_ref().map_or(Offset::ZERO, |generation| generation.folded.get());
        let saved =
            foremost.map_or(0, |generation| generation.saves.offset.load(Ordering::Relaxed));
        ProjectionStatus {
            name: self.name(),
            version: 1,
            position: node.position(folded),
            behind: node.journal.applied().get().0.saturating_sub(folded.0),
            checkpointed: (saved > 0).then_some(Offset(saved)),
            dead_letters: 0,
            quarantined: self.stopped().map(|fault| Quarantined {
                projection: self.name(),
                position: node.position(folded.next()),
                reason: fault.message().to_owned(),
            }),
        }
    }

    fn bytes(&self) -> u64 {
        self.all_generations().map(|generation| generation.store.snapshot().saved_bytes()).sum()
    }

    fn add_findings(&self, now: Duration, found: &mut Vec<Finding>) {
        if let Some(fault) = self.stopped() {
            let finding = FindingCode::ProjectionStopped.finding(fault.message());
            return found.push(finding.with("projection", self.name()));
        }
        let Some(serving) = self.serving() else { return };
        let category = self.definition.category;
        if let Some(failed) = &*serving.failed_streams.lock() {
            let message = format!(
                "the indexes of `{category}` cannot fold {failed}; lists that may lack such a stream fail, and its \
                 next event or the next release tries again"
            );
            found
                .push(FindingCode::ViewIncomplete.finding(message).with("projection", self.name()));
        }

        let has_failed_list = serving.missed.load(Ordering::Relaxed) > serving.folded.get().0;
        if has_failed_list || self.gate.throttles_for_long(now) {
            let message = format!(
                "the indexes of `{category}` cannot keep up, so commands are slowed or lists fail; speed up its \
                 folds, or make its states smaller"
            );
            found.push(FindingCode::TableSlow.finding(message).with("table", self.name()));
        }

        let Generations { building, needed_space, .. } = self.generations.lock().clone();
        let Some(building) = building else { return };
        let progress = match needed_space {
            Some(bytes) => format!("that needs {} MiB of free disk space", bytes >> 20),
            None => format!("{} %", building.progress() * 100 / serving.folded.get().0.max(1)),
        };
        let message = format!(
            "the indexes of `{category}` are from another executable, and answer until this one has built them \
             again: {progress}"
        );
        found.push(FindingCode::ViewRefolding.finding(message).with("projection", self.name()));
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            for generation in self.all_generations() {
                generation.store.wait_for_save().await;
            }
        })
    }
}
