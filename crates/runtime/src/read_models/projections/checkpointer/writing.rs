//! Turns a state in memory into a checkpoint on disk, and keeps track of failed attempts.
//!
//! 1. [`Checkpointer::draft`] encodes the state: a small one in memory, a large one straight into a new file (it is
//!    *streamed*).
//! 2. [`Checkpointer::finish_draft`] completes that file, and checks that the same state is read back.
//! 3. [`Checkpointer::replace_last`] makes the file the checkpoint, and stores its *proof*: a record of which journal
//!    and which code made the checkpoint.
//!
//! All steps block, and run while the checkpointer's write lock is held. A failure does not stop the node: the next
//! start only has more events to fold.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use catga_host::BoxFuture;
use catga_journal::segment::PayloadWriter;
use catga_vocabulary::Offset;
use tokio::sync::{OwnedMutexGuard, oneshot};

use super::{Checkpointer, Failures, retry_pause};
use crate::read_models::panics::{caught, unless_panicked};
use crate::read_models::projections::draft::{Draft, Finished};
use crate::read_models::projections::erased::{EncodedState, ErasedProjection};
use crate::read_models::projections::large_state_bytes;
use crate::read_models::projections::view_store::SEVERAL_BUILDS;
use crate::read_models::provenance::Proof;

/// The result of encoding a state. It is `Ok(None)` if the projection does not support checkpoints.
pub(super) type DraftResult = Result<Option<Draft>, String>;

/// A streamed state could not be read back. The caller must make a new draft, which will be encoded in memory.
pub(super) struct NotStreamable;

impl Checkpointer {
    /// Writes a checkpoint of the *live* state (the one that the program reads), and then releases the write `lock`.
    /// Signals `encoded_tx` as soon as the state is encoded, so that the projector can fold again while the file is
    /// synced.
    pub(super) async fn write_from_live(
        self: Arc<Self>,
        lock: OwnedMutexGuard<()>,
        encoded_tx: Option<oneshot::Sender<()>>,
    ) {
        let draft = self.draft(None).await;
        if let Some(encoded_tx) = encoded_tx {
            let _ = encoded_tx.send(());
        }

        let is_inherited = self.is_view_inherited.load(Ordering::Relaxed);
        self.write_or_encode_live(draft, is_inherited).await;
        drop(lock);
    }

    /// Makes `draft` the checkpoint. If the draft was streamed and cannot be read back, writes the live state instead.
    /// `is_inherited` is true if another executable has folded a part of the draft's state.
    pub(in crate::read_models::projections) async fn write_or_encode_live(
        &self,
        draft: DraftResult,
        is_inherited: bool,
    ) {
        if let Err(NotStreamable) = self.write(draft, is_inherited).await {
            let is_inherited = self.is_view_inherited.load(Ordering::Relaxed);
            // Streaming is switched off by now, so this draft cannot fail in the same way.
            let _ = self.write(self.draft(None).await, is_inherited).await;
        }
    }

    /// Encodes the state of `copy`, or the live state if `copy` is `None`.
    pub(in crate::read_models::projections) async fn draft(
        &self,
        copy: Option<&dyn ErasedProjection>,
    ) -> DraftResult {
        let cell = copy.unwrap_or(&*self.cell);
        if self.should_stream(cell) {
            *self.state_error.lock() = None;
            let mut file = self.store.create(&self.key).await.map_err(|error| error.to_string())?;
            if copy.is_none() {
                // Put off all syncs until the file is finished. The live state is locked while it is streamed, and
                // waiting for the disk would keep it locked for longer.
                file.defer_syncs();
            }
            let streamed = Draft::stream(cell, file).await.map_err(|error| error.to_string())?;
            if streamed.is_some() {
                return Ok(streamed);
            }
            // Streaming has failed without naming a cause. Encoding in memory either works or returns the cause.
        }
        Ok(self.encode(cell)?.map(Draft::Encoded))
    }

    /// True if the state of `cell` is large, and streaming has not failed for this projection before.
    fn should_stream(&self, cell: &dyn ErasedProjection) -> bool {
        if !self.can_stream.load(Ordering::Relaxed) {
            return false;
        }
        let counted_bytes = unless_panicked(|| Some(cell.streamed_len(large_state_bytes())));
        counted_bytes >= Some(large_state_bytes())
    }

    /// Encodes the state of `cell` in memory. An error is also stored in `state_error`, which the node reports as a
    /// finding. Returns `None` if the projection does not support checkpoints.
    pub(in crate::read_models::projections) fn encode(
        &self,
        cell: &dyn ErasedProjection,
    ) -> Result<Option<EncodedState>, String> {
        let encoded = caught("its `save`", || cell.save());
        *self.state_error.lock() = encoded.as_ref().err().cloned();
        if encoded.is_err() {
            self.schedule.lock().note_encoding_failed();
        }
        encoded
    }

    /// Makes `draft` the checkpoint. Any failure other than [`NotStreamable`] is recorded, and not returned.
    ///
    /// The future is boxed, since it would otherwise enlarge the futures of all its callers.
    pub(super) fn write(
        &self,
        draft: DraftResult,
        is_inherited: bool,
    ) -> BoxFuture<'_, Result<(), NotStreamable>> {
        Box::pin(async move {
            match draft {
                Ok(Some(draft)) => return self.finish_draft(draft, is_inherited).await,
                Ok(None) => self.is_unsupported.store(true, Ordering::Relaxed),
                Err(error) => self.note_failure(&error),
            }
            Ok(())
        })
    }

    /// Completes the file of `draft`, and lets it replace the last checkpoint.
    async fn finish_draft(&self, draft: Draft, is_inherited: bool) -> Result<(), NotStreamable> {
        let offset = draft.offset();
        let state_bytes = draft.bytes();
        self.schedule.lock().note_encoded(state_bytes);
        self.state_bytes.store(state_bytes, Ordering::Relaxed);

        let proof = self.provenance.proof(&*self.journal, offset).await;
        match draft.finish(&*self.cell, &self.store, &self.key, proof.stamp).await {
            Ok(Finished::File(file)) => self.replace_last(*file, proof, is_inherited).await,
            // The last checkpoint stays, and retention keeps the later events. So the next start folds the right state.
            Ok(Finished::Lossy(loss)) => {
                *self.state_error.lock() = Some(loss.to_string());
                self.schedule.lock().note_encoding_failed();
                self.note_failure(&loss);
            }
            Ok(Finished::NotStreamable) => {
                self.can_stream.store(false, Ordering::Relaxed);
                return Err(NotStreamable);
            }
            Err(error) => self.note_failure(&error),
        }
        Ok(())
    }

    /// Replaces the last checkpoint by `file`, and its proof by `proof`.
    async fn replace_last(&self, file: PayloadWriter, mut proof: Proof, is_inherited: bool) {
        let offset = Offset(proof.offset);
        let bytes = file.written();
        proof.build = if is_inherited { Some(SEVERAL_BUILDS) } else { self.build };

        let written = match self.checkpointed() {
            None => self.store.write_first(&self.key, &proof, file).await,
            Some(_) => self.store.write_next(&self.key, &proof, file).await,
        };
        match written {
            Ok(()) => self.note_success(offset, bytes, is_inherited),
            Err(error) => self.note_failure(&error),
        }
    }

    /// Records that the checkpoint at `offset` is durable, and cancels the retry.
    fn note_success(&self, offset: Offset, bytes: usize, is_inherited: bool) {
        self.checkpointed.store(offset.0, Ordering::Release);
        self.synced.store(offset.0, Ordering::Release);
        self.is_checkpoint_inherited.store(is_inherited, Ordering::Relaxed);
        self.schedule.lock().set_retry(None);

        let projection = self.key.projection;
        let has_failed_before = self.failures.lock().take().is_some();
        if has_failed_before {
            tracing::info!(projection, %offset, "checkpoints are written again");
        } else {
            tracing::debug!(projection, %offset, bytes, "checkpoint written");
        }
    }

    /// Records a failed attempt, and schedules a retry if one can help. Of several failures in a row, only the first is
    /// logged as a warning.
    fn note_failure(&self, error: &dyn fmt::Display) {
        let pause = retry_pause(self.schedule.lock().state_bytes());
        let can_retry_help = self.state_error.lock().is_none();
        self.schedule.lock().set_retry(can_retry_help.then_some(pause));

        let earlier_failures = self.failures.lock().as_ref().map_or(0, |failures| failures.count);
        let count = earlier_failures.saturating_add(1);
        *self.failures.lock() = Some(Failures { count, last_error: error.to_string() });

        let projection = self.key.projection;
        if earlier_failures > 0 {
            tracing::debug!(projection, %error, "still cannot write a checkpoint");
        } else {
            tracing::warn!(projection, %error,
                "cannot write a checkpoint; the node continues, and the next start folds more \
                 events"
            );
        }
    }
}
