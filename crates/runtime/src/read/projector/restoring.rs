//! Decides at the start whether a projection continues from its checkpoint.

use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use catga_core::{Fault, FaultCode, Offset, panic_message};
use catga_journal::Journal;

use super::ErasedProjection;
use crate::base::named_files::ReadError;
use crate::base::stamp::has_history;
use crate::read::provenance::{Doubt, Origin, Proof, Provenance};
use crate::read::view_store::{CheckpointKey, ViewStore};

/// What the files of a projection have given.
pub(super) struct Stored {
    /// The offset, the state and the stamp.
    checkpoint: Result<Option<(Offset, Bytes, Option<u64>)>, ReadError>,
    proof: Result<Option<Proof>, ReadError>,
}

impl Stored {
    /// Blocks.
    ///
    /// # Errors
    /// When a file may be intact and cannot be read, and events are forgotten: a rebuild would replace their last trace.
    pub(super) fn read(
        store: &ViewStore,
        key: &CheckpointKey,
        journal: &dyn Journal,
    ) -> Result<Self, Fault> {
        let stamped = |(offset, state)| Ok((offset, state, store.read_stamp(key)?));
        let found = store.recover(key).and_then(|()| store.read(key));
        let checkpoint = found.and_then(|found| found.map(stamped).transpose());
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
    let (offset, state, stamp) = match stored.checkpoint {
        Ok(found) => found?,
        Err(error @ (ReadError::OtherVersion(_) | ReadError::OtherIncarnation(_))) => {
            let version = key.version;
            tracing::info!(projection, version, %error, "folding all events: the checkpoint is not used");
            return None;
        }
        Err(error) => {
            tracing::warn!(projection, %error, "folding all events: cannot read the checkpoint");
            return None;
        }
    };
    let (proof, mut doubt) = match stored.proof {
        // A release that writes stamps writes proofs too.
        Ok(None) if stamp.is_some() => (None, Some(Doubt::NoProof)),
        Ok(proof) => (proof, None),
        Err(error) => {
            tracing::warn!(projection, %error, "cannot read the proof of a checkpoint");
            (None, Some(Doubt::UnreadableProof))
        }
    };
    let origin = match has_history(journal, offset, stamp).await {
        true => provenance.origin(journal, offset, proof.as_ref()).await,
        false => Origin::OtherJournal,
    };
    match &origin {
        Origin::Same => doubt = doubt.or_else(|| unsaved_field(cell, &state)),
        Origin::OtherJournal => {
            tracing::warn!(projection, %offset, "folding all events: the journal has lost effects that the checkpoint has");
            return None;
        }
        Origin::OtherCode(why) => doubt = Some(*why),
        Origin::OtherEvents(_) => doubt = Some(Doubt::OtherFolds),
    }
    if let Some(why) = doubt.map(Doubt::key).or_else(|| proof.as_ref()?.doubt.clone())
        && (!provenance.needs_forgotten
            || provenance.has_forgotten(journal, (Offset::ZERO, offset)).await == Ok(false))
    {
        tracing::warn!(projection, "folding all events: {}", Doubt::message(&why));
        return None;
    }
    decode_into(cell, projection, offset, &state)?;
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
        tracing::warn!(projection, %error, "cannot write the proof of a checkpoint");
    }
    Some((offset, state.len() as u64, is_inherited))
}

/// Says so if `state` lacks a field of the projection.
pub(super) fn unsaved_field(cell: &dyn ErasedProjection, state: &[u8]) -> Option<Doubt> {
    let name = catch_unwind(AssertUnwindSafe(|| cell.unsaved_struct(state))).ok()??;
    Some(match name {
        catga_core::CONVERTED_ONE_WAY => Doubt::ConvertedOneWay,
        name if name.contains("::") => Doubt::AlikeVariants(name),
        name => Doubt::UnsavedField(name),
    })
}

fn decode_into(
    cell: &dyn ErasedProjection,
    projection: &str,
    offset: Offset,
    state: &[u8],
) -> Option<()> {
    // Unwind safe, since `restore` changes the cell last.
    match catch_unwind(AssertUnwindSafe(|| cell.restore(offset, state))) {
        Ok(Ok(true)) => {
            tracing::info!(projection, %offset, "restored from its checkpoint");
            return Some(());
        }
        Ok(Ok(false)) => tracing::debug!(projection, "the projection no longer has checkpoints"),
        Ok(Err(error)) => {
            tracing::warn!(projection, %error, "folding all events: cannot decode the checkpoint");
        }
        Err(panic) => {
            let panic = panic_message(&*panic);
            tracing::warn!(projection, panic, "folding all events: `restore` panicked");
        }
    }
    None
}
