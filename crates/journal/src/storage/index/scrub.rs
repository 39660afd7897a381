//! Reads all tables in steps, to find corruption in blocks that no lookup needs.

use super::table::Table;
use super::table_check::TableCheck;
use super::{Index, TableName};
use crate::storage::segment::{FileKind, SegmentError, SegmentReader};

/// The position of a pass over the tables, which goes by their names. The index may change between two steps.
#[derive(Debug, Default)]
pub(crate) struct IndexScrub {
    /// The last table that was read to its end.
    after: Option<TableName>,
    /// The table after it, and how many of its bytes were read.
    partial: Option<(TableName, TableCheck, u64)>,
}

impl IndexScrub {
    /// Verifies about `bytes` more bytes, and [reports](Index::report) a corrupt table. True at the end of the pass.
    pub(crate) fn advance(&mut self, index: &Index, mut bytes: u64) -> bool {
        while bytes > 0 {
            let later = index.tables.iter().filter(|table| Some(table.name) > self.after);
            let Some(table) = later.min_by_key(|table| table.name) else {
                *self = Self::default();
                return true;
            };
            let name = table.name;
            let partial = self.partial.take().filter(|(partial, ..)| *partial == name);
            let (_, mut check, from) =
                partial.unwrap_or_else(|| (name, TableCheck::new(table.fingerprint()), 0));
            let upto = table.bytes.min(from + bytes);
            bytes -= upto - from;
            match verify(index, table, &mut check, upto) {
                Ok(()) if upto < table.bytes => self.partial = Some((name, check, upto)),
                Ok(()) => self.after = Some(name),
                Err(error) => {
                    // The next pass reads the table again if the error is not a loss.
                    index.report(&error);
                    self.after = Some(name);
                }
            }
        }
        false
    }
}

/// Opens the file again, so that a missing file and a corrupt header are found too.
fn verify(
    index: &Index,
    table: &Table,
    check: &mut TableCheck,
    upto: u64,
) -> Result<(), SegmentError> {
    let path = index.dir.path(table.name);
    check.advance(&SegmentReader::open(&*index.dir.files, &path, FileKind::Index)?, upto)
}
