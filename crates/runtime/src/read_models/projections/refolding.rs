//! Folds all events of a projection again after a new executable is deployed.
//!
//! A checkpoint is stored with hashes of the folds' source code, but these do not reveal every change. For example,
//! they miss a changed constant that a fold uses. So if a view is *inherited*, meaning that another executable has
//! folded some of its events, this executable folds the history into a second state, the *copy*. The copy then replaces
//! the *live* state, which the program reads.
//!
//! If retention has forgotten some of the view's events, the copy would lack them. It then never replaces the live
//! state, which may be the last trace of those events. If the projection declares `needs_forgotten = false`, the node
//! instead checks that the checkpoint agrees with a copy folded from the remaining events.
//!
//! | phase | the live state | when | next phase |
//! |---|---|---|---|
//! | waiting | stands still, and delays the start | the copy is ready within [`START_WAIT`] | swapping |
//! | | | [`START_WAIT`] has passed | serving |
//! | serving | folds, with the finding `view-refolding` | the copy is ready | swapping |
//! | swapping | stands still, while the copy catches up | the copy has replaced the live state | done |
//! | any of these | | the copy would lack forgotten events | done |
//! | | | the copy cannot read or fold an event | done; reads fail, with the finding `view-unproven` |
//! | | | the journal has an outage | pausing |
//! | pausing | folds | the pause has ended | serving, with a new copy |
//! | done | folds as usual | | |

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catga_host::{AbortOnDrop, Host, timeout};
use catga_vocabulary::{Fault, FaultCode, Offset};
use tokio::sync::{OwnedMutexGuard, oneshot};

use super::PAGE;
use super::checkpointer::Checkpointer;
use super::draft::Draft;
use super::erased::ErasedProjection;
use super::projector::Projector;
use crate::base::race::{unless, yield_now};
use crate::base::supervisor::WorkKind;
use crate::command::Commands;
use crate::read_models::panics::unless_panicked;
use crate::{Finding, FindingCode};

/// How long a starting node waits for the copy, before it goes on with the inherited state.
const START_WAIT: Duration = Duration::from_secs(1);

/// A copy that has folded all events, and is ready to replace the live state.
struct Refolded {
    copy: Box<dyn ErasedProjection>,
    /// The unfinished checkpoint of a large copy, which was encoded straight into a file. Finishing it decodes that
    /// file as a check. To save memory, this is done only after the inherited state is dropped.
    ///
    /// `None` if the copy was encoded in memory, since its checkpoint is then written at once.
    draft: Option<Draft>,
    /// The checkpointer's write lock. While it is held, no checkpoint of the inherited state can overwrite the copy's
    /// checkpoint.
    lock: OwnedMutexGuard<()>,
}

/// How an attempt to replace the live state has ended.
enum RefoldEnd {
    /// The copy has replaced the live state, or it never can because it would lack forgotten events.
    Done,
    /// A failure has stopped the projection meanwhile, or the journal has closed.
    ProjectorStopped,
}

/// What a copy does when it reaches a forgotten event.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OnForgotten {
    Skip,
    Stop,
}

impl Projector {
    /// Returns the checkpointer if another executable has folded a part of the live state.
    pub(super) fn checkpointer_if_inherited(&self) -> Option<Arc<Checkpointer>> {
        let checkpointer = self.checkpointer.get()?;
        let is_inherited = checkpointer.is_view_inherited.load(Ordering::Relaxed);
        is_inherited.then(|| checkpointer.clone())
    }

    /// Returns the finding `view-refolding` while the node serves the inherited state.
    pub(super) fn refolding_finding(&self) -> Option<Finding> {
        if !self.is_refolding.load(Ordering::Relaxed) {
            return None;
        }
        let name = self.name();
        let text = format!(
            "projection `{name}` serves what another executable has folded, while this one folds all events again"
        );
        Some(FindingCode::ViewRefolding.finding(text).with("projection", name))
    }

    /// The task of an inherited projection: replaces the live state by a copy, and then continues as
    /// [`run`](Self::run). After an outage of the journal, it begins again with a new copy.
    pub(super) async fn run_and_refold(
        self,
        checkpointer: Arc<Checkpointer>,
        commands: Arc<Commands>,
    ) {
        let node = &commands.node;
        let projection = self.name();
        let work = node.supervisor.work(WorkKind::Task, &format!("refolding {projection}"));
        let mut start_wait = START_WAIT;

        let permanent_error = loop {
            checkpointer.has_refold_copy.store(true, Ordering::Relaxed);
            let ended = self.replace_by_copy(&checkpointer, &commands, start_wait).await;
            checkpointer.has_refold_copy.store(false, Ordering::Relaxed);
            let outage = match ended {
                Ok(RefoldEnd::ProjectorStopped) => {
                    self.is_refolding.store(false, Ordering::Relaxed);
                    return;
                }
                Ok(RefoldEnd::Done) => break None,
                // This executable cannot read or fold an event, so another attempt would fail too.
                Err(error) if error.code() == FaultCode::Unreadable => break Some(error),
                Err(error) => error,
            };

            // The live state goes on folding during the pause.
            let pause = node.host.sleep(work.failed(&outage));
            let has_projector_stopped =
                unless(self.clone().run(commands.clone()), pause).await.is_none();
            if has_projector_stopped {
                return;
            }
            // Later attempts do not pause the live state while the copy is built: by now the node may be serving
            // commands, which wait for that state.
            start_wait = Duration::ZERO;
        };

        work.recovered();
        self.is_refolding.store(false, Ordering::Relaxed);
        if let Some(error) = permanent_error {
            tracing::warn!(projection, %error, "cannot fold all events again");
            if let Some(finding) = self.provenance.set_cannot_refold(&error) {
                node.findings.raise(finding);
            }
        }
        self.run(commands).await;
    }

    /// Makes one attempt: folds a copy on a background thread, and swaps it in. The live state stands still for at most
    /// `start_wait`, and then goes on folding until the copy is ready.
    async fn replace_by_copy(
        &self,
        checkpointer: &Arc<Checkpointer>,
        commands: &Arc<Commands>,
        start_wait: Duration,
    ) -> Result<RefoldEnd, Fault> {
        let host = &*commands.node.host;
        let (sender, mut receiver) = oneshot::channel();
        let refold = {
            let this = self.clone();
            let checkpointer = checkpointer.clone();
            let commands = commands.clone();
            async move {
                let refolded = match this.refold(&checkpointer, &commands).await {
                    // Events are forgotten, so no copy can replace the live state. But a comparison may still show that
                    // the live state is right.
                    Ok(None) => this.compare(&checkpointer, &commands).await.map(|()| None),
                    refolded => refolded,
                };
                drop(sender.send(refolded));
            }
        };
        let _task = AbortOnDrop(host.spawn_behind("refold", Box::pin(refold)));

        let received = match timeout(host, start_wait, &mut receiver).await {
            Ok(received) => Some(received),
            Err(_) => {
                self.is_refolding.store(true, Ordering::Relaxed);
                unless(self.clone().run(commands.clone()), receiver).await
            }
        };
        let Some(received) = received else { return Ok(RefoldEnd::ProjectorStopped) };

        // Fold the last events into the copy, and swap it in. The live state does not fold meanwhile, so both end at
        // exactly the same offset. If the background thread has ended without sending a result, there is no copy.
        if let Some(refolded) = received.unwrap_or(Ok(None))?
            && self.catch_up(&*refolded.copy, commands).await?
        {
            self.swap_in(refolded, checkpointer, host);
        } else if checkpointer.is_view_inherited.load(Ordering::Relaxed)
            && self.provenance.digest_to_compare().is_none()
        {
            tracing::warn!(
                projection = self.name(),
                "another executable has folded the checkpoint, and events are forgotten, so this one cannot check \
                 it; raise `version` if what its folds do has changed"
            );
        }
        Ok(RefoldEnd::Done)
    }

    /// Makes the copy the live state. If the checkpoint of the copy is unfinished, completes it in the background.
    fn swap_in(&self, mut refolded: Refolded, checkpointer: &Arc<Checkpointer>, host: &dyn Host) {
        self.cell.swap(&mut *refolded.copy);
        checkpointer.is_view_inherited.store(false, Ordering::Relaxed);

        if refolded.draft.is_some() {
            let checkpointer = checkpointer.clone();
            // After the swap, `refolded.copy` contains the inherited state.
            let Refolded { copy: inherited_state, draft, lock } = refolded;
            let task = async move {
                // Free this memory first, since finishing the checkpoint decodes another whole state.
                drop(inherited_state);
                let is_inherited = false;
                checkpointer.write_or_encode_live(Ok(draft), is_inherited).await;
                drop(lock);
            };
            drop(host.spawn_behind("checkpoint", Box::pin(task)));
        }
        tracing::info!(projection = self.name(), "this executable has folded all events again");
    }

    /// Folds all events into a new copy, and writes or begins a checkpoint of that copy. Returns `None` if the copy
    /// would lack forgotten events. Blocks.
    async fn refold(
        &self,
        checkpointer: &Checkpointer,
        commands: &Commands,
    ) -> Result<Option<Refolded>, Fault> {
        let folded_range = (Offset::ZERO, self.cell.offset());
        if self.provenance.has_forgotten(&*commands.node.journal, folded_range).await? {
            return Ok(None);
        }
        let copy = self.cell.empty();
        if !self.catch_up(&*copy, commands).await? {
            return Ok(None);
        }

        // Catch up again under the write lock, so that the copy's checkpoint is never older than the one that it
        // replaces. The live state may have written a newer checkpoint meanwhile, and retention may forget the events
        // up to that checkpoint.
        let lock = checkpointer.write_lock.clone().lock_owned().await;
        if !self.catch_up(&*copy, commands).await? {
            return Ok(None);
        }
        let draft = match checkpointer.draft(Some(&*copy)).await {
            Ok(Some(draft @ Draft::Streamed { .. })) => Some(draft),
            draft => {
                let is_inherited = false;
                checkpointer.write_or_encode_live(draft, is_inherited).await;
                None
            }
        };

        // Catch up once more while still on the background thread. The projector must fold whatever remains before the
        // swap, and commands wait during that time.
        let is_complete = self.catch_up(&*copy, commands).await?;
        Ok(is_complete.then_some(Refolded { copy, draft, lock }))
    }

    /// Checks that the checkpoint agrees with a rebuild from the events that are not forgotten. This applies only to a
    /// projection that declares `needs_forgotten = false`, and is skipped if the program has accepted a difference with
    /// `accept = "…"`. Blocks.
    ///
    /// Two copies fold up to the same offset: one begins empty, and the other at the checkpoint. If they agree, the
    /// view no longer counts as inherited. Otherwise its reads fail.
    async fn compare(&self, checkpointer: &Checkpointer, commands: &Commands) -> Result<(), Fault> {
        let Some(digest) = self.provenance.digest_to_compare() else { return Ok(()) };
        let is_large = checkpointer.is_large();
        // This consumes the copy, so that only one of the two copies is in memory at a time.
        let into_digest = |copy: Box<dyn ErasedProjection>| {
            // A large state is hashed directly, so that its encoded bytes need no memory.
            if is_large && let Some(hash) = unless_panicked(|| copy.hashes()?.value) {
                return Ok(Some(hash));
            }
            let encoded = checkpointer.encode(&*copy).map_err(permanent_fault)?;
            Ok::<_, Fault>(encoded.map(|encoded| digest(&encoded.bytes)))
        };

        let rebuilt = self.cell.empty();
        let applied = commands.node.journal.applied();
        self.fold_pages(&*rebuilt, applied.get(), OnForgotten::Skip, commands).await?;
        // Hold the write lock, so that no new checkpoint is written during the comparison. Retention forgets a stream
        // only once the checkpoint has passed its end. So a stream that ends after `end` keeps its events until both
        // copies have folded them.
        let _lock = checkpointer.write_lock.lock().await;
        let end = applied.get();
        self.fold_pages(&*rebuilt, end, OnForgotten::Skip, commands).await?;
        let rebuilt_digest = into_digest(rebuilt)?;

        let Some(restored) = checkpointer.restore_copy().map_err(Fault::internal)? else {
            return Ok(());
        };
        self.fold_pages(&*restored, end, OnForgotten::Skip, commands).await?;
        if into_digest(restored)? == rebuilt_digest {
            checkpointer.clear_inherited();
        } else {
            self.provenance.set_rebuild_differs();
        }
        Ok(())
    }

    /// Folds `copy` up to the offset that the live state has now. Returns false if one of those events is forgotten.
    async fn catch_up(
        &self,
        copy: &dyn ErasedProjection,
        commands: &Commands,
    ) -> Result<bool, Fault> {
        self.fold_pages(copy, self.cell.offset(), OnForgotten::Stop, commands).await
    }

    /// Folds `copy` up to exactly `end`. Returns false if it has stopped earlier, at a forgotten event.
    async fn fold_pages(
        &self,
        copy: &dyn ErasedProjection,
        end: Offset,
        on_forgotten: OnForgotten,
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
            if on_forgotten == OnForgotten::Stop
                && self.provenance.has_forgotten(&*node.journal, (after, upto)).await?
            {
                return Ok(false);
            }

            // Register the fold with the supervisor, which notices if it hangs, or if it has crashed the process
            // before.
            let attempt = work.begin(after.0).map_err(|why| permanent_fault(why.to_string()))?;
            copy.fold_copy(&page.events, upto).map_err(permanent_fault)?;
            drop(attempt);
            yield_now().await;
        }
        Ok(true)
    }
}

/// The fault for a failure that this executable would repeat in every attempt. It ends the refolding.
fn permanent_fault(why: String) -> Fault {
    Fault::new(FaultCode::Unreadable, why)
}
