//! Calls the folds, the index methods and the codec of an aggregate, and catches their panics.
//!
//! The type of the aggregate is erased here, so that the other modules are compiled once for all aggregates.

use std::any::Any;
use std::convert::Infallible;
use std::fmt::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use catga_journal::Journal;
use catga_vocabulary::{
    Aggregate, Fault, FoldError, Indexing, RecordedEvent, StreamName, payload_hash,
};

use super::layout::{self, LAYOUT, StreamKey, StreamRecord};
use crate::history::events::{At, StateError, fold_one, fold_upto};
use crate::read_models::panics::{caught, unless_panicked};

/// A larger state is not stored, and is folded again unless it is [kept](super::kept_states).
const STATE_BYTES_MAX: usize = 16 << 20;

/// The state of an aggregate of any type.
pub(crate) type AnyState = Arc<dyn Any + Send + Sync>;

/// An aggregate that has indexes.
#[derive(Debug)]
pub(super) struct Definition {
    pub(super) indexing: &'static Indexing,
    /// The name of the aggregate.
    pub(super) category: &'static str,
    /// The same, as it is escaped in the names of streams.
    pub(super) stored_category: String,
    fold: fn(Option<AnyState>, &RecordedEvent) -> Result<AnyState, FoldError>,
    /// True once the codec has accepted a state, and so has examined the type.
    has_encoded: AtomicBool,
}

impl Definition {
    pub(super) fn of<A: Aggregate>(indexing: &'static Indexing) -> Self {
        Self {
            indexing,
            category: A::CATEGORY,
            stored_category: StreamName::new(A::CATEGORY, "").category().to_owned(),
            fold: |state, event| {
                let state = state.and_then(|state| state.downcast::<A>().ok());
                Ok(Arc::new(event.fold_into(state.map(Arc::unwrap_or_clone))?))
            },
            has_encoded: AtomicBool::new(false),
        }
    }

    /// A hash of all that is known to decide the contents of a store. A store with another hash is not used.
    pub(super) fn hash(&self, separates_tenants: bool) -> u64 {
        let scopes = if separates_tenants { "owners" } else { "false" };
        let mut description = format!("{LAYOUT} {} {scopes}", self.indexing.folds_hash);
        for method in self.indexing.methods {
            let _ = write!(description, " {}:", method.source_hash);
            (method.describe)(&mut description);
        }
        payload_hash(description.as_bytes())
    }

    /// The [key](layout::stream_key) by which the store names `stream`.
    pub(super) fn key_of(&self, stream: &StreamName) -> StreamKey {
        layout::stream_key(&stream.as_str()[self.stored_category.len()..])
    }

    /// The reverse of [`key_of`](Self::key_of).
    pub(super) fn stream_of(&self, key: &[u8]) -> StreamName {
        let mut name = self.stored_category.clone();
        layout::push_stream_key(key, &mut name);
        StreamName::from_stored(name)
    }

    /// Folds `event` into `state`.
    pub(super) fn fold(
        &self,
        state: &mut Option<AnyState>,
        event: &RecordedEvent,
    ) -> Result<(), Fault> {
        fold_one(&mut |event| self.fold_uncaught(state, event), event)
    }

    fn fold_uncaught(
        &self,
        state: &mut Option<AnyState>,
        event: &RecordedEvent,
    ) -> Result<(), FoldError> {
        *state = Some((self.fold)(state.take(), event)?);
        Ok(())
    }

    /// Returns the values of all index methods for `state`, each after the number of its index, in ascending order and
    /// without duplicates.
    pub(super) fn values(&self, state: &AnyState) -> Result<Vec<Vec<u8>>, String> {
        let mut values = Vec::new();
        for (method, number) in self.indexing.methods.iter().zip(1..) {
            let earlier = values.len();
            let call = || {
                (method.encode_values)(&**state, &mut values);
                Ok::<(), Infallible>(())
            };
            caught(method.name, call).map_err(|panic| format!("its index method {panic}"))?;
            values[earlier..].iter_mut().for_each(|value| value.insert(0, number));
        }
        values.sort_unstable();
        values.dedup();
        values.push(vec![layout::CREATED]);
        Ok(values)
    }

    /// Encodes `state`, or says why it cannot be stored.
    pub(super) fn encode(&self, state: &AnyState) -> Result<Vec<u8>, String> {
        let codec = &self.indexing.codec;
        let mut further = None;
        if self.has_encoded.load(Ordering::Relaxed) {
            further = unless_panicked(|| codec.encode_further(&**state));
        }
        // The slow way also has a second encoding for some types, and says what is wrong with a state.
        let encoded = match further {
            Some(encoded) => encoded,
            None => caught("serde", || codec.snapshots.encode(&**state))?,
        };
        self.has_encoded.store(true, Ordering::Relaxed);
        if encoded.len() > STATE_BYTES_MAX {
            return Err(format!("it has more than {STATE_BYTES_MAX} bytes"));
        }
        Ok(encoded)
    }

    /// The size of `state` when it is encoded; zero if that fails.
    pub(super) fn size(&self, state: &AnyState) -> usize {
        unless_panicked(|| self.indexing.codec.encoded_size(&**state)).unwrap_or(0)
    }

    /// Decodes the state of `record`; `None` if the stream must be folded instead.
    ///
    /// An *inherited* record is from another executable, whose state may have had other fields. Such a state is used
    /// only if this executable encodes it to the same bytes. Their order does not count, since a `HashMap` has none.
    pub(super) fn decode(&self, record: &StreamRecord, is_inherited: bool) -> Option<AnyState> {
        self.decode_state(record.state.as_ref()?, is_inherited)
    }

    /// As [`decode`](Self::decode), for an encoded state.
    pub(super) fn decode_state(&self, bytes: &[u8], is_inherited: bool) -> Option<AnyState> {
        let state = caught("serde", || self.indexing.codec.snapshots.decode(bytes)).ok()?;
        if is_inherited && !has_same_bytes(&self.encode(&state).ok()?, bytes) {
            return None;
        }
        Some(state)
    }

    /// Folds `stream` from the history, up to `version`.
    pub(super) async fn fold_history(
        &self,
        journal: &dyn Journal,
        stream: &StreamName,
        version: u64,
    ) -> Result<AnyState, StateError> {
        let mut state = None;
        let mut fold = |event: &RecordedEvent| self.fold_uncaught(&mut state, event);
        fold_upto(journal, None, stream, At::Version(version), version, &mut fold).await?;
        Ok(state.expect("an event was folded"))
    }
}

/// True if `one` has each byte as often as `other`.
fn has_same_bytes(one: &[u8], other: &[u8]) -> bool {
    let counts = |bytes: &[u8]| {
        let mut counts = [0_usize; 256];
        bytes.iter().for_each(|byte| counts[usize::from(*byte)] += 1);
        counts
    };
    one == other || counts(one) == counts(other)
}
