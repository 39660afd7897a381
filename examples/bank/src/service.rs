//! The handlers of the bank's commands and queries, and the schedule that pays interest each month.

use catga::prelude::*;
use catga::tools::EventReaders;
use catga::{FaultCode, Loaded, Missed, Schedule};

use crate::{
    Account, Balance, CloseAccount, CloseMonth, Closed, Deposit, Deposited, GetAccounts,
    GetStatement, InterestPaid, Line, OpenAccount, Opened, PayInterest, Received, Rejection, Sent,
    Statements, Transfer,
};

/// The yearly interest in percent.
const INTEREST_PERCENT: i64 = 2;

/// The maximum number of statement lines that a query returns.
const STATEMENT_LINES_MAX: u32 = 100;

/// The maximum number of `PayInterest` commands that one transaction sends.
const ACCOUNTS_PER_PAGE: u32 = 100;

/// Returns the schedule that sends `CloseMonth` at the end of each month, in UTC. After an outage, it sends one for
/// each month that was missed.
pub fn monthly_interest() -> Schedule {
    let close_month = |midnight: Timestamp| {
        // The schedule is due at the first moment of the new month, so the month to close ended a millisecond earlier.
        let last_moment = Timestamp::from_millis(midnight.as_millis().saturating_sub(1));
        let month = last_moment.to_string()[.."2026-11".len()].to_owned();
        CloseMonth { month, from: 0 }
    };
    Schedule::new("monthly-interest", "@monthly", close_month).missed(Missed::All)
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

        // The name is encrypted with the customer's own key. Erasing that key makes the name unreadable everywhere.
        let owner = tx.numbered_person(&cmd.customer).await?.encrypt(&cmd.name)?;
        let opened = Opened { account: cmd.account, customer: cmd.customer, owner };
        Ok(account.emit(opened)?.into_state())
    }

    async fn deposit(&self, cmd: Deposit, tx: &mut Tx) -> Answer<Account, Rejection> {
        let mut account = load(tx, cmd.account).await?;
        account.emit(Deposited { account: cmd.account, cents: cmd.cents });
        Ok(account.into_state())
    }

    /// One transaction records the events of both accounts, so a transfer is never half done.
    async fn transfer(&self, cmd: Transfer, tx: &mut Tx) -> Answer<Account, Rejection> {
        let Transfer { from, to, cents } = cmd;
        let mut payer = load(tx, from).await?;
        let mut payee = load(tx, to).await?;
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

        // Unlike `emit`, `end` makes this the last event of the stream.
        account.end(Closed { account: cmd.account });
        Ok(account.into_state())
    }

    async fn pay_interest(&self, cmd: PayInterest, tx: &mut Tx) -> Answer<Account, Rejection> {
        let mut account = load(tx, cmd.account).await?;
        // `CloseMonth` may be sent twice for one month, as by the schedule and by hand.
        if !account.interest_months.contains(&cmd.month) {
            let cents = account.cents * INTEREST_PERCENT / 100 / 12;
            account.emit(InterestPaid { account: cmd.account, month: cmd.month, cents });
        }
        Ok(account.into_state())
    }

    /// Sends `PayInterest` to one page of accounts, and another `CloseMonth` for the accounts after that page.
    ///
    /// The sends are recorded with the transaction, so a crash skips no account.
    async fn close_month(&self, cmd: CloseMonth, tx: &mut Tx) -> Answer<()> {
        let CloseMonth { month, from } = cmd;

        // One more row than a page is read. If that row exists, it is the first account of the next page.
        let sql = "select account from accounts where account >= $1 order by account limit $2";
        // An account that is opened meanwhile gets no interest for this month, so no booking has to wait.
        let statements = self.statements.unguarded();
        let accounts: Vec<u32> = statements.rows(sql, (from, ACCOUNTS_PER_PAGE + 1)).await?;

        let mut accounts = accounts.into_iter();
        for account in accounts.by_ref().take(ACCOUNTS_PER_PAGE as usize) {
            tx.send(PayInterest { account, month: month.clone() });
        }
        if let Some(next_account) = accounts.next() {
            tx.send(CloseMonth { month, from: next_account });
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
        Ok(self.statements.rows(sql, (query.account, STATEMENT_LINES_MAX)).await?)
    }
}

/// Loads an account, and rejects the command if the account does not exist or is closed.
async fn load(tx: &mut Tx, account: u32) -> Answer<Loaded<Account>, Rejection> {
    match tx.load(&account).await {
        // Loading a closed account is a fault, and a send that fails with a fault is retried for a day. A rejection
        // ends a pending `PayInterest` at once.
        Err(fault) if fault.code() == FaultCode::StreamEnded => {
            Err(Rejection::Closed(account).into())
        }
        loaded => Ok(loaded?.ok_or(Rejection::NoAccount(account))?),
    }
}
