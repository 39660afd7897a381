//! What a table's database stores beside its rows.

use catga_core::{Offset, TableError, TableStore};
use prost::Message;

use super::dead_letters::{Change, DeadLetters};
use crate::views::provenance::Proof;

const PROOF: &str = "proof";
const DEAD_LETTERS: &str = "dead-letters";
const TAIL: &str = "dead-letters-tail";

/// Precedes dead letters with unlisted effects. No message begins so: earlier releases, which would lose those effects,
/// cannot decode it.
const HAS_UNLISTED: &[u8] = &[0];

/// The position of a database, and its notes. They may be newer than the position, which then fences the next
/// transaction.
#[derive(Debug, Default)]
pub(super) struct Notes {
    pub(super) position: Offset,
    /// None until a release with proofs has written to the table.
    pub(super) proof: Option<Proof>,
    /// None if they are unchanged.
    pub(super) dead_letters: Option<DeadLetters>,
}

impl Notes {
    /// Reads the notes of a store that was just at `position`. `known` are the dead letters that the caller has.
    pub(super) async fn read(
        store: &dyn TableStore,
        position: Offset,
        known: &DeadLetters,
    ) -> Result<Self, TableError> {
        let proof: Option<Proof> = read(store, PROOF).await?;
        let dead_letters = match proof.as_ref().map_or(0, |proof| proof.dead_letters_at) {
            // All transactions of one release change them at the same offset.
            at if at == known.changed_at && at <= position.0 && !known.is_releasing => None,
            _ => {
                // The tail first, so that the base is never older than the one that it continues.
                let tail = read(store, TAIL).await?.unwrap_or_default();
                Some(DeadLetters::join(read(store, DEAD_LETTERS).await?.unwrap_or_default(), tail))
            }
        };
        Ok(Self { position, proof, dead_letters })
    }

    /// The notes of a transaction that makes `change` in the `known` dead letters.
    pub(super) fn encode(
        proof: &mut Proof,
        known: &DeadLetters,
        change: &Change,
    ) -> Vec<(&'static str, Vec<u8>)> {
        proof.dead_letters_at = known.changed_at.max(change.at);
        let mut notes = vec![(PROOF, proof.encode_to_vec())];
        if change.at > 0 {
            let (part, is_base) = known.part_with(change);
            let mark = if part.has_unlisted() { HAS_UNLISTED } else { &[] };
            let name = if is_base { DEAD_LETTERS } else { TAIL };
            notes.push((name, [mark, &part.encode_to_vec()].concat()));
        }
        notes
    }
}

async fn read<T: Message + Default>(
    store: &dyn TableStore,
    name: &'static str,
) -> Result<Option<T>, TableError> {
    let decode = |bytes: Vec<u8>| T::decode(bytes.strip_prefix(HAS_UNLISTED).unwrap_or(&bytes));
    let decoded = store.note(name).await?.map(decode).transpose();
    decoded.map_err(|error| {
        TableError::Damaged(format!("cannot decode its note `{name}`: {error}; {REBUILD}"))
    })
}

/// How an operator gets past rows that cannot be used.
pub(super) const REBUILD: &str = "stop the nodes that use it, and remove its file or drop its schema: the next start rebuilds it";
