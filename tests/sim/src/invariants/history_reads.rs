//! I21 for readers of the history: their pages have the selected events in order, once, and lack only forgotten ones.
//! A former state is the fold of its stream up to that point.
//!
//! *Source.* The guide to the history. *Observed:* the answers of the [readers](crate::workload::reads). *When:* after
//! each read, also during the faults.

use std::collections::BTreeMap;

use catga::RecordedEvent;
use catga::history::{Offset, PastState, StateError};

use super::{Forgettable, Invariant};
use crate::Violation;
use crate::workload::accounts::Change;
use crate::workload::coverage::Case;
use crate::workload::history::{Happened, History};
use crate::workload::reads::{Manner, Read};
use crate::workload::world::World;

/// All that one reader has got.
pub(crate) struct Pages {
    pub(crate) after: Offset,
    pub(crate) events: Vec<RecordedEvent>,
    /// For each page, what its node had applied before.
    pub(crate) applied: Vec<Offset>,
    pub(crate) has_more: bool,
}

pub(crate) fn check_pages(world: &World, read: Read, pages: &Pages) -> Result<(), Violation> {
    let case = if read.manner == Manner::Live { Case::LiveEvent } else { Case::PagedEvent };
    world.count(case, pages.events.len());
    let (history, mut versions) = (world.history.lock(), BTreeMap::new());
    let mut selected = Vec::new();
    for (entry, may_be_forgotten) in history.entries().zip(Forgettable::of(&history).flags) {
        let version = versions.entry(&entry.event.stream).or_insert(0_u64);
        *version += 1;
        if entry.offset > pages.after && read.selection.has(entry) {
            selected.push((entry, *version, may_be_forgotten));
        }
    }
    let is_back = read.manner == Manner::Backwards;
    if is_back {
        selected.reverse();
    }
    let newest = if is_back { pages.applied.first() } else { pages.applied.last() };
    let broken = |what: String| {
        let (applied, shown) = (&pages.applied, pages.events.len());
        let what = format!("{read:?} {what}; it has {shown} events, from nodes at {applied:?}");
        Err(Invariant::Retention.broken(what))
    };
    let mut rest = &pages.events[..];
    for (entry, version, may_be_forgotten) in selected {
        match rest {
            [next, later @ ..] if entry.is(next) && next.meta.version == version => rest = later,
            [] if pages.has_more => break,
            _ => {
                let is_at_newest = rest.len() == if is_back { pages.events.len() } else { 0 };
                let is_too_new = is_at_newest && Some(&entry.offset) > newest;
                if !is_too_new && !may_be_forgotten {
                    let (stream, offset) = (&entry.event.stream, entry.offset);
                    return broken(format!("lacks version {version} of {stream} at {offset:?}"));
                }
            }
        }
    }
    rest.first().map_or(Ok(()), |event| broken(format!("has the surplus event {:?}", event.meta)))
}

/// An account after one of its events.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FormerState {
    pub(crate) offset: Offset,
    pub(crate) version: u64,
    cents: i64,
    may_be_forgotten: bool,
}

pub(crate) fn former_states(history: &History, account: u64) -> Vec<FormerState> {
    let (mut states, mut cents) = (Vec::new(), 0);
    for (entry, may) in history.entries().zip(Forgettable::of(history).flags) {
        let (moved, is_end) = match &entry.what {
            Happened::Changed(it) if it.account == account => {
                (it.moved_cents(), it.change == Change::Close)
            }
            Happened::Earned(it) if it.account == account => (1, false),
            _ => continue,
        };
        cents += moved;
        let (offset, version) = (entry.offset, states.len() as u64 + 1);
        states.push(FormerState { offset, version, cents, may_be_forgotten: may || is_end });
    }
    states
}

pub(crate) fn check_former_state(
    world: &World,
    account: u64,
    expected: FormerState,
    shown: &Result<PastState<i64>, StateError>,
) -> Result<(), Violation> {
    let FormerState { offset, version, cents, .. } = expected;
    let is_right = match shown {
        Ok(past) => (past.position.offset, past.version, past.state) == (offset, version, cents),
        // The stream may have ended since the reader chose its point.
        Err(StateError::Forgotten { .. }) => former_states(&world.history.lock(), account)
            .iter()
            .any(|it| it.version == version && it.may_be_forgotten),
        Err(_) => false,
    };
    world.count(Case::FormerState, usize::from(shown.is_ok()));
    let what = || format!("account {account} had {expected:?}, and a node shows {shown:?}");
    if is_right { Ok(()) } else { Err(Invariant::Retention.broken(what())) }
}
