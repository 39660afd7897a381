//! Reads the options of a row's `catga.send`: its tenant, and the delay, the name and the limit of its job.

use std::time::Duration;

use catga_broker::{BrokerMessage, CommandRow, RowOptions};
use catga_vocabulary::{Due, Fault, StagedSend};

use super::Inbox;

impl Inbox {
    /// The options of `message` as JSON; `None` unless it is a row with options for a job.
    pub(super) fn row_options_of<'m>(&self, message: &'m BrokerMessage) -> Option<&'m str> {
        let json = self.trusted_options(message)?;
        // A tenant alone does not make the row a job, which would lose the order of its key.
        let needs_no_send = RowOptions::parse(json).is_ok_and(|options| !options.needs_send());
        if needs_no_send { None } else { Some(json) }
    }

    /// The tenant that the row `message` names. If its options are unreadable, [`apply_row_options`] fails the row.
    pub(super) fn tenant_of_row(&self, message: &BrokerMessage) -> Option<String> {
        RowOptions::parse(self.trusted_options(message)?).ok()?.tenant
    }

    fn trusted_options<'m>(&self, message: &'m BrokerMessage) -> Option<&'m str> {
        // At a broker, any producer could set this attribute, and so choose a tenant or replace a job by its name.
        if self.is_own_database { message.attribute(CommandRow::OPTIONS) } else { None }
    }
}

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
