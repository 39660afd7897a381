use std::sync::Arc;
use std::time::Duration;

use catga::prelude::*;

use super::{Sums, SumsOfProjection, SumsOfTable, insert, sums_of};
use crate::workload::accounts::{Changed, Tallied};
use crate::workload::world::World;

/// Pays euros, at once or by a send.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "wallet.pay")]
pub(crate) struct Pay {
    pub(crate) wallet: u64,
    pub(crate) token: u64,
    pub(crate) amount: i64,
    pub(crate) delay_ms: Option<u64>,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "wallet.paid", stream = Wallet, key = wallet)]
pub(crate) struct Paid {
    pub(crate) wallet: u64,
    pub(crate) token: u64,
    pub(crate) amount: i64,
}

#[derive(Clone, Default)]
pub(crate) struct Wallet;

#[aggregate(name = "wallet")]
impl Wallet {
    fn paid(&mut self, _event: &Paid) {}
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Totals(Sums);

#[projection(name = "sums", version = 1, accept = "52452ba2 fcee31bf")]
impl Totals {
    fn changed(&mut self, event: &Changed) {
        self.0.add(event.account, event.moved_cents());
    }

    fn paid(&mut self, event: &Paid) {
        self.0.add(event.wallet, event.amount * 100);
    }
}

pub(crate) struct Entries;

#[table(name = "entries", version = 1, schema = "entries.sql", accept = "47fa545d adf4e79f")]
impl Entries {
    fn changed(event: &Changed) -> Rows {
        insert(event.token, event.account, event.moved_cents())
    }

    fn paid(event: &Paid) -> Rows {
        insert(event.token, event.wallet, event.amount * 100)
    }
}

pub(crate) struct Wallets {
    pub(crate) totals: View<Totals>,
    pub(crate) entries: Option<Table<Entries>>,
}

#[service]
impl Wallets {
    async fn pay(&self, cmd: Pay, tx: &mut Tx) -> Answer<()> {
        match cmd.delay_ms {
            Some(ms) => _ = tx.send(Pay { delay_ms: None, ..cmd }).after(Duration::from_millis(ms)),
            None => tx.append(Paid { wallet: cmd.wallet, token: cmd.token, amount: cmd.amount }),
        }
        Ok(())
    }

    async fn of_projection(&self, _query: SumsOfProjection) -> Answer<Sums> {
        Ok(self.totals.even_if_incomplete().read(|totals| totals.0.clone())?)
    }

    async fn of_table(&self, _query: SumsOfTable) -> Answer<Sums> {
        sums_of(self.entries.as_ref()).await
    }
}

pub(crate) struct Subscribers(pub(crate) Arc<World>);

#[service]
impl Subscribers {
    #[subscriber(name = "mail", each = "cluster", from = "start")]
    async fn mail(&self, event: &Changed) -> Result<(), String> {
        self.0.mail(event.token).await
    }

    #[subscriber(name = "tally", each = "cluster", from = "start")]
    async fn tally(&self, event: &Changed, tx: &mut Tx) -> Result<(), Fault> {
        tx.append(Tallied { account: event.account, token: event.token });
        Ok(())
    }
}
