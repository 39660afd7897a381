//! The handlers.

use catga::prelude::*;
use catga::tools::EventReaders;
use catga::{FaultCode, Loaded, Missed, Schedule};

use crate::{
    Account, Balance, CloseAccount, CloseMonth, Closed, Deposit, Deposited, GetAccounts,
    GetStatement, InterestPaid, Line, OpenAccount, Opened, PayInterest, Received, Rejection, Sent,
    Statements, Transfer,
};

/// The yearly interest in percent.
const INTEREST: i64 = 2;

/// The maximum number of statement lines that a query returns.
const LINES: u32 = 100;

/// The maximum number of `PayInterest` commands that one transaction sends.
const PAGE: u32 = 100;

/// Closes each month at its end in UTC, and after an outage each month that was missed.
pub fn monthly_interest() -> Schedule {
    let close = |midnight: Timestamp| {
        let last_moment = Timestamp::from_millis(midnight.as_millis().saturating_sub(1));
        CloseMonth { month: last_moment.to_string()[.."2026-11".len()].to_owned(), from: 0 }
    };
    Schedule::new("monthly-interest", "@monthly", close).missed(Missed::All)
}

/// Lists the aggregates and tables that read recorded events, for `bank events check`.
pub fn readers() -> EventReaders {
    EventReaders::new().aggregate::<Account>().table::<Statements>()
}

/// Opens accounts and moves money.
#[derive(Debug)]
pub struct Bank {
    /// The lines of all statements.
    pub statements: Table<Statements>,
}

#[service]
impl Bank {
    async fn open(&self, cmd: OpenAccount, tx: &mut Tx) -> Answer<Account, Rejection> {
        let account = tx.open::<Account>(&cmd.account).await?;
        if account.state().is_some() {
            return Err(Rejection::Exists(cmd.account).into());
        }
        let owner = tx.person(&cmd.customer).await?.encrypt(&cmd.name)?;
        let opened = Opened { account: cmd.account, customer: cmd.customer, owner };
        Ok(account.emit(opened)?.into_state())
    }

    async fn deposit(&self, cmd: Deposit, tx: &mut Tx) -> Answer<Account, Rejection> {
        let mut account = load(tx, cmd.account).await?;
        account.emit(Deposited { account: cmd.account, cents: cmd.cents });
        Ok(account.into_state())
    }

    async fn transfer(&self, cmd: Transfer, tx: &mut Tx) -> Answer<Account, Rejection> {
        let Transfer { from, to, cents } = cmd;
        let (mut payer, mut payee) = (load(tx, from).await?, load(tx, to).await?);
        if payer.cents < cents {
            return Err(Rejection::NotCovered(payer.cents).into());
        }
        payer.emit(Sent { account: from, to, cents });
        payee.emit(Received { account: to, from, cents });
        Ok(payer.into_state())
    }

    async fn close(&self, cmd: CloseAccount, tx: &mut Tx) -> Answer<Account, Rejection> {
        let mut account = load(tx, cmd.account).await?;
        if account.cents != 0 {
            return Err(Rejection::NotEmpty(account.cents).into());
        }
        account.end(Closed { account: cmd.account });
        Ok(account.into_state())
    }

    async fn pay_interest(&self, cmd: PayInterest, tx: &mut Tx) -> Answer<Account, Rejection> {
        let mut account = load(tx, cmd.account).await?;
        if !account.interest_months.contains(&cmd.month) {
            let cents = account.cents * INTEREST / 100 / 12;
            account.emit(InterestPaid { account: cmd.account, month: cmd.month, cents });
        }
        Ok(account.into_state())
    }

    /// The sends are recorded with the transaction, so a crash skips no account.
    async fn close_month(&self, cmd: CloseMonth, tx: &mut Tx) -> Answer<()> {
        let CloseMonth { month, from } = cmd;
        let sql = "select account from accounts where account >= $1 order by account limit $2";
        let accounts: Vec<u32> = self.statements.rows(sql, (from, PAGE + 1)).await?;
        let mut accounts = accounts.into_iter();
        for account in accounts.by_ref().take(PAGE as usize) {
            tx.send(PayInterest { account, month: month.clone() });
        }
        if let Some(from) = accounts.next() {
            tx.send(CloseMonth { month, from });
        }
        Ok(())
    }

    async fn accounts(&self, query: GetAccounts) -> Answer<Vec<Balance>> {
        let sql = "select account, owner, (select coalesce(sum(cents), 0) from lines
                   where lines.account = accounts.account) as cents
                   from accounts where customer = $1 order by account";
        Ok(self.statements.rows(sql, (query.customer,)).await?)
    }

    async fn statement(&self, query: GetStatement) -> Answer<Vec<Line>> {
        let sql =
            "select at, cents, text from lines where account = $1 order by version desc limit $2";
        Ok(self.statements.rows(sql, (query.account, LINES)).await?)
    }
}

async fn load(tx: &mut Tx, account: u32) -> Answer<Loaded<Account>, Rejection> {
    match tx.load(&account).await {
        // Reject instead: on a fault, a pending `PayInterest` for a closed account would be retried for a day.
        Err(fault) if fault.code() == FaultCode::StreamEnded => {
            Err(Rejection::Closed(account).into())
        }
        loaded => Ok(loaded?.ok_or(Rejection::NoAccount(account))?),
    }
}
