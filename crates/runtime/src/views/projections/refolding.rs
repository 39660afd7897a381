//! Folds a view again that another executable has folded, since no proof shows each change of the code.
//!
//! A copy folds the history in the background, and then replaces the view. A copy that lacks forgotten events never
//! does, since the view may be their last trace. If the view declares that it needs none, the two are compared.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catga_core::{Fault, FaultCode, Offset};
use catga_host::{AbortOnDrop, timeout};
use tokio::sync::{OwnedMutexGuard, oneshot};

use super::draft::Draft;
use super::{Checkpointer, ErasedProjection, PAGE, Projector, large_bytes};
use crate::base::race::{unless, yield_now};
use crate::base::supervisor::WorkKind;
use crate::command::Commands;
use crate::views::panics::unless_panicked;
use crate::{Finding, FindingCode};

const LOG_TARGET: &str = "catga_runtime::read::projector::refolding";

/// How long a start waits for the copy, before it serves the view of the checkpoint.
const START_WAIT: Duration = Duration::from_secs(1);

struct Refolded {
    copy: Box<dyn ErasedProjection>,
    /// The checkpoint of a large copy, which is read back once the former state is dropped.
    draft: Option<Draft>,
    /// Keeps the view from replacing its checkpoint.
    lock: OwnedMutexGuard<()>,
}

/// How an attempt to replace the view has ended.
enum Replaced {
    /// Also if the copy would lack forgotten events.
    Done,
    /// The projector has stopped meanwhile.
    Stopped,
}

/// What a copy does at a forgotten event.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Forgotten {
    Skip,
    Stop,
}

impl Projector {
    /// The checkpointer, if another executable has folded the view.
    pub(super) fn inherited(&self) -> Option<Arc<Checkpointer>> {
        self.checkpointer.get().filter(|it| it.is_view_inherited.load(Ordering::Relaxed)).cloned()
    }

    /// Says so while the view of the checkpoint is served in place of the copy.
    pub(super) fn refolding(&self) -> Option<Finding> {
        self.is_refolding.load(Ordering::Relaxed).then(|| {
            let name = self.name();
            let text = format!(
                "projection `{name}` serves what another executable has folded, while this one folds all events again"
            );
            FindingCode::ViewRefolding.finding(text).with("projection", name)
        })
    }

    /// As [`run`](Self::run), and replaces the view once its copy has caught up. After an outage, it begins again.
    pub(super) async fn run_and_refold(
        self,
        checkpointer: Arc<Checkpointer>,
        commands: Arc<Commands>,
    ) {
        let node = &commands.node;
        let projection = self.name();
        let work = node.supervisor.work(WorkKind::Task, &format!("refolding {projection}"));
        let mut start_wait = START_WAIT;
        let error = loop {
            checkpointer.has_copy.store(true, Ordering::Relaxed);
            let replaced = self.replace_by_copy(&checkpointer, &commands, start_wait).await;
            checkpointer.has_copy.store(false, Ordering::Relaxed);
            let error = match replaced {
                Ok(Replaced::Stopped) => return self.is_refolding.store(false, Ordering::Relaxed),
                Ok(Replaced::Done) => break None,
                Err(error) if error.code() == FaultCode::Unreadable => break Some(error),
                Err(error) => error,
            };
            let pause = node.host.sleep(work.failed(&error));
            if unless(self.clone().run(commands.clone()), pause).await.is_none() {
                return;
            }
            start_wait = Duration::ZERO;
        };
        work.recovered();
        self.is_refolding.store(false, Ordering::Relaxed);
        if let Some(error) = error {
            tracing::warn!(target: LOG_TARGET, projection, %error, "cannot fold all events again; the checkpoint stays in use");
            let text = format!(
                "projection `{projection}` may be wrong: this executable cannot fold its events again: {error}"
            );
            let finding = FindingCode::ViewUnproven.finding(text).with("projection", projection);
            node.findings.raise(finding);
        }
        self.run(commands).await;
    }

    /// Folds a copy and swaps it in. After `start_wait`, the view goes on meanwhile.
    async fn replace_by_copy(
        &self,
        checkpointer: &Arc<Checkpointer>,
        commands: &Arc<Commands>,
        start_wait: Duration,
    ) -> Result<Replaced, Fault> {
        let host = &*commands.node.host;
        let projection = self.name();
        let (sender, mut receiver) = oneshot::channel();
        let this = self.clone();
        let files = checkpointer.clone();
        let shared = commands.clone();
        let refold = async move {
            let refolded = match this.refold(&files, &shared).await {
                Ok(None) => this.compare(&files, &shared).await.map(|()| None),
                refolded => refolded,
            };
            drop(sender.send(refolded));
        };
        let _task = AbortOnDrop(host.spawn_behind("refold", Box::pin(refold)));
        let refolded = match timeout(host, start_wait, &mut receiver).await {
            Ok(refolded) => Some(refolded),
            Err(_) => {
                self.is_refolding.store(true, Ordering::Relaxed);
                unless(self.clone().run(commands.clone()), receiver).await
            }
        };
        let Some(refolded) = refolded else { return Ok(Replaced::Stopped) };
        if let Some(mut refolded) = refolded.unwrap_or(Ok(None))?
            && self.catch_up(&*refolded.copy, commands).await?
        {
            self.cell.swap(&mut *refolded.copy);
            checkpointer.is_view_inherited.store(false, Ordering::Relaxed);
            if refolded.draft.is_some() {
                let checkpointer = checkpointer.clone();
                let Refolded { copy: former, draft, lock } = refolded;
                let task = async move {
                    drop(former);
                    checkpointer.write_or_encode_live(Ok(draft), false).await;
                    drop(lock);
                };
                drop(host.spawn_behind("checkpoint", Box::pin(task)));
            }
            tracing::info!(target: LOG_TARGET, projection, "this executable has folded all events again");
        } else if checkpointer.is_view_inherited.load(Ordering::Relaxed)
            && self.provenance.digest_to_compare().is_none()
        {
            tracing::warn!(target: LOG_TARGET,
                projection,
                "another executable has folded the checkpoint, and events are forgotten, so this one cannot check \
                 it; raise `version` if what its folds do has changed"
            );
        }
        Ok(Replaced::Done)
    }

    /// Folds all events into a copy, and writes its checkpoint. None if it would lack forgotten events. Blocks.
    async fn refold(
        &self,
        checkpointer: &Checkpointer,
        commands: &Commands,
    ) -> Result<Option<Refolded>, Fault> {
        let folded = (Offset::ZERO, self.cell.offset());
        if self.provenance.has_forgotten(&*commands.node.journal, folded).await? {
            return Ok(None);
        }
        let copy = self.cell.empty();
        if !self.catch_up(&*copy, commands).await? {
            return Ok(None);
        }
        let lock = checkpointer.write_lock.clone().lock_owned().await;
        // Beyond the last checkpoint, whose events may be forgotten.
        if !self.catch_up(&*copy, commands).await? {
            return Ok(None);
        }
        let draft = match checkpointer.draft(Some(&*copy)).await {
            Ok(Some(draft @ Draft::Streamed(..))) => Some(draft),
            draft => {
                checkpointer.write_or_encode_live(draft, false).await;
                None
            }
        };
        // Commands wait while the rest is folded.
        Ok(self.catch_up(&*copy, commands).await?.then_some(Refolded { copy, draft, lock }))
    }

    /// Checks that the checkpoint leads to the same state as the events that are left, if it must. Blocks.
    async fn compare(&self, checkpointer: &Checkpointer, commands: &Commands) -> Result<(), Fault> {
        let Some(digest) = self.provenance.digest_to_compare() else { return Ok(()) };
        let is_large = checkpointer.bytes() >= Some(large_bytes());
        let digest_of = |copy: Box<dyn ErasedProjection>| {
            if is_large && let Some(hash) = unless_panicked(|| copy.hashes()?.value) {
                return Ok(Some(hash));
            }
            let saved = checkpointer.encode(&*copy).map_err(unreadable)?;
            Ok::<_, Fault>(saved.map(|saved| digest(&saved.state)))
        };
        let copy = self.cell.empty();
        let applied = commands.node.journal.applied();
        self.fold_pages(&*copy, (applied.get(), Forgotten::Skip), commands).await?;
        // Without a new checkpoint, no stream that ends after `end` is forgotten.
        let _lock = checkpointer.write_lock.lock().await;
        let end = applied.get();
        self.fold_pages(&*copy, (end, Forgotten::Skip), commands).await?;
        let rebuilt = digest_of(copy)?;
        let Some(kept) = checkpointer.restored().map_err(Fault::internal)? else { return Ok(()) };
        self.fold_pages(&*kept, (end, Forgotten::Skip), commands).await?;
        if digest_of(kept)? == rebuilt {
            checkpointer.adopt();
        } else {
            self.provenance.set_differs();
        }
        Ok(())
    }

    /// Folds `copy` up to the offset that the view has now. False if one of those events was forgotten meanwhile.
    async fn catch_up(
        &self,
        copy: &dyn ErasedProjection,
        commands: &Commands,
    ) -> Result<bool, Fault> {
        self.fold_pages(copy, (self.cell.offset(), Forgotten::Stop), commands).await
    }

    /// False if it has stopped before `end`.
    async fn fold_pages(
        &self,
        copy: &dyn ErasedProjection,
        (end, forgotten): (Offset, Forgotten),
        commands: &Commands,
    ) -> Result<bool, Fault> {
        let node = &commands.node;
        let work = node.supervisor.work(WorkKind::Task, &format!("refolding {}", self.name()));
        while copy.offset() < end {
            let after = copy.offset();
            let filter = self.provenance.filter();
            let mut page = commands.releases.page(&*node.journal, after, &filter, PAGE).await?;
            page.events.retain(|event| event.meta.position.offset <= end);
            let upto = page.upto.min(end);
            if forgotten == Forgotten::Stop
                && self.provenance.has_forgotten(&*node.journal, (after, upto)).await?
            {
                return Ok(false);
            }
            let attempt = work.begin(after.0).map_err(|why| unreadable(why.to_string()))?;
            copy.fold_copy(&page.events, upto).map_err(unreadable)?;
            drop(attempt);
            yield_now().await;
        }
        Ok(true)
    }
}

/// The fault of events that this executable will never fold.
fn unreadable(why: String) -> Fault {
    Fault::new(FaultCode::Unreadable, why)
}
