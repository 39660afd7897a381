use std::path::Path;

use catga::DataDir;
use catga::errors::StartError;
use catga::prelude::*;

/// Deposits cents in an account, and returns the balance.
#[derive(Clone, Debug, Command, Serialize, Deserialize)]
#[command(name = "account.deposit", reply = u64)]
pub(super) struct Deposit {
    pub(super) account: u64,
    pub(super) cents: u64,
}

#[derive(Clone, Debug, Event, Serialize, Deserialize)]
#[event(name = "account.deposited", stream = Account, key = account)]
struct Deposited {
    account: u64,
    cents: u64,
}

#[derive(Clone, Default)]
struct Account {
    balance: u64,
}

#[aggregate(name = "account")]
impl Account {
    fn deposited(&mut self, event: &Deposited) {
        self.balance += event.cents;
    }
}

struct Accounts;

#[service]
impl Accounts {
    async fn deposit(&self, cmd: Deposit, tx: &mut Tx) -> Answer<u64> {
        let account = tx.open::<Account>(&cmd.account).await?;
        Ok(account.emit(Deposited { account: cmd.account, cents: cmd.cents })?.balance)
    }
}

pub(super) fn builder() -> catga::Builder {
    Catga::builder().service(|_| Accounts)
}

/// Starts a node in memory.
pub(super) async fn start() -> Result<Node, StartError> {
    builder().start().await
}

/// Starts a node on disk.
pub(super) async fn start_on(dir: &Path) -> Result<Node, StartError> {
    builder().data_dir(DataDir::new(dir)).start().await
}
