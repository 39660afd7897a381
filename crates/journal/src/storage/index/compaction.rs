//! Adds changes to an index, with a bounded amount of compaction.
//!
//! Compaction delays the checkpoint, and the memtable grows meanwhile. So each change writes its own table, and then
//! merges due tables that fit into its [`budget`], eight times its own size or 32 MiB. The rest of the budget, at
//! least four times the change, goes into one large merge, which continues with the next change. Each change is
//! rewritten about once per tier, and a usual one passes six tiers, so the compaction keeps up with the changes. A large
//! merge that a crash interrupts starts over.

use std::ops::Range;
use std::sync::Arc;

use super::builder::TableBuilder;
use super::merge::Merge;
use super::older::OlderTables;
use super::table::Table;
use super::table_dir::TableDir;
use super::{Changes, IsExpired, Options, searched, tiers};
use crate::storage::segment::{AtPath, SegmentError};

/// When the large merge gets its share of the budget of a change.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LargeMerge {
    Now,
    /// In [`continue_merge`].
    Later,
}

/// The budget of merged bytes for a change of `bytes` bytes.
fn budget(dir: &TableDir, bytes: u64) -> u64 {
    let Options { merge_bytes_min, merge_factor, .. } = dir.options;
    merge_bytes_min.max(merge_factor * bytes)
}

/// Adds `changes` as a table and compacts. Returns the tables of the new index, newest first.
pub(super) async fn add(
    dir: &TableDir,
    tables: &[Arc<Table>],
    changes: Changes,
    is_expired: IsExpired<'_>,
    large_merge: LargeMerge,
) -> Result<Vec<Arc<Table>>, SegmentError> {
    let change = table_of(dir, changes, tables).await?;
    add_table(dir, tables, change, is_expired, large_merge).await
}

/// As [`add`], for changes that are a table already.
pub(super) async fn add_table(
    dir: &TableDir,
    tables: &[Arc<Table>],
    change: Option<Arc<Table>>,
    is_expired: IsExpired<'_>,
    large_merge: LargeMerge,
) -> Result<Vec<Arc<Table>>, SegmentError> {
    let mut tables = tables.to_vec();
    let bytes = change.as_ref().map_or(0, |table| table.bytes);
    tables.splice(0..0, change);
    let mut paused = dir.take_merge();
    let merged = merge(dir, &mut tables, &mut paused, bytes, is_expired, large_merge).await;
    dir.set_merge(paused);
    if merged.is_err() {
        searched::forget(&tables);
    }
    match merged {
        Err(error) if error.is_temporary() => {
            // The change itself is durable: more tables only make reads slower.
            tracing::warn!(%error, "compaction of the index failed; retrying later");
        }
        // The change is kept, and the index is rebuilt.
        Err(error) if dir.report(&tables, &error) => {}
        merged => merged?,
    }
    dir.files.sync_dir(&dir.path).await.at(&dir.path)?;
    Ok(tables)
}

/// Spends the budget that the last change has left for the large merge. If that completes it, returns the tables with
/// the output in the place of its inputs. After an error the merge starts over.
pub(super) async fn continue_merge(
    dir: &TableDir,
    tables: &[Arc<Table>],
    is_expired: IsExpired<'_>,
) -> Result<Option<Vec<Arc<Table>>>, SegmentError> {
    let Some(mut merge) = dir.take_merge() else { return Ok(None) };
    let Some(group) = find_inputs(tables, &merge.inputs) else {
        dir.set_merge(Some(merge));
        return Ok(None);
    };
    let bytes = std::mem::take(&mut merge.deferred_bytes);
    let mut tables = tables.to_vec();
    let advanced = run(dir, merge, (&mut tables, group), bytes, is_expired).await;
    let paused = advanced.inspect_err(|error| {
        dir.set_merge(None);
        dir.report(&tables, error);
    })?;
    let is_done = paused.is_none();
    dir.set_merge(paused);
    if !is_done {
        return Ok(None);
    }
    dir.files.sync_dir(&dir.path).await.at(&dir.path)?;
    Ok(Some(tables))
}

/// Writes a change as a table; none if it is empty.
async fn table_of(
    dir: &TableDir,
    mut changes: Changes,
    older: &[Arc<Table>],
) -> Result<Option<Arc<Table>>, SegmentError> {
    let mut older = OlderTables::new(older);
    changes.sort(|key, value| value.is_some() || older.may_have_value(key));
    older.check_exact(dir.options)?;
    let count = changes.iter().len() as u64;
    if count == 0 {
        return Ok(None);
    }
    let mut builder = TableBuilder::create(dir, count)?;
    for (key, value) in changes.iter() {
        builder.push(key, value);
        if builder.is_sync_due() {
            builder.sync().await.inspect_err(|_| builder.discard(dir))?;
        }
    }
    builder.finish(dir).await
}

/// Merges due tables within the budget of a change of `bytes` bytes.
async fn merge(
    dir: &TableDir,
    tables: &mut Vec<Arc<Table>>,
    paused: &mut Option<Merge>,
    bytes: u64,
    is_expired: IsExpired<'_>,
    large_merge: LargeMerge,
) -> Result<(), SegmentError> {
    let mut budget = budget(dir, bytes);
    loop {
        // A paused merge is stale if it belongs to a change that never became part of a checkpoint.
        if let Some(stale) = paused.take_if(|merge| find_inputs(tables, &merge.inputs).is_none()) {
            stale.output.discard(dir);
        }
        let busy = paused.as_ref().and_then(|merge| find_inputs(tables, &merge.inputs));
        let paid = searched::paid_group(tables.iter());
        let paid = paid.filter(|group| tiers::is_free(group, busy.as_ref()));
        let due = tiers::next_group(tables, dir.options.tier_bytes, busy.as_ref());
        let Some(group) = due.or(paid) else { break };
        let group = tiers::with_next_tiers(tables, group, dir.options.tier_bytes, |larger| {
            let cost = tiers::bytes(&tables[larger.clone()]);
            // A paused merge delays other large ones, so this one must end with the next change.
            let can_begin = cost <= budget || (paused.is_none() && cost / 2 <= budget);
            can_begin && tiers::is_free(larger, busy.as_ref()) && has_room(dir, cost)
        });
        let cost = tiers::bytes(&tables[group.clone()]);
        if !has_room(dir, cost) {
            searched::forget(tables);
            break;
        }
        if cost <= budget {
            let merge = Merge::start(dir, &tables[group.clone()])?;
            run(dir, merge, (tables, group), u64::MAX, is_expired).await?;
            budget -= cost;
        } else if paused.is_none() {
            *paused = Some(Merge::start(dir, &tables[group])?);
        } else {
            break;
        }
    }
    let budget = budget.max(4 * bytes);
    if large_merge == LargeMerge::Later {
        if let Some(merge) = paused {
            merge.deferred_bytes = budget;
        }
        return Ok(());
    }
    let Some(merge) = paused.take() else { return Ok(()) };
    let Some(group) = find_inputs(tables, &merge.inputs) else { return Ok(()) };
    *paused = run(dir, merge, (tables, group), budget, is_expired).await?;
    Ok(())
}

/// Advances `merge` by about `bytes`, and returns it if it is incomplete. Otherwise its output replaces `group`.
/// An error discards the merge.
async fn run(
    dir: &TableDir,
    mut merge: Merge,
    (tables, group): (&mut Vec<Arc<Table>>, Range<usize>),
    bytes: u64,
    is_expired: IsExpired<'_>,
) -> Result<Option<Merge>, SegmentError> {
    let advanced = merge.advance(&tables[group.end..], bytes, is_expired).await;
    if !advanced.inspect_err(|_| merge.output.discard(dir))? {
        return Ok(Some(merge));
    }
    tables.splice(group, merge.output.finish(dir).await?);
    Ok(None)
}

/// The range of `inputs` in `tables`; none if they are not all there.
fn find_inputs(tables: &[Arc<Table>], inputs: &[Arc<Table>]) -> Option<Range<usize>> {
    let first = inputs.first()?.name;
    let start = tables.iter().position(|table| table.name == first)?;
    let range = start..start + inputs.len();
    let found = tables.get(range.clone())?;
    let is_all = found.iter().zip(inputs).all(|(one, other)| one.name == other.name);
    is_all.then_some(range)
}

/// True if a merge of `bytes` bytes leaves as much free space for the log.
fn has_room(dir: &TableDir, bytes: u64) -> bool {
    // If the free space is unknown, a failing write detects a full disk.
    let space = dir.files.space(&dir.path).unwrap_or(u64::MAX);
    space >= bytes.saturating_mul(2)
}
