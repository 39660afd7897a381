//! Reads and encodes the *notes* of a table: named values that its database stores in the same transaction as the rows.
//!
//! There are three notes. One holds the table's [`Proof`], the record of which journal and which code produced the
//! rows. The other two hold its list of [`DeadLetters`] (failed effects), which is stored as a *base* and a short
//! *tail* of recent entries.

use catga_vocabulary::{Offset, TableError, TableStore};
use prost::Message;

use super::dead_letters::{Change, DeadLetters, PartKind};
use crate::read_models::provenance::Proof;

// The names of the notes.
const PROOF: &str = "proof";
const BASE: &str = "dead-letters";
const TAIL: &str = "dead-letters-tail";

/// The prefix of a dead-letter note if the list has overflowed, so that some waiting effects are *unlisted*: they have
/// no entry in the list.
///
/// No protobuf message begins with this byte, so the prefix cannot be mistaken for the start of a note.
const UNLISTED_PREFIX: &[u8] = &[0];

/// Tells an operator how to recover from rows that cannot be used. Several messages end with this text.
pub(super) const HOW_TO_REBUILD: &str = "stop the nodes that use it, and remove its file or drop its schema: \
                                         the next start rebuilds it";

/// The name and the content of a note, as [`TableStore::commit_with`] takes them.
pub(super) type EncodedNote = (&'static str, Vec<u8>);

/// The *position* of a database (the offset up to which its rows are folded), and its decoded notes.
///
/// The notes are read after the position, so they may be newer if another node has committed in between. That is
/// harmless: the database rejects this node's next transaction, which expects the older position.
#[derive(Debug, Default)]
pub(super) struct Notes {
    pub(super) position: Offset,
    /// `None` until a release that stores proofs has written to the table.
    pub(super) proof: Option<Proof>,
    /// `None` if the stored dead letters are those that the reader already has.
    pub(super) dead_letters: Option<DeadLetters>,
}

impl Notes {
    /// Reads the notes of a store, from which the caller has just read `position`. The dead letters are read only if
    /// they may differ from the `known` ones.
    pub(super) async fn read(
        store: &dyn TableStore,
        position: Offset,
        known: &DeadLetters,
    ) -> Result<Self, TableError> {
        let proof: Option<Proof> = read_note(store, PROOF).await?;

        // Skip reading the dead letters if they last changed at the same offset as the known ones. That test fails to
        // detect a change during a retry or a discard that takes several transactions, since these all change the list
        // at the same offset. So also require that neither list is in the middle of such a request. The stored list is
        // in the middle of one if the position is still before `changed_at`.
        let changed_at = proof.as_ref().map_or(0, |proof| proof.dead_letters_at);
        if changed_at == known.changed_at && changed_at <= position.0 && !known.is_unparking {
            return Ok(Self { position, proof, dead_letters: None });
        }

        // Another node may commit between the two reads. The tail is read first, so that the base is either the one
        // that the tail continues, or a newer one that includes the tail.
        let tail = read_note(store, TAIL).await?.unwrap_or_default();
        let base = read_note(store, BASE).await?.unwrap_or_default();
        Ok(Self { position, proof, dead_letters: Some(DeadLetters::join(base, tail)) })
    }

    /// Encodes the notes of a transaction that applies `change` to the `known` dead letters. Also records in `proof`
    /// when the dead letters last changed.
    pub(super) fn encode(
        proof: &mut Proof,
        known: &DeadLetters,
        change: &Change,
    ) -> Vec<EncodedNote> {
        proof.dead_letters_at = known.changed_at.max(change.at);
        let mut notes = vec![(PROOF, proof.encode_to_vec())];

        if !change.is_empty() {
            let (part, kind) = known.part_with(change);
            let prefix = if part.has_unlisted() { UNLISTED_PREFIX } else { &[] };
            let name = match kind {
                PartKind::Base => BASE,
                PartKind::Tail => TAIL,
            };
            notes.push((name, [prefix, &part.encode_to_vec()].concat()));
        }
        notes
    }
}

/// Reads and decodes the note `name`; `None` if the database has no such note.
async fn read_note<T: Message + Default>(
    store: &dyn TableStore,
    name: &'static str,
) -> Result<Option<T>, TableError> {
    let Some(bytes) = store.note(name).await? else { return Ok(None) };
    let message = bytes.strip_prefix(UNLISTED_PREFIX).unwrap_or(&bytes);
    T::decode(message).map(Some).map_err(|error| {
        TableError::Damaged(format!("cannot decode its note `{name}`: {error}; {HOW_TO_REBUILD}"))
    })
}
