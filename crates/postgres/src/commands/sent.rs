//! Reads what transactions have sent, for the tests of a program.

use std::time::Duration;

use catga_broker::{BrokerMessage, CommandRow, Consumer, RowOptions, Unavailable};
use catga_vocabulary::Command;
use tokio_postgres::SimpleQueryRow;

use super::PostgresCommands;
use super::table::{OPTIONS, Table};
use crate::tables::quoted;

/// A command that a transaction has sent with `catga.send`, from [`PostgresCommands::sent`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SentRow<C> {
    /// The decoded body.
    pub command: C,
    /// The argument `key`.
    pub key: Option<String>,
    /// The argument `after`.
    pub after: Option<Duration>,
    /// The argument `named`.
    pub named: Option<String>,
    /// The arguments `concurrency_key` and `concurrency`.
    pub concurrency: Option<(String, u32)>,
    /// The argument `tenant`.
    pub tenant: Option<String>,
}

impl PostgresCommands {
    /// Returns each `C` that a committed transaction has sent to any inbox, oldest first. It is meant for tests, needs
    /// no node, and changes nothing. The rows that an inbox has taken in the last eight days are included.
    ///
    /// # Errors
    /// When the database is unavailable or lacks the schema, or when a body is not the current version of `C`. Also
    /// when an inbox with root keys has taken a `C`, since it encrypts the body.
    pub async fn sent<C: Command>(&self) -> Result<Vec<SentRow<C>>, Unavailable> {
        let table = Table::connect(self, &Consumer::default()).await?;
        let name = quoted(C::NAME, '\'');
        let rows = format!("select body, key, {OPTIONS}, n from");
        let sql = format!(
            "{rows} catga.commands where name = {name} union all {rows} catga.taken where name = {name} order by n"
        );
        let unreadable =
            |error| Unavailable::new(format!("cannot read a row as `{}`: {error}", C::NAME));
        table.run(&sql).await?.iter().map(|row| decode(row).map_err(unreadable)).collect()
    }
}

fn decode<C: Command>(row: &SimpleQueryRow) -> Result<SentRow<C>, Box<dyn std::error::Error>> {
    let body = row.get(0).unwrap_or_default();
    if body.starts_with(CommandRow::ENCRYPTED) {
        return Err("an inbox has taken and encrypted it; call `sent` before a node starts".into());
    }
    let mut message = BrokerMessage::default();
    message.body = body.to_owned().into();
    let command = message.json()?;
    let key = row.get(1).map(str::to_owned);

    let mut sent =
        SentRow { command, key, after: None, named: None, concurrency: None, tenant: None };
    if let Some(json) = row.get(2) {
        let options = RowOptions::parse(json)?;
        sent.after = options.after_ms.map(Duration::from_millis);
        sent.named = options.named;
        sent.tenant = options.tenant;
        sent.concurrency = options.concurrency.map(|(key, limit)| (key, limit.get()));
    }
    Ok(sent)
}
