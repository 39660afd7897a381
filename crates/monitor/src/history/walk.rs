//! Finds the effects of a tree: back to its root, and from there forward once.
//!
//! The tree is not sampled. It lacks causes from before engine version 4, and knows the node of an effect only until
//! that node restarts. If a trusted application names a user in a step or a job, only the user is recorded.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::sync::Arc;

use catga_host::BoxFuture;
use catga_journal::EffectSearch;
use catga_operator_api::history::{CauseTree, Gap};
use catga_runtime::{HistoryCursor, Node, Trail, Trails, saga_of_stream};
use catga_vocabulary::{Fault, Offset, Position, StreamName};
use parking_lot::Mutex;

use super::placement::Placement;
use crate::ScanBudget;

/// The most effects of a page, and of all pages of a tree.
const PAGE_EFFECTS: usize = 500;
const TREE_EFFECTS: usize = 10_000;

/// The most causes that are followed back. A job that repeats itself is a chain without an end.
const DEPTH_MAX: usize = 100;

/// The number of trees whose effects are remembered.
const REMEMBERED: usize = 8;

/// Reads trees of causes.
///
/// It remembers how far it has searched for the last trees. So the next page goes on there, and needs no long cursor.
#[derive(Clone, Debug, Default)]
pub struct CauseTrees(Arc<Mutex<Vec<Searched>>>);

/// Why a position has no tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WrongPosition {
    /// This node has applied the journal only up to this position.
    Future(Position),
    /// Retention has removed what was recorded there.
    Forgotten,
    /// It is of another partition.
    OtherPartition,
    /// It was recorded after the backup from which this journal was restored.
    LostInRestore,
    /// It is of another journal, or has the offset zero.
    Unknown,
}

/// All effects of a tree up to an offset, the root first.
#[derive(Clone, Debug)]
struct Searched {
    effects: Vec<Offset>,
    upto: Offset,
}

impl CauseTrees {
    /// Reads the tree of the effect or the event `asked`, from the effect after the offset `after` on.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub fn read<'a>(
        &'a self,
        node: &'a Node,
        asked: HistoryCursor,
        after: Offset,
        budget: &'a ScanBudget,
    ) -> BoxFuture<'a, Result<Result<CauseTree, WrongPosition>, Fault>> {
        Box::pin(async move {
            let trails = Trails(node);
            let position = asked.position();
            let applied = node.position();
            if let Some(wrong) = check(position, applied, &trails.restores().await?) {
                return Ok(Err(wrong));
            }
            let chosen = effect_at(trails, position.offset).await?;
            if chosen.effect.has_forgotten && chosen.effect.events.is_empty() {
                return Ok(Err(WrongPosition::Forgotten));
            }
            let (root, gap) = root_of(trails, chosen, budget).await?;
            let mut tree = Placement::new(node, asked, after).await?;
            if let Some(gap) = gap {
                tree.gap(gap);
            }
            if position.incarnation != applied.incarnation {
                tree.gap(Gap::BeforeRestore);
            }
            let next = self.follow(trails, root, &mut tree, budget).await?;
            let at = |offset| Position { offset, ..applied }.to_string();
            let tree = tree.finish(next.is_none()).await?;
            Ok(Ok(CauseTree {
                position: at(position.offset),
                next: next.map(|last| at(last.max(after))),
                ..tree
            }))
        })
    }

    /// Adds the effects from `root` on. Returns the last of them if more may follow.
    async fn follow(
        &self,
        trails: Trails<'_>,
        root: Offset,
        tree: &mut Placement<'_>,
        budget: &ScanBudget,
    ) -> Result<Option<Offset>, Fault> {
        let known = self.0.lock().iter().find(|searched| searched.effects[0] == root).cloned();
        let known = known.unwrap_or(Searched { effects: vec![root], upto: root });
        let end = trails.journal().applied().get();
        let mut search = EffectSearch::between(known.upto, end);
        // The effects that need no search, and up to where each saga's are among them.
        let mut due = BinaryHeap::new();
        let mut sagas = BTreeMap::new();
        known.effects.iter().for_each(|offset| due.push(Reverse(*offset)));
        let mut effects = Vec::new();
        let has_more = loop {
            search.upto = due.peek().map_or(end, |Reverse(due)| Offset(due.0 - 1));
            if search.is_done() && due.is_empty() {
                break false;
            } else if effects.len() == TREE_EFFECTS {
                tree.gap(Gap::MoreEffects);
                break false;
            } else if tree.shown() == PAGE_EFFECTS || (!search.is_done() && budget.is_spent()) {
                break true;
            }
            let trail = if search.is_done()
                && let Some(&Reverse(offset)) = due.peek()
            {
                while due.peek() == Some(&Reverse(offset)) {
                    due.pop();
                }
                search.after = search.after.max(offset);
                effect_at(trails, offset).await?
            } else if let Some(trail) = trails.find(&mut search).await? {
                trail
            } else {
                continue;
            };
            let offset = trail.effect.offset;
            // The steps of a scheduled saga, and repairs, have no cause.
            for saga in sagas_of(&trail) {
                if sagas.get(saga).is_none_or(|upto| *upto <= offset) {
                    let page = trails.journal().stream_page(saga, offset, PAGE_EFFECTS).await?;
                    page.events
                        .iter()
                        .for_each(|event| due.push(Reverse(event.meta.position.offset)));
                    let last = page.events.last().map(|event| event.meta.position.offset);
                    sagas.insert(saga.clone(), last.unwrap_or(end));
                }
            }
            if tree.add(&trail) {
                search.causes.insert(trail.effect.id);
            }
            effects.push(offset);
        };
        let last = if has_more { effects.last().copied() } else { None };
        if search.after > known.upto {
            let mut all = self.0.lock();
            all.retain(|searched| searched.effects[0] != root);
            all.truncate(REMEMBERED - 1);
            all.insert(0, Searched { effects, upto: search.after });
        }
        Ok(last)
    }
}

/// `restores` has the position of each backup that has led to this journal, oldest first.
fn check(position: Position, applied: Position, restores: &[Position]) -> Option<WrongPosition> {
    let since = restores.iter().position(|backup| backup.incarnation == position.incarnation);
    if position.partition != applied.partition {
        Some(WrongPosition::OtherPartition)
    } else if position.offset == Offset::ZERO {
        Some(WrongPosition::Unknown)
    } else if position.incarnation == applied.incarnation {
        (position.offset > applied.offset).then_some(WrongPosition::Future(applied))
    } else if let Some(since) = since {
        let is_lost = restores[since..].iter().any(|backup| backup.offset < position.offset);
        is_lost.then_some(WrongPosition::LostInRestore)
    } else {
        Some(WrongPosition::Unknown)
    }
}

pub(super) async fn effect_at(trails: Trails<'_>, offset: Offset) -> Result<Trail, Fault> {
    let found = trails.find(&mut EffectSearch::between(Offset(offset.0 - 1), offset)).await?;
    found.ok_or_else(|| Fault::internal(format!("there is no effect at offset {offset}")))
}

/// The streams of the sagas that an effect changes, some of them repeatedly.
fn sagas_of(trail: &Trail) -> impl Iterator<Item = &StreamName> {
    let streams = trail.effect.events.iter().map(|event| &event.meta.stream);
    streams.filter(|stream| saga_of_stream(stream.as_str()).is_some()).chain(&trail.sagas)
}

/// The first effect of the tree, and why there may be an earlier one.
async fn root_of(
    trails: Trails<'_>,
    mut trail: Trail,
    budget: &ScanBudget,
) -> Result<(Offset, Option<Gap>), Fault> {
    for _ in 0..DEPTH_MAX {
        let offset = trail.effect.offset;
        let mut began = offset;
        for saga in sagas_of(&trail).collect::<BTreeSet<_>>() {
            let first = trails.journal().stream_page(saga, Offset::ZERO, 1).await?.events;
            began = first.first().map_or(began, |event| began.min(event.meta.position.offset));
        }
        if began < offset {
            trail = effect_at(trails, began).await?;
            continue;
        }
        let Some(cause) = trail.effect.metadata.causation else { return Ok((offset, None)) };
        // The id of a session is the offset at which it was opened.
        let mut search = EffectSearch::between(Offset(cause.session.0), Offset(offset.0 - 1));
        search.is_back = true;
        search.ids.insert(cause);
        trail = loop {
            if search.is_done() {
                return Ok((offset, Some(Gap::CauseNotRecorded)));
            } else if budget.is_spent() {
                return Ok((offset, Some(Gap::EarlierCauses)));
            } else if let Some(found) = trails.find(&mut search).await? {
                break found;
            }
        };
    }
    Ok((trail.effect.offset, trail.effect.metadata.causation.map(|_| Gap::EarlierCauses)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn position_from_before_a_restore_is_valid_only_if_each_backup_had_it() {
        let at =
            |incarnation, offset| Position { incarnation, partition: 0, offset: Offset(offset) };
        let check = |position| check(position, at(3, 900), &[at(1, 500), at(2, 400)]);
        assert_eq!(check(at(1, 400)), None);
        assert_eq!(check(at(1, 401)), Some(WrongPosition::LostInRestore));
        assert_eq!(check(at(2, 401)), Some(WrongPosition::LostInRestore));
        assert_eq!(check(at(4, 1)), Some(WrongPosition::Unknown));
    }
}
