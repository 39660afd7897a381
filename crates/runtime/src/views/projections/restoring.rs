//! Decides at the start of a node whether a projection continues from its checkpoint, or folds all events again (a
//! *rebuild*).
//!
//! A checkpoint is stored with a *proof*, a record of which journal and which code made it. A *doubt* is a reason why a
//! rebuild might give a different state than the checkpoint has.
//!
//! | the checkpoint | result |
//! |---|---|
//! | is from this journal and these folds | it is used |
//! | is missing or corrupt, or of another version or incarnation | rebuild |
//! | includes effects that the journal has since lost | rebuild |
//! | has a [doubt](Doubt), such as a changed fold | rebuild |
//! | has a doubt, but a rebuild would lack forgotten events | it is used, and the view has a finding |
//! | cannot be read because of an I/O error | rebuild; but once events are forgotten, the start fails |

use catga_core::{Fault, FaultCode, Offset};
use catga_journal::Journal;

use super::erased::ErasedProjection;
use super::stored_state::StoredState;
use super::view_store::{CheckpointKey, SEVERAL_BUILDS, ViewStore};
use crate::base::named_files::ReadError;
use crate::base::stamp::has_history;
use crate::views::provenance::{Doubt, Origin, Proof, Provenance};

/// The results of reading the two files of a projection: the checkpoint, and the proof of its origin.
pub(super) struct StoredFiles {
    checkpoint: Result<Option<StoredState>, ReadError>,
    proof: Result<Option<Proof>, ReadError>,
}

/// The checkpoint from which a projection continues. The default stands for no checkpoint.
#[derive(Default)]
pub(super) struct RestoredCheckpoint {
    pub(super) offset: Offset,
    /// The size of the encoded state.
    pub(super) state_bytes: u64,
    /// True if another executable has folded some of the events.
    pub(super) is_inherited: bool,
}

impl StoredFiles {
    /// Reads both files. Most errors are kept in the result, for [`restore`] to judge. Blocks.
    ///
    /// # Errors
    /// When a file cannot be read but may be intact, and the journal has forgotten events. The checkpoint may be the
    /// last trace of those events, and a rebuild would replace it.
    pub(super) fn read(
        cell: &dyn ErasedProjection,
        store: &ViewStore,
        key: &CheckpointKey,
        journal: &dyn Journal,
    ) -> Result<Self, Fault> {
        let checkpoint = store.recover(key).and_then(|()| StoredState::read(cell, store, key));
        let proof = if let Ok(Some(_)) = checkpoint { store.read_proof(key) } else { Ok(None) };

        let first_error = checkpoint.as_ref().err().or(proof.as_ref().err());
        if let Some(error) = first_error
            && error.may_be_temporary()
            && journal.forgotten_upto() > Offset::ZERO
        {
            let message = format!(
                "cannot read {error}; a rebuild of the projection `{}` may lack forgotten events, so start again, \
                 or move the file away if the error stays",
                key.projection
            );
            return Err(Fault::new(FaultCode::Unreadable, message));
        }
        Ok(Self { checkpoint, proof })
    }
}

/// Restores the checkpoint in `files` into `cell`. If the checkpoint is not usable, logs why and returns `None`.
/// `build` is the hash of this executable. Blocks.
///
/// The journal must have applied everything that was committed before this process started. Otherwise a journal that
/// only lags would seem to have lost effects.
pub(super) async fn restore(
    cell: &dyn ErasedProjection,
    store: &ViewStore,
    key: &CheckpointKey,
    files: StoredFiles,
    provenance: &Provenance,
    journal: &dyn Journal,
    build: Option<u64>,
) -> Option<RestoredCheckpoint> {
    let projection = key.projection;
    let state = state_or_log(files.checkpoint, key)?;
    let offset = state.offset;
    let state_bytes = state.bytes;
    let (proof, proof_doubt) = match files.proof {
        // The proof file was lost. The checkpoint has a stamp (a hash of its last effect), and every release that
        // writes stamps also writes proof files.
        Ok(None) if state.stamp.is_some() => (None, Some(Doubt::NoProof)),
        Ok(proof) => (proof, None),
        Err(error) => {
            tracing::warn!(projection, %error, "cannot read the proof of a checkpoint");
            (None, Some(Doubt::UnreadableProof))
        }
    };

    let origin = if has_history(journal, offset, state.stamp).await {
        provenance.origin(journal, offset, proof.as_ref()).await
    } else {
        Origin::OtherJournal
    };
    let doubt = match &origin {
        Origin::Same => proof_doubt.or_else(|| state.encoding_doubt(cell)),
        Origin::OtherJournal => {
            tracing::warn!(projection, %offset, "folding all events: the journal has lost effects that the checkpoint has");
            return None;
        }
        Origin::OtherCode(why) => Some(*why),
        Origin::OtherEvents(_) => Some(Doubt::OtherFolds),
    };

    // A doubt leads to a rebuild, whether it was found just now or is stored in the proof. But the checkpoint is kept
    // if the rebuild may lack forgotten events that the view needs.
    if let Some(doubt_key) = doubt.map(Doubt::key).or_else(|| proof.as_ref()?.doubt.clone()) {
        let is_rebuild_complete = !provenance.needs_forgotten
            || provenance.has_forgotten(journal, (Offset::ZERO, offset)).await == Ok(false);
        if is_rebuild_complete {
            tracing::warn!(projection, "folding all events: {}", Doubt::message(&doubt_key));
            return None;
        }
    }

    decode_into(cell, projection, state)?;
    if let Some(proof) = &proof {
        provenance.adopt(proof);
    }
    note_doubt_of_kept_checkpoint(provenance, origin, doubt);

    // The checkpoint is *inherited* if its proof names another executable than the running one. If either hash is
    // unknown, it does not count as inherited.
    let stored_build = proof.as_ref().and_then(|proof| proof.build);
    let is_inherited = stored_build.zip(build).is_some_and(|(stored, running)| stored != running);

    // Update the stored proof now rather than with the next checkpoint, so that a doubt or missing events found above
    // are still known after a restart.
    let mut new_proof = provenance.proof(journal, offset).await;
    new_proof.build = if is_inherited { Some(SEVERAL_BUILDS) } else { build };
    if proof.as_ref() != Some(&new_proof)
        && let Err(error) = store.write_proof(key, &new_proof).await
    {
        tracing::warn!(projection, %error, "cannot write the proof of a checkpoint");
    }
    Some(RestoredCheckpoint { offset, state_bytes, is_inherited })
}

/// Returns the state that was read, if there is one. After an error, logs why all events are folded.
fn state_or_log(
    checkpoint: Result<Option<StoredState>, ReadError>,
    key: &CheckpointKey,
) -> Option<StoredState> {
    let projection = key.projection;
    match checkpoint {
        Ok(state) => state,
        // This is expected after the program has raised the version, or after a restore from a backup.
        Err(error @ (ReadError::OtherVersion(_) | ReadError::OtherIncarnation(_))) => {
            let version = key.version;
            tracing::info!(projection, version, %error, "folding all events: the checkpoint is not used");
            None
        }
        Err(error) => {
            tracing::warn!(projection, %error, "folding all events: cannot read the checkpoint");
            None
        }
    }
}

/// Makes `state` the state of `cell`. If that is not possible, logs why and returns `None`.
fn decode_into(cell: &dyn ErasedProjection, projection: &str, state: StoredState) -> Option<()> {
    let offset = state.offset;
    match state.into_copy(cell) {
        Ok(Some(mut copy)) => {
            cell.swap(&mut *copy);
            tracing::info!(projection, %offset, "restored from its checkpoint");
            // The swap has left the offset as it was. Folding no events sets it.
            cell.fold(&[], offset).ok()
        }
        Ok(None) => {
            tracing::debug!(projection, "the projection no longer has checkpoints");
            None
        }
        Err(error) => {
            tracing::warn!(projection, %error, "folding all events: cannot decode the checkpoint");
            None
        }
    }
}

/// Gives the view a finding if its checkpoint is used despite a `doubt`.
///
/// The finding is `view-incomplete` if the fold of an event type was added or removed, and an event of that type exists
/// up to the checkpoint's offset. Otherwise it is `view-unproven`.
fn note_doubt_of_kept_checkpoint(provenance: &Provenance, origin: Origin, doubt: Option<Doubt>) {
    if let Origin::OtherEvents(name) = origin {
        provenance.set_lacks(format!(
            "what its changed folds make of earlier events `{name}`; its checkpoint is used, since a rebuild \
             would lack forgotten events"
        ));
    } else if let Some(doubt) = doubt {
        provenance.set_doubt(doubt.key_if_kept());
    }
}
