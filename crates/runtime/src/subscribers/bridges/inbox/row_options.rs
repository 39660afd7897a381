//! Applies the options of a row's `catga.send` to its job: the delay, the name and the limit.

use std::time::Duration;

use catga_broker::RowOptions;
use catga_vocabulary::{Due, Fault, StagedSend};

/// Applies the options in `json` to `send`. `now_ms` is the wall time of this node.
pub(super) fn apply_row_options(
    json: &str,
    now_ms: u64,
    send: &mut StagedSend,
) -> Result<(), Fault> {
    let options = RowOptions::parse(json)
        .map_err(|error| Fault::invalid(format!("cannot read the options of the row: {error}")))?;
    let StagedSend::Send { due, name, concurrency, .. } = send else { return Ok(()) };

    // The time that the row has spent in the table, or as a dead letter, counts towards its delay.
    if let Some(after_ms @ 1..) = options.after_ms {
        let due_ms = options.sent_ms.saturating_add(after_ms);
        *due = Due::After(Duration::from_millis(due_ms.saturating_sub(now_ms)));
    }
    *name = options.named.as_deref().map(stored_name);
    *concurrency = options.concurrency.map(|(key, limit)| (stored_name(&key), limit.get()));
    Ok(())
}

/// Escapes a name as `tx.send` escapes the parts of a tuple. So `remind/7` is the name `("remind", 7)`.
fn stored_name(name: &str) -> String {
    name.replace('%', "%25")
}
