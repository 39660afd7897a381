//! Lists the reasons why a stored view may differ from what a rebuild would produce. Also computes the id that a
//! program writes in the view's attribute to accept such a reason.
//!
//! Each such reason is a *doubt*, and has a *key*. A key reads like a sentence, but it is a stored format: it is saved
//! with the view (in its `Proof`), nodes that share a table exchange it, and the id that a program writes in
//! `accept = "…"` is a hash of it. So never edit a key.

use catga_vocabulary::{Offset, payload_hash};

/// Ends the key of a projection that keeps its checkpoint despite the doubt.
const KEPT: &str = "; its checkpoint is used, since a rebuild would lack forgotten events";

/// Why a view may be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Doubt {
    /// The source of a fold has changed, and the view's version has not.
    OtherFolds,
    /// The `Default` of a projection has changed, and its version has not.
    OtherDefault,
    /// Folding only the events that are not forgotten gives a state that differs from the projection's.
    OtherState,
    /// Another executable has folded a projection, and this one fails at one of those events.
    CannotRefold,
    /// A table's folds now turn old events into SQL statements that differ from the stored ones.
    OtherStatements {
        /// The difference between the hashes of the new and the stored statements. It is part of the key, so that the
        /// next change is a new doubt.
        difference: u64,
    },
    /// The checkpoint of a projection has lost its proof, which says what journal and what code have made it.
    NoProof,
    /// The proof of a projection's checkpoint cannot be read.
    UnreadableProof,
    /// A field of the state has `serialize_with`, and no `deserialize_with`.
    ConvertedOneWay,
    /// The `untagged` enum with this name has variants that a checkpoint cannot tell apart.
    AlikeVariants(&'static str),
    /// The struct with this name has a field that the checkpoint lacks.
    UnsavedField(&'static str),
    /// A table has stored the effect at this offset after newer ones. The effect had failed, or had waited behind a
    /// failed one. It was stored only after an operator's retry or discard.
    OutOfOrder(Offset),
}

impl Doubt {
    /// The stored form of this doubt, which must never change.
    pub(crate) fn key(self) -> String {
        match self {
            Self::OtherFolds => "its folds have changed, and its version has not".into(),
            Self::OtherDefault => "its `Default` has changed, and its version has not".into(),
            Self::OtherState => String::from(
                "the events that are left fold to another state, so its code has changed or \
                 `needs_forgotten = false` is a mistake",
            ),
            Self::CannotRefold => {
                "another executable has folded it, and this one cannot fold its events again".into()
            }
            Self::OtherStatements { difference } => format!(
                "its folds make other statements of earlier events (difference {difference:016x}), and its \
                 version has not changed"
            ),
            Self::NoProof => "its checkpoint has no proof".into(),
            Self::UnreadableProof => "the proof of its checkpoint cannot be read".into(),
            Self::ConvertedOneWay => String::from(
                "a field has `serialize_with` and no `deserialize_with`, so its checkpoint may have changed it",
            ),
            Self::AlikeVariants(name) => {
                format!("`{name}` has `untagged` variants that its checkpoint cannot tell apart")
            }
            Self::UnsavedField(name) => format!(
                "`{name}` has a new field or one that serde skips, which its checkpoint lacks"
            ),
            Self::OutOfOrder(Offset(effect)) => format!(
                "it has stored the effect at offset {effect} after newer ones, since a dead letter held it back"
            ),
        }
    }

    /// The key for a projection that keeps its checkpoint despite this doubt.
    pub(crate) fn key_if_kept(self) -> String {
        self.key() + KEPT
    }

    /// The part of `key` that names the cause. This takes a key and not a `Doubt`, since another release may have
    /// stored the key.
    pub(super) fn cause(key: &str) -> &str {
        key.strip_suffix(KEPT).unwrap_or(key)
    }

    /// The id that a program writes in `accept`. It depends on a hash of the view's code, so that accepting one change
    /// does not accept later changes too.
    pub(super) fn id(key: &str, code_hash: u64) -> String {
        format!("{:08x}", (payload_hash(key.as_bytes()) ^ code_hash) >> 32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ids_that_programs_accept_never_change() {
        for (key, id) in [
            (Doubt::OtherFolds.key(), "9fd5a619"),
            (Doubt::OtherFolds.key_if_kept(), "60c36e7e"),
            (Doubt::OtherDefault.key(), "2508ebe6"),
            (Doubt::OtherState.key(), "32607560"),
            (Doubt::OtherStatements { difference: 7 }.key(), "84f19534"),
            (Doubt::NoProof.key(), "d0893ed9"),
            (Doubt::UnreadableProof.key(), "54f6fc46"),
            (Doubt::ConvertedOneWay.key(), "8546d586"),
            (Doubt::AlikeVariants("a::Price").key(), "879bb5b6"),
            (Doubt::UnsavedField("Row").key(), "870040f9"),
            (Doubt::OutOfOrder(Offset(7)).key(), "ce4715c5"),
        ] {
            assert_eq!(Doubt::id(&key, 0), id, "{key}");
        }
    }
}
