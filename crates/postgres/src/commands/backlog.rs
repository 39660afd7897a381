//! Counts the rows that wait for an inbox, and finds the age of the oldest.

use std::time::Duration;

use catga_broker::{TableBacklog, Unavailable};

use super::table::{Table, unreadable_row};

/// The count stops at this many rows, so that its cost does not grow further with the backlog.
const COUNTED_ROWS_MAX: u64 = 1_000_000;

impl Table {
    pub(super) async fn backlog(&self) -> Result<TableBacklog, Unavailable> {
        let is_own = &self.is_own;
        // `catga.send` gives a row a UUID of version 7, whose first six bytes are its time in milliseconds. A row from
        // a schema that was applied without that has a random UUID, and so no age.
        let sql = format!(
            "set local statement_timeout = '10s';
             select count(*),
                 floor(extract(epoch from clock_timestamp()) * 1000)::bigint,
                 min(encode(substr(id, 1, 6), 'hex') collate \"C\") filter (where get_byte(id, 6) >> 4 = 7)
             from (select uuid_send(id) as id from catga.commands where {is_own} order by n limit {COUNTED_ROWS_MAX}) own"
        );
        let found = self.run(&sql).await?;
        let row = found.first().ok_or_else(unreadable_row)?;
        let number = |column, radix| u64::from_str_radix(row.get(column)?, radix).ok();

        let rows = number(0, 10).ok_or_else(unreadable_row)?;
        let now_ms = number(1, 10).ok_or_else(unreadable_row)?;
        let age =
            number(2, 16).map(|sent_ms| Duration::from_millis(now_ms.saturating_sub(sent_ms)));
        Ok(TableBacklog { rows, age })
    }
}
