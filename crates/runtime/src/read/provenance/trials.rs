//! Notices folds that behave differently, as after a change of a constant, a called function or the type of a field:
//! a view remembers what they make of a few events.
//!
//! A correct fold may hang or panic on a history that never happened. So a projection folds only its first events, as
//! a rebuild does. The folds of a table have no state, and get its samples.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use catga_core::{Projection, RecordedEvent, TableProjection, payload_hash};

/// How often a trial must give one digest before that is stored, and before it counts as a change. A fold may depend
/// on the order of a `HashSet`.
const RUNS_TO_STORE: usize = 4;
const RUNS_TO_DIFFER: usize = 64;

/// Folds events into an empty view, and returns the digest of the result.
pub(super) type Trial = fn(&[&RecordedEvent]) -> Option<u64>;

/// The digests of trials by the hashes of their events, so that a trial with a forgotten event is not compared.
pub(super) type Outcomes = BTreeMap<u64, u64>;

pub(super) fn of_projection<P: Projection>(events: &[&RecordedEvent]) -> Option<u64> {
    let (digest, mut state) = (P::STATE_DIGEST?, P::default());
    events.iter().try_for_each(|event| state.fold(event)).ok()?;
    Some(digest(&state.save().ok()??))
}

pub(super) fn of_table<T: TableProjection>(events: &[&RecordedEvent]) -> Option<u64> {
    events.iter().try_fold(0, |sum, event| {
        let statements = T::fold(event).ok()?.into_statements().into_iter();
        Some(
            statements
                .map(|it| payload_hash(it.to_string().as_bytes()))
                .fold(sum, u64::wrapping_add),
        )
    })
}

/// The events of each trial.
pub(super) type Inputs<'e> = Vec<Vec<&'e RecordedEvent>>;

/// The outcomes of `inputs`. Those in `known` are of this process, and are not computed again.
pub(super) fn outcomes(trial: Trial, inputs: &Inputs<'_>, known: &Outcomes) -> Outcomes {
    let outcome = |input: &Vec<_>| {
        let digest = known.get(&key(input)).copied().or_else(|| {
            run(trial, input).filter(|digest| repeats(trial, input, *digest, RUNS_TO_STORE))
        });
        Some((key(input), digest?))
    };
    inputs.iter().filter_map(outcome).collect()
}

/// A hash of the first outcome of `inputs` that differs from the `stored` one.
pub(super) fn change(trial: Trial, inputs: &Inputs<'_>, stored: &Outcomes) -> Option<u64> {
    inputs.iter().find_map(|input| {
        let (was, is) = (*stored.get(&key(input))?, run(trial, input)?);
        (was != is && repeats(trial, input, is, RUNS_TO_DIFFER)).then(|| key(input) ^ is)
    })
}

/// The `first` events of a projection, or else each of the `samples`. The stored keys have a sample twice.
pub(super) fn inputs<'e>(
    first: Option<&'e [RecordedEvent]>,
    samples: &'e [RecordedEvent],
) -> Inputs<'e> {
    match first {
        Some([]) => Vec::new(),
        Some(first) => vec![first.iter().collect()],
        None => samples.iter().map(|event| vec![event; 2]).collect(),
    }
}

fn key(input: &[&RecordedEvent]) -> u64 {
    input.iter().fold(0, |hash, RecordedEvent { meta, payload, .. }| {
        let parts = [hash, meta.position.offset.0, meta.index.into(), payload_hash(payload)];
        payload_hash(parts.map(u64::to_le_bytes).as_flattened())
    })
}

fn run(trial: Trial, input: &[&RecordedEvent]) -> Option<u64> {
    catch_unwind(AssertUnwindSafe(|| trial(input))).ok()?
}

fn repeats(trial: Trial, input: &[&RecordedEvent], digest: u64, runs: usize) -> bool {
    (1..runs).all(|_| run(trial, input) == Some(digest))
}
