//! The service of all cases. Each command moves one cent, so the totals count the commands.

use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;

use catga::Builder;
use catga::applications::Shards;
use catga::prelude::*;

pub(crate) const APPLICATION: &str = "accounts";
pub(crate) const SHARDS: usize = 4;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "account.credit")]
pub(crate) struct Credit {
    pub(crate) account: u64,
    pub(crate) note: String,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "account.debit")]
pub(crate) struct Debit {
    account: u64,
    note: String,
}

/// A saga of a debit and a credit.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "account.transfer")]
pub(crate) struct Transfer {
    pub(crate) from: u64,
    pub(crate) to: u64,
    pub(crate) note: String,
}

/// Calls a bank, which fails the first attempt for each account. Its handler takes no `Tx`.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "account.charge")]
pub(crate) struct Charge {
    pub(crate) account: u64,
}

/// Replies with the id of the process that has run it. Its handler takes no `Tx`.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "account.notify", reply = u32)]
pub(crate) struct Notify {
    pub(crate) account: u64,
}

/// Asks for the totals of the journal that has this account.
#[derive(Query, Serialize, Deserialize)]
#[query(name = "account.totals", reply = Totals)]
pub(crate) struct GetTotals {
    pub(crate) account: u64,
}

contract! { pub(crate) AccountsApi: Credit, Debit, Transfer, Charge, Notify, GetTotals }

#[derive(Event, Serialize, Deserialize)]
#[event(name = "account.booked", stream = Account, key = account)]
struct Booked {
    account: u64,
    cents: i64,
    note: String,
}

#[derive(Clone, Default)]
struct Account {
    balance: i64,
}

#[aggregate(name = "account")]
impl Account {
    fn booked(&mut self, event: &Booked) {
        self.balance += event.cents;
    }
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Totals {
    pub(crate) credits: u64,
    pub(crate) debits: u64,
}

#[projection(name = "totals", version = 1)]
impl Totals {
    fn booked(&mut self, event: &Booked) {
        self.credits += u64::from(event.cents > 0);
        self.debits += u64::from(event.cents < 0);
    }
}

struct Accounts {
    totals: View<Totals>,
    bank: Bank,
}

#[service]
impl Accounts {
    async fn credit(&self, Credit { account, note }: Credit, tx: &mut Tx) -> Answer<()> {
        tx.open::<Account>(&account).await?.emit(Booked { account, cents: 1, note })?;
        Ok(())
    }

    async fn debit(&self, Debit { account, note }: Debit, tx: &mut Tx) -> Answer<()> {
        tx.open::<Account>(&account).await?.emit(Booked { account, cents: -1, note })?;
        Ok(())
    }

    async fn transfer(&self, Transfer { from, to, note }: Transfer, saga: &Saga) -> Answer<()> {
        let refund = Credit { account: from, note: String::new() };
        saga.send(Debit { account: from, note: note.clone() }).compensate(refund).await?;
        saga.send(Credit { account: to, note }).await
    }

    async fn charge(&self, cmd: Charge) -> Answer<()> {
        Ok(self.bank.charge(cmd.account).map_err(|error| Fault::internal(error.to_string()))?)
    }

    async fn notify(&self, _cmd: Notify) -> Answer<u32> {
        Ok(std::process::id())
    }

    async fn totals(&self, _query: GetTotals) -> Answer<Totals> {
        self.totals.with(|totals| Ok(*totals))
    }
}

/// A directory that all nodes share. The file of an account has a byte for each attempt.
pub(crate) struct Bank(pub(crate) PathBuf);

impl Bank {
    pub(crate) fn attempts(&self, account: u64) -> io::Result<u64> {
        Ok(self.file(account)?.metadata()?.len())
    }

    fn charge(&self, account: u64) -> io::Result<()> {
        self.file(account)?.write_all(b".")?;
        match self.attempts(account)? {
            1 => Err(io::ErrorKind::ConnectionReset.into()),
            _ => Ok(()),
        }
    }

    fn file(&self, account: u64) -> io::Result<File> {
        File::options().create(true).append(true).open(self.0.join(format!("charge-{account}")))
    }
}

pub(crate) fn builder(bank: Bank) -> Builder {
    Catga::builder().service(|wiring| Accounts { totals: wiring.projection(), bank })
}

pub(crate) fn shards() -> Shards {
    Shards::hashed(APPLICATION, SHARDS)
        .key(|it: &Credit| it.account)
        .key(|it: &Debit| it.account)
        .key(|it: &Transfer| it.from)
        .key(|it: &Charge| it.account)
        .key(|it: &Notify| it.account)
        .key(|it: &GetTotals| it.account)
        .streams::<Account>()
        .projection::<Totals>()
}
