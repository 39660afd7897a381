//! Decides at the start whether a projection continues from its checkpoint.

use catga_core::{Fault, FaultCode, Offset};
use catga_journal::Journal;

use super::ErasedProjection;
use super::stored_state::StoredState;
use super::view_store::{CheckpointKey, ViewStore};
use crate::base::named_files::ReadError;
use crate::base::stamp::has_history;
use crate::views::provenance::{Doubt, Origin, Proof, Provenance};

const LOG_TARGET: &str = "catga_runtime::read::projector::restoring";

/// What the files of a projection have given.
pub(super) struct Stored {
    checkpoint: Result<Option<StoredState>, ReadError>,
    proof: Result<Option<Proof>, ReadError>,
}

impl Stored {
    /// Blocks.
    ///
    /// # Errors
    /// When a file may be intact and cannot be read, and events are forgotten: a rebuild would replace their last trace.
    pub(super) fn read(
        cell: &dyn ErasedProjection,
        store: &ViewStore,
        key: &CheckpointKey,
        journal: &dyn Journal,
    ) -> Result<Self, Fault> {
        let checkpoint = store.recover(key).and_then(|()| StoredState::read(cell, store, key));
        let proof = if let Ok(Some(_)) = checkpoint { store.read_proof(key) } else { Ok(None) };
        match checkpoint.as_ref().err().or(proof.as_ref().err()) {
            Some(error) if error.may_pass() && journal.forgotten_upto() > Offset::ZERO => {
                let message = format!(
                    "cannot read {error}; a rebuild of the projection `{}` may lack forgotten events, so start again, \
                     or move the file away if the error stays",
                    key.projection
                );
                Err(Fault::new(FaultCode::Unreadable, message))
            }
            _ => Ok(Self { checkpoint, proof }),
        }
    }
}

/// Restores the last checkpoint into `cell`, and returns its offset, its size and whether another executable than
/// `build` has folded it. If it is not usable, logs why and returns none. The journal must have applied everything
/// that was committed before this process started. Blocks.
///
/// A checkpoint of other folds is still used if a rebuild would lack forgotten events. That is a finding.
pub(super) async fn restore(
    cell: &dyn ErasedProjection,
    (store, key, stored): (&ViewStore, &CheckpointKey, Stored),
    provenance: &Provenance,
    journal: &dyn Journal,
    build: Option<u64>,
) -> Option<(Offset, u64, bool)> {
    let projection = key.projection;
    let state = match stored.checkpoint {
        Ok(found) => found?,
        Err(error @ (ReadError::OtherVersion(_) | ReadError::OtherIncarnation(_))) => {
            let version = key.version;
            tracing::info!(target: LOG_TARGET, projection, version, %error, "folding all events: the checkpoint is not used");
            return None;
        }
        Err(error) => {
            tracing::warn!(target: LOG_TARGET, projection, %error, "folding all events: cannot read the checkpoint");
            return None;
        }
    };
    let offset = state.offset;
    let stamp = state.stamp;
    let len = state.len;
    let (proof, mut doubt) = match stored.proof {
        // A release that writes stamps writes proofs too.
        Ok(None) if stamp.is_some() => (None, Some(Doubt::NoProof)),
        Ok(proof) => (proof, None),
        Err(error) => {
            tracing::warn!(target: LOG_TARGET, projection, %error, "cannot read the proof of a checkpoint");
            (None, Some(Doubt::UnreadableProof))
        }
    };
    let origin = match has_history(journal, offset, stamp).await {
        true => provenance.origin(journal, offset, proof.as_ref()).await,
        false => Origin::OtherJournal,
    };
    match &origin {
        Origin::Same => doubt = doubt.or_else(|| state.unsaved_field(cell)),
        Origin::OtherJournal => {
            tracing::warn!(target: LOG_TARGET, projection, %offset, "folding all events: the journal has lost effects that the checkpoint has");
            return None;
        }
        Origin::OtherCode(why) => doubt = Some(*why),
        Origin::OtherEvents(_) => doubt = Some(Doubt::OtherFolds),
    }
    if let Some(why) = doubt.map(Doubt::key).or_else(|| proof.as_ref()?.doubt.clone())
        && (!provenance.needs_forgotten
            || provenance.has_forgotten(journal, (Offset::ZERO, offset)).await == Ok(false))
    {
        tracing::warn!(target: LOG_TARGET, projection, "folding all events: {}", Doubt::message(&why));
        return None;
    }
    decode_into(cell, projection, state)?;
    proof.iter().for_each(|proof| provenance.adopt(proof));
    match (origin, doubt) {
        (Origin::OtherEvents(name), _) => {
            provenance.set_lacks(format!(
                "what its changed folds make of earlier events `{name}`; its checkpoint is used, since a rebuild \
                 would lack forgotten events"
            ));
        }
        (_, Some(why)) => provenance.set_doubt(why.key_if_kept()),
        (_, None) => {}
    }
    let is_inherited =
        proof.as_ref().and_then(|it| it.build).zip(build).is_some_and(|(was, is)| was != is);
    let mut current = provenance.proof(journal, offset).await;
    current.build = if is_inherited { Some(0) } else { build };
    if proof.as_ref() != Some(&current)
        && let Err(error) = store.write_proof(key, &current).await
    {
        tracing::warn!(target: LOG_TARGET, projection, %error, "cannot write the proof of a checkpoint");
    }
    Some((offset, len, is_inherited))
}

fn decode_into(cell: &dyn ErasedProjection, projection: &str, state: StoredState) -> Option<()> {
    let offset = state.offset;
    match state.into_copy(cell) {
        Ok(Some(mut copy)) => {
            cell.swap(&mut *copy);
            tracing::info!(target: LOG_TARGET, projection, %offset, "restored from its checkpoint");
            return cell.fold(&[], offset).ok();
        }
        Ok(None) => {
            tracing::debug!(target: LOG_TARGET, projection, "the projection no longer has checkpoints")
        }
        Err(error) => {
            tracing::warn!(target: LOG_TARGET, projection, %error, "folding all events: cannot decode the checkpoint");
        }
    }
    None
}
