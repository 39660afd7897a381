//! I19: each projection and table equals a fold of the whole history, or its node says that it is incomplete, or
//! a release has accepted that. Even then it lacks only events that may be forgotten.
//!
//! *Source.* The rules of views in the manual. *Observed:* linearizable queries and the findings of each node. *When:*
//! at the end, after the restart of all nodes, after a restore, and after the loss of all tables.

use std::sync::Arc;

use catga::prelude::*;

use super::{Forgettable, Invariant};
use crate::Violation;
use crate::workload::coverage::Case;
use crate::workload::features::Feature;
use crate::workload::history::Happened;
use crate::workload::releases::{PROJECTION, Sums, SumsOfProjection, SumsOfTable, TABLE};
use crate::workload::world::World;

/// Compares the views of `node` with the history, which must not change meanwhile.
pub(crate) async fn check_views(
    node: Node,
    world: Arc<World>,
) -> Result<Result<(), Violation>, Fault> {
    let mut shown =
        vec![(PROJECTION, node.ask(SumsOfProjection).await.map_err(Failure::into_fault)?)];
    if world.has(Feature::Tables) {
        shown.push((TABLE, node.ask(SumsOfTable).await.map_err(Failure::into_fault)?));
    }
    let (mut expected, mut kept, mut upcasts) = (Sums::default(), Sums::default(), 0);
    let history = world.history.lock();
    let forgettable = Forgettable::of(&history);
    for what in history.events() {
        let (account, token, cents) = match what {
            Happened::Changed(changed) => (changed.account, changed.token, changed.moved_cents()),
            Happened::Paid { wallet, token, cents, is_upcast } => {
                upcasts += usize::from(*is_upcast && world.has(Feature::Releases));
                (*wallet, *token, *cents)
            }
            _ => continue,
        };
        expected.add(account, cents);
        if !forgettable.has(token) {
            kept.add(account, cents);
        }
    }
    let findings = node.health().findings;
    for (view, sums) in shown {
        world.oracle.known.lock().coverage.evaluated.count(Invariant::Views);
        let mut own = findings.iter().filter(|it| it.parameters.values().any(|name| name == view));
        let may_lack = world.has(Feature::Releases) || own.any(|it| it.code == "view-incomplete");
        if sums == expected {
            world.count(Case::EqualTable, usize::from(view == TABLE));
            world.count(Case::UpcastEvent, upcasts);
        } else if may_lack && sums.is_between(&kept, &expected) {
            world.count(Case::IncompleteView, 1);
        } else {
            let what =
                format!("`{view}` of {} has {sums:?}, and the history {expected:?}", node.name());
            return Ok(Err(Invariant::Views.broken(what)));
        }
    }
    Ok(Ok(()))
}
