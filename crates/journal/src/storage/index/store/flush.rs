//! Writes runs as a table. They are sorted already, so their changes go straight into its blocks.

use std::sync::Arc;

use super::layer::Layer;
use super::merged::Merged;
use crate::storage::index::builder::TableBuilder;
use crate::storage::index::compaction::LargeMerge;
use crate::storage::index::older::OlderTables;
use crate::storage::index::table::Table;
use crate::storage::index::{Index, compaction};
use crate::storage::segment::SegmentError;

/// As [`Index::with_changes`], for the changes of `runs`.
pub(super) async fn with_runs(index: &Index, runs: &[Layer]) -> Result<Index, SegmentError> {
    let dir = &index.dir;
    let keys: u64 = runs.iter().map(Layer::keys).sum();
    let mut table = None;
    if keys > 0 {
        let mut builder = TableBuilder::create(dir, keys)?;
        fill(&mut builder, runs, &index.tables).await.inspect_err(|_| builder.discard(dir))?;
        table = builder.finish(dir).await?;
    }
    let tables =
        compaction::add_table(dir, &index.tables, table, &|_, _| false, LargeMerge::Now).await?;
    Ok(Index { dir: Arc::clone(dir), tables: Arc::new(tables) })
}

async fn fill(
    builder: &mut TableBuilder,
    runs: &[Layer],
    older: &[Arc<Table>],
) -> Result<(), SegmentError> {
    let mut older = OlderTables::new(older);
    let mut merged = Merged::of_all(runs)?;
    while let Some(change) = merged.current() {
        if change.value().is_some() || older.may_have_value(change.key()) {
            builder.push(change.key(), change.value());
        }
        merged.step()?;
        if builder.is_sync_due() {
            builder.sync().await?;
        }
    }
    older.check_exact(builder.options)
}
