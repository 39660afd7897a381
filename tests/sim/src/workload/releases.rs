//! The parts of the program that differ between its two releases.
//!
//! | | first | second |
//! |---|---|---|
//! | the amount of a payment, in its command and its event | euros | cents, in version 2 |
//! | the projection and the table | version 1; each also accepts a rollback | version 2; each accepts that it begins without forgotten events |
//! | the subscriber that mails | `mail` | `letters` |
//! | the subscriber with a `Tx` | `tally` | `counts` |
//! | the subscriber of payments | none | `receipts` |
//! | the attempts of an [export](super::exports) and of `announce` | 2 | 3 |
//! | the subscribers of failures | only in a run without releases | `amends`, `complaints` |
//! | the steps of an [order](super::fulfilment::service) | `quote`, `label`, `stamp`, `fax` | `price`, `stamp`, `label`, `survey` |
//!
//! The [refunds](super::refunds) have the changes that need no new version.

pub(crate) mod first;
pub(crate) mod second;

use std::collections::BTreeMap;

use catga::prelude::*;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Release {
    #[default]
    First,
    Second,
}

/// The name of the projection that sums up changes and payments.
pub(crate) const PROJECTION: &str = "sums";

/// The name of the table that has a row for each.
pub(crate) const TABLE: &str = "entries";

/// The number of events and their cents, by account. Wallets have other numbers than accounts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sums(BTreeMap<u64, (u64, i64)>);

impl Sums {
    pub(crate) fn add(&mut self, account: u64, cents: i64) {
        let sum = self.0.entry(account).or_default();
        *sum = (sum.0 + 1, sum.1 + cents);
    }

    /// True if each account has the events of `least`, and may have further ones of `most`.
    pub(crate) fn is_between(&self, least: &Self, most: &Self) -> bool {
        self.0.keys().chain(most.0.keys()).all(|account| {
            let [own, least, most] =
                [self, least, most].map(|sums| sums.0.get(account).copied().unwrap_or_default());
            own == least || own == most || least.0 < own.0 && own.0 < most.0
        })
    }
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "sums.of-projection", reply = Sums)]
pub(crate) struct SumsOfProjection;

#[derive(Query, Serialize, Deserialize)]
#[query(name = "sums.of-table", reply = Sums)]
pub(crate) struct SumsOfTable;

/// A double fold breaks the primary key.
fn insert(token: u64, account: u64, cents: i64) -> Rows {
    rows!("insert into entries values ($1, $2, $3)", token as i64, account as i64, cents)
}

async fn sums_of<T: catga::TableProjection>(table: Option<&Table<T>>) -> Answer<Sums> {
    let table = table.ok_or_else(|| Fault::invalid("this run has no tables"))?;
    let sql = "select account, count(*), sum(cents) from entries group by account";
    let rows: Vec<(u64, u64, i64)> = table.even_if_incomplete().rows(sql, ()).await?;
    Ok(Sums(rows.into_iter().map(|(account, count, cents)| (account, (count, cents))).collect()))
}
