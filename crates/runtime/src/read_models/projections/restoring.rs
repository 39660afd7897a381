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
//! | has a new doubt, but a rebuild would lack forgotten events | the start fails, unless the program accepts the doubt |
//! | was stored with a doubt, and a rebuild would lack forgotten events | it is kept, and reads fail |
//! | has lost its proof, and a rebuild would lack forgotten events | it is used, and the view is incomplete |
//! | cannot be read because of an I/O error | rebuild; but once events are forgotten, the start fails |
//!
//! [`known_views`](crate::read_models::known_views) then checks each rebuild that a release causes.

use catga_journal::Journal;
use catga_vocabulary::{Fault, FaultCode, Offset};

use super::erased::ErasedProjection;
use super::stored_state::StoredState;
use super::view_store::{CheckpointKey, SEVERAL_BUILDS, ViewStore};
use crate::StartFault;
use crate::base::named_files::ReadError;
use crate::base::stamp::has_history;
use crate::read_models::provenance::{Doubt, Origin, Proof, Provenance};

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
    /// The proof that must replace the stored one, if the two differ.
    pub(super) new_proof: Option<Proof>,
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
    key: &CheckpointKey,
    files: StoredFiles,
    provenance: &Provenance,
    journal: &dyn Journal,
    build: Option<u64>,
) -> Result<Option<RestoredCheckpoint>, StartFault> {
    let projection = key.projection;
    if let Err(ReadError::OtherVersion(version)) = files.checkpoint {
        provenance.note_former(version);
    }
    let Some(state) = state_or_log(files.checkpoint, key) else { return Ok(None) };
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
    let doubt = match origin {
        Origin::Same => proof_doubt.or_else(|| state.encoding_doubt(cell)),
        Origin::OtherJournal => {
            tracing::warn!(projection, %offset, "folding all events: the journal has lost effects that the checkpoint has");
            return Ok(None);
        }
        Origin::OtherCode(why) => Some(why),
    };

    let stored_doubt = || provenance.stored_doubt(proof.as_ref()?).cloned();
    if let Some(why) = doubt.map(Doubt::key).or_else(stored_doubt)
        && provenance.can_rebuild(journal, offset).await
    {
        tracing::warn!(projection, "folding all events: {why}");
        return Ok(None);
    }
    if decode_into(cell, projection, state).is_none() {
        provenance.note_undecodable();
        return Ok(None);
    }
    if let Some(proof) = &proof {
        provenance.adopt(proof);
    }
    if let Some(doubt) = doubt {
        keep_despite(doubt, proof.as_ref(), provenance)?;
    }

    // The checkpoint is *inherited* if its proof names another executable than the running one. If either hash is
    // unknown, it does not count as inherited.
    let stored_build = proof.as_ref().and_then(|proof| proof.build);
    let is_inherited = stored_build.zip(build).is_some_and(|(stored, running)| stored != running);

    let mut new_proof = provenance.proof(journal, offset).await;
    new_proof.build = if is_inherited { Some(SEVERAL_BUILDS) } else { build };
    let new_proof = (proof.as_ref() != Some(&new_proof)).then_some(new_proof);
    Ok(Some(RestoredCheckpoint { offset, state_bytes, is_inherited, new_proof }))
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

/// Decides what becomes of a checkpoint with a `doubt`, if a rebuild would lack forgotten events.
fn keep_despite(
    doubt: Doubt,
    proof: Option<&Proof>,
    provenance: &Provenance,
) -> Result<(), StartFault> {
    let key = doubt.key_if_kept();
    let is_stored = proof.is_some_and(|proof| proof.doubt.as_ref() == Some(&key));
    match doubt {
        // No release has caused this, and a member may still have the view with its proof.
        Doubt::NoProof | Doubt::UnreadableProof => {
            if !provenance.accepts(&key) {
                provenance.set_lacks(format!("a proof that it is complete: {key}"));
            }
            Ok(())
        }
        // These doubts concern the bytes of the checkpoint, so each start finds them again.
        Doubt::UnsavedField(_) | Doubt::ConvertedOneWay | Doubt::AlikeVariants(_) if is_stored => {
            Ok(())
        }
        _ => provenance.keep_despite(&key, "a rebuild would lack forgotten events"),
    }
}
