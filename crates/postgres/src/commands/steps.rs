//! How an inbox learns that a database has lost rows of `catga.steps`, which only the program writes.
//!
//! Each poll reads the newest step. A failover loses the last commits, so that step is among the first to go.

use crate::tables::quoted;

/// The SQL expression that identifies the newest step: its time in microseconds, and its key in hexadecimal digits if
/// `undo` may still change that time. It is null if there is no step.
pub(super) const NEWEST: &str = "(select concat((extract(epoch from at) * 1000000)::bigint, ' ',
        case when state = 'done' then encode(convert_to(key, 'UTF8'), 'hex') end)
    from catga.steps where at < 'infinity' and at > 'epoch' order by at desc limit 1)";

/// The SQL condition that the database has lost `step`, a value of [`NEWEST`]. It is null for an empty text. A step
/// proves nothing once it may be cleaned.
pub(super) fn is_lost(step: &str) -> String {
    let step = quoted(step, '\'');
    let at = format!(
        "timestamptz 'epoch' + nullif(split_part({step}, ' ', 1), '')::bigint * interval '1 microsecond'"
    );
    let key = format!("convert_from(decode(split_part({step}, ' ', 2), 'hex'), 'UTF8')");
    format!(
        "({at} > now() - interval '29 days'
          and not exists (select from catga.steps where at = {at})
          and not exists (select from catga.steps where key = {key} and state = 'undone'))"
    )
}
