//! An ordinary service that opens accounts and moves money between them. It knows nothing of shards.

use std::collections::BTreeMap;

use catga::prelude::*;
use utoipa::ToSchema;

/// Opens an account with its first deposit.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "account.open", error = BankError)]
pub(crate) struct Open {
    pub(crate) account: u32,
    pub(crate) cents: u32,
}

/// Takes money from an account, as the first step of a transfer.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "account.debit", error = BankError)]
pub(crate) struct Debit {
    pub(crate) account: u32,
    cents: u32,
}

/// Adds money to an account, as the second step of a transfer or as the compensation of the first.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "account.credit", error = BankError)]
pub(crate) struct Credit {
    pub(crate) account: u32,
    cents: u32,
}

/// Moves money between two accounts.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "account.transfer", error = BankError)]
pub(crate) struct Transfer {
    pub(crate) from: u32,
    pub(crate) to: u32,
    pub(crate) cents: u32,
}

/// Asks for the cents in an account.
#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "account.balance", reply = i64, error = BankError)]
pub(crate) struct Balance {
    pub(crate) account: u32,
}

/// Asks for the cents in all accounts of one journal, which is one shard.
#[derive(Clone, Query, Serialize, Deserialize)]
#[query(name = "account.sum", reply = i64)]
pub(crate) struct Sum {}

#[derive(Debug, DomainError, Serialize, Deserialize, ToSchema, thiserror::Error)]
pub(crate) enum BankError {
    #[error("the account exists")]
    #[rejection(code = "account.exists", kind = Conflict)]
    Exists,
    #[error("the account does not exist")]
    #[rejection(code = "account.unknown", kind = NotFound)]
    Unknown,
    #[error("the account has too little money")]
    #[rejection(code = "account.overdrawn", kind = Conflict)]
    Overdrawn,
}

/// Money was added to an account, or taken from it. The first such event opens the account.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "account.booked", stream = Account, key = account)]
pub(crate) struct Booked {
    account: u32,
    /// Negative if money was taken.
    cents: i64,
}

/// The state of one account. The handlers of commands decide on this aggregate.
#[derive(Clone, Default)]
pub(crate) struct Account {
    cents: i64,
}

#[aggregate(name = "account")]
impl Account {
    fn booked(&mut self, event: &Booked) {
        self.cents += event.cents;
    }
}

/// The cents of each account, by its number. The queries read this projection.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Balances(BTreeMap<u32, i64>);

#[projection(name = "account.balances", version = 1)]
impl Balances {
    fn booked(&mut self, event: &Booked) {
        *self.0.entry(event.account).or_default() += event.cents;
    }
}

/// The service with all handlers of accounts.
pub(crate) struct Accounts {
    pub(crate) balances: View<Balances>,
}

#[service]
impl Accounts {
    async fn open(&self, cmd: Open, tx: &mut Tx) -> Answer<(), BankError> {
        if tx.load::<Account>(&cmd.account).await?.is_some() {
            return Err(BankError::Exists.into());
        }
        tx.create(Booked { account: cmd.account, cents: cmd.cents.into() })?;
        Ok(())
    }

    async fn debit(&self, cmd: Debit, tx: &mut Tx) -> Answer<(), BankError> {
        book(tx, cmd.account, -i64::from(cmd.cents)).await
    }

    async fn credit(&self, cmd: Credit, tx: &mut Tx) -> Answer<(), BankError> {
        book(tx, cmd.account, cmd.cents.into()).await
    }

    /// A transfer is a saga, because its accounts may be in two journals, and a transaction covers only one. If the
    /// credit is rejected, the compensation gives the money back.
    async fn transfer(&self, cmd: Transfer, saga: &Saga) -> Answer<(), BankError> {
        let Transfer { from, to, cents } = cmd;
        saga.send(Debit { account: from, cents })
            .compensate(Credit { account: from, cents })
            .await?;
        saga.send(Credit { account: to, cents }).await
    }

    async fn balance(&self, query: Balance) -> Answer<i64, BankError> {
        let cents = self.balances.read(|balances| balances.0.get(&query.account).copied())?;
        Ok(cents.ok_or(BankError::Unknown)?)
    }

    async fn sum(&self, _query: Sum) -> Answer<i64> {
        Ok(self.balances.read(|balances| balances.0.values().sum())?)
    }
}

/// Adds `cents` to an account that exists, unless a negative amount would overdraw it.
async fn book(tx: &mut Tx, account: u32, cents: i64) -> Answer<(), BankError> {
    let stream = tx.open::<Account>(&account).await?;
    let balance = stream.state().ok_or(BankError::Unknown)?.cents;
    if balance + cents < 0 {
        return Err(BankError::Overdrawn.into());
    }
    stream.emit(Booked { account, cents })?;
    Ok(())
}
