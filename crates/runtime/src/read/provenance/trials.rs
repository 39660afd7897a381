//! Notices folds that behave differently, as after a change of a constant, a called function or the type of a field:
//! a view remembers what they make of its sampled events.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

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

/// The outcomes of `events`. Those in `known` are of this process, and are not computed again.
pub(super) fn outcomes(trial: Trial, events: &[RecordedEvent], known: &Outcomes) -> Outcomes {
    let outcome = |mut input: Vec<&RecordedEvent>| {
        if let Some((&key, &digest)) = known.get_key_value(&key(&input)) {
            return Some((key, digest));
        }
        let digest = run(trial, &mut input)?;
        repeats(trial, &input, digest, RUNS_TO_STORE).then(|| (key(&input), digest))
    };
    inputs(events).filter_map(outcome).collect()
}

/// A hash of the first outcome of `events` that differs from the `stored` one.
pub(super) fn change(trial: Trial, events: &[RecordedEvent], stored: &Outcomes) -> Option<u64> {
    inputs(events).find_map(|mut input| {
        let (digest, key) = (run(trial, &mut input)?, key(&input));
        (*stored.get(&key)? != digest && repeats(trial, &input, digest, RUNS_TO_DIFFER))
            .then_some(key ^ digest)
    })
}

/// Each event twice, which tells a set from a list. Then all of them, for folds that need earlier events.
fn inputs(events: &[RecordedEvent]) -> impl Iterator<Item = Vec<&RecordedEvent>> {
    let mut all: Vec<_> = events.iter().collect();
    all.sort_by_key(|event| (event.meta.position.offset, event.meta.index));
    all.clone().into_iter().map(|event| vec![event; 2]).chain((!all.is_empty()).then_some(all))
}

fn key(input: &[&RecordedEvent]) -> u64 {
    input.iter().fold(0, |hash, RecordedEvent { meta, payload, .. }| {
        let parts = [hash, meta.position.offset.0, meta.index.into(), payload_hash(payload)];
        payload_hash(parts.map(u64::to_le_bytes).as_flattened())
    })
}

/// Runs a trial, and removes the events from `input` that make it fail.
fn run(trial: Trial, input: &mut Vec<&RecordedEvent>) -> Option<u64> {
    let mut digest = quietly(trial, input);
    if digest.is_none() {
        for event in std::mem::take(input) {
            input.push(event);
            match quietly(trial, input) {
                None => _ = input.pop(),
                next => digest = next,
            }
        }
    }
    digest
}

fn repeats(trial: Trial, input: &[&RecordedEvent], digest: u64, runs: usize) -> bool {
    (1..runs).all(|_| quietly(trial, input) == Some(digest))
}

/// A correct fold may panic without the events before its own, so the panic hook does not hear of it.
fn quietly(trial: Trial, input: &[&RecordedEvent]) -> Option<u64> {
    thread_local!(static IS_QUIET: Cell<bool> = const { Cell::new(false) });
    static HOOK: Once = Once::new();
    if cfg!(panic = "abort") {
        return None;
    }
    HOOK.call_once(|| {
        let hook = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !IS_QUIET.get() {
                hook(info);
            }
        }));
    });
    IS_QUIET.set(true);
    let digest = panic::catch_unwind(AssertUnwindSafe(|| trial(input)));
    IS_QUIET.set(false);
    digest.ok()?
}
