//! Keeps the statements of all accounts in SQL, as a read model for the queries.
//!
//! Each method turns one type of event into SQL statements. `statements.sql` has the schema.

use catga::prelude::*;

use crate::{Closed, Deposited, InterestPaid, Opened, Received, Sent};

/// The table of the statements.
#[derive(Debug)]
pub struct Statements;

#[table(name = "statements", version = 1, schema = "statements.sql", needs_forgotten = false)]
impl Statements {
    fn opened(event: &Opened) -> Rows {
        let Opened { account, customer, owner } = event;
        rows!("insert into accounts values ($1, $2, $3)", account, customer, owner)
    }

    fn deposited(event: &Deposited, meta: &EventMeta) -> Rows {
        line(event.account, meta, event.cents, "deposit".to_owned())
    }

    fn sent(event: &Sent, meta: &EventMeta) -> Rows {
        line(event.account, meta, -event.cents, format!("to account {}", event.to))
    }

    fn received(event: &Received, meta: &EventMeta) -> Rows {
        line(event.account, meta, event.cents, format!("from account {}", event.from))
    }

    fn interest_paid(event: &InterestPaid, meta: &EventMeta) -> Rows {
        line(event.account, meta, event.cents, format!("interest of {}", event.month))
    }

    /// Deletes the rows of the account. Ten years later, a rebuild of the table sees only this event of the account,
    /// and so has no rows for it. Deleting them here gives the same table with and without a rebuild.
    fn closed(event: &Closed) -> Rows {
        rows!("delete from accounts where account = $1", event.account)
            .and(rows!("delete from lines where account = $1", event.account))
    }
}

/// Adds a line to the statement of `account`. `cents` is negative if the account has paid.
fn line(account: u32, meta: &EventMeta, cents: i64, text: String) -> Rows {
    // The version of the stream numbers the lines of an account.
    let version = meta.version.cast_signed();
    rows!("insert into lines values ($1, $2, $3, $4, $5)", account, version, meta.at, cents, text)
}
