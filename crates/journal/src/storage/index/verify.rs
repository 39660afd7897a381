//! Verifies every byte of the tables of an index, for tools.

use std::path::PathBuf;
use std::sync::Arc;

use catga_host::Files;

use super::table::{BLOCK, FILTER, FOOTER, TRAILER, Table};
use super::table_dir::{TableDir, number};
use super::{Options, TableName, block, bloom_filter};
use crate::storage::plural::counted_noun;
use crate::storage::rolling_hash::extend_hash;
use crate::storage::segment::{SegmentError, Tail};

/// Reads each table that is in the directory or in `tables`, and describes its contents or the
/// error.
pub(crate) fn verify(
    files: Arc<dyn Files>,
    dir: PathBuf,
    tables: &[TableName],
) -> Vec<(PathBuf, Result<String, SegmentError>)> {
    let dir = match TableDir::new(files, dir.clone(), Options::default()) {
        Ok(dir) => dir,
        Err(error) => return vec![(dir, Err(error))],
    };
    let mut reports = Vec::new();
    let mut names = tables.to_vec();
    names.sort();
    names.dedup();
    for name in &names {
        reports.push((dir.path(*name), table(&dir, *name)));
    }
    for name in dir.files.list(&dir.path).unwrap_or_default() {
        let path = dir.path.join(&name);
        let is_reported = reports.iter().any(|(reported, _)| *reported == path);
        if number(&name).is_some() && !is_reported {
            reports.push((path, Ok("not part of any checkpoint".to_owned())));
        }
    }
    reports
}

fn table(dir: &TableDir, name: TableName) -> Result<String, SegmentError> {
    let table = Table::open(dir, name)?;
    let reader = &table.reader;
    let mut scan = reader.scan();
    let mut blocks = 0;
    let mut count = 0u64;
    let mut deleted = 0u64;
    let mut last = Vec::new();
    let mut hash = 0;
    let at_end = loop {
        let Some(frame) = scan.next()? else { break scan.at() };
        let corrupt = |what| Err(reader.corrupt(frame.at, what));
        match frame.kind {
            BLOCK if blocks < table.footer.blocks && frame.position == blocks as u64 => {}
            FILTER | FOOTER | TRAILER if blocks == table.footer.blocks => continue,
            _ => return corrupt("unexpected frame"),
        }
        let block = &*frame.payload;
        let mut at = 0;
        while at < block.len() {
            let Some(change) = block::change_at(block, at) else {
                return corrupt("invalid block");
            };
            let key = change.key(block);
            let is_known = at > 0 || table.footer.key(blocks) == key;
            if count > 0 && *last >= *key || !is_known {
                return corrupt("its keys are not in order");
            }
            if !table.filter.may_contain(bloom_filter::hash(key), reader) {
                return corrupt("the filter lacks one of its keys");
            }
            count += 1;
            deleted += u64::from(change.value(block).is_none());
            last.clear();
            last.extend_from_slice(key);
            at = change.end();
        }
        if table.footer.block_range(blocks).0 != frame.at {
            return corrupt("its position differs from that in the footer");
        }
        hash = extend_hash(hash, block);
        blocks += 1;
    };
    if hash != table.footer.hash {
        return Err(reader.corrupt(at_end, "the hash of its blocks differs from the footer's"));
    }
    match scan.tail()? {
        Tail::Sealed { end } if end == table.bytes && count == table.footer.count => {
            let keys = counted_noun(count, "key");
            let blocks = counted_noun(blocks as u64, "block");
            Ok(format!("{keys}, {deleted} of them deleted, {blocks}"))
        }
        _ => Err(reader.corrupt(at_end, "frames are missing")),
    }
}
