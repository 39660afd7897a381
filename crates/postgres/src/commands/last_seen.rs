//! What an inbox has last seen in its database: the newest step, and the newest rows that it has acknowledged.
//!
//! A failover loses the last commits, and so these first. The journal stores them as a text of two lines,
//! which only PostgreSQL reads.

use std::collections::BTreeMap;
use std::fmt;

use uuid::Uuid;

use super::table::{RowId, TAKEN_KEPT};
use crate::tables::quoted;

/// The rows do not commit in the order of their numbers, so one is not enough.
const ROWS_MAX: usize = 16;

/// The SQL expression that identifies the newest step: its time in microseconds, and its key in hexadecimal digits if
/// `undo` may still change that time. It is null if there is no step.
pub(super) const NEWEST_STEP: &str =
    "(select concat((extract(epoch from at) * 1000000)::bigint, ' ',
        case when state = 'done' then encode(convert_to(key, 'UTF8'), 'hex') end)
    from catga.steps where at < 'infinity' and at > 'epoch' order by at desc limit 1)";

#[derive(Default)]
pub(super) struct LastSeen {
    /// A value of [`NEWEST_STEP`].
    pub(super) step: String,
    /// The id and the receipt of each row, by its number.
    rows: BTreeMap<i64, (Uuid, u64)>,
}

impl LastSeen {
    pub(super) fn acknowledged(&mut self, row: RowId, receipt: u64) {
        self.rows.insert(row.n, (row.id, receipt));
        if self.rows.len() > ROWS_MAX {
            self.rows.pop_first();
        }
    }
}

impl fmt::Display for LastSeen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.step)?;
        self.rows.iter().try_for_each(|(n, (id, receipt))| write!(f, "{n} {id} {receipt};"))
    }
}

/// The SQL condition that the database has lost a step or a row, for `inbox` as a literal. `seen` is a [`LastSeen`],
/// or empty. Neither it nor `receipt` proves anything once its rows may be cleaned.
///
/// A lost acknowledgement does no harm if its rows are still there: the journal takes them for duplicates.
pub(super) fn lacks_commits(inbox: &str, receipt: u64, seen: &str) -> String {
    let seen = quoted(seen, '\'');
    let time =
        |micros: &str| format!("(timestamptz 'epoch' + {micros} * interval '1 microsecond')");

    let step = format!("split_part({seen}, chr(10), 1)");
    let step_at = time(&format!("nullif(split_part({step}, ' ', 1), '')::bigint"));
    let step_key = format!("convert_from(decode(split_part({step}, ' ', 2), 'hex'), 'UTF8')");
    let lacks_step = format!(
        "{step_at} > now() - interval '29 days'
         and not exists (select from catga.steps where at = {step_at})
         and not exists (select from catga.steps where key = {step_key} and state = 'undone')"
    );

    let acknowledged_at = time(&receipt.to_string());
    let lacks_acknowledgement = format!(
        "{acknowledged_at} > now() - {TAKEN_KEPT}
         and not exists (select from catga.taken where at >= {acknowledged_at} and taken_by = {inbox})"
    );
    let rows = format!("rtrim(split_part({seen}, chr(10), 2), ';')");
    let row_id = "split_part(seen, ' ', 2)::uuid";
    let taken_at = time("split_part(seen, ' ', 3)::bigint");
    let lacks_row = format!(
        "{rows} = '' or exists (select from unnest(string_to_array({rows}, ';')) seen
             where {taken_at} > now() - {TAKEN_KEPT}
             and not exists (select from catga.commands where n = split_part(seen, ' ', 1)::bigint and id = {row_id})
             and not exists (select from catga.taken where at = {taken_at} and id = {row_id}))"
    );
    format!("(({lacks_step}) or ({lacks_acknowledgement} and ({lacks_row})))")
}
