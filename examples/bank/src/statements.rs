//! The statements of all accounts: a read model in SQL.

use catga::prelude::*;

use crate::{Closed, Deposited, InterestPaid, Opened, Received, Sent};

/// The table of the statements.
#[derive(Debug)]
pub struct Statements;

#[table(name = "statements", version = 1, schema = "statements.sql")]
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

    /// Deletes the account's rows to match a rebuild, which sees only this event once the others are removed.
    fn closed(event: &Closed) -> Rows {
        rows!("delete from accounts where account = $1", event.account)
            .and(rows!("delete from lines where account = $1", event.account))
    }
}

fn line(account: u32, meta: &EventMeta, cents: i64, text: String) -> Rows {
    // The version of the stream numbers the lines of an account.
    let version = meta.version.cast_signed();
    rows!("insert into lines values ($1, $2, $3, $4, $5)", account, version, meta.at, cents, text)
}
