use std::sync::Arc;
use std::time::Duration;

use catga::Past;
use catga::prelude::*;

use super::{Sums, SumsOfProjection, SumsOfTable, insert, sums_of};
use crate::workload::accounts::{Changed, Tallied};
use crate::workload::coverage::Case;
use crate::workload::world::World;

/// Pays cents, at once or by a send.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "wallet.pay", version = 2, past = PayEuros)]
pub(crate) struct Pay {
    pub(crate) wallet: u64,
    pub(crate) token: u64,
    pub(crate) amount: i64,
    pub(crate) delay_ms: Option<u64>,
}

#[derive(Past, Deserialize)]
#[past(name = "wallet.pay", version = 1)]
#[serde(transparent)]
pub(crate) struct PayEuros(super::first::Pay);

impl From<PayEuros> for Pay {
    fn from(PayEuros(past): PayEuros) -> Self {
        let super::first::Pay { wallet, token, amount, delay_ms } = past;
        Self { wallet, token, amount: amount * 100, delay_ms }
    }
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "wallet.paid", version = 2, stream = Wallet, key = wallet, past = PaidEuros)]
pub(crate) struct Paid {
    pub(crate) wallet: u64,
    pub(crate) token: u64,
    pub(crate) amount: i64,
}

#[derive(Past, Deserialize)]
#[past(name = "wallet.paid", version = 1)]
#[serde(transparent)]
pub(crate) struct PaidEuros(super::first::Paid);

impl From<PaidEuros> for Paid {
    fn from(PaidEuros(past): PaidEuros) -> Self {
        Self { wallet: past.wallet, token: past.token, amount: past.amount * 100 }
    }
}

#[derive(Clone, Default)]
pub(crate) struct Wallet;

#[aggregate(name = "wallet")]
impl Wallet {
    fn paid(&mut self, _event: &Paid) {}
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Totals(Sums);

#[projection(name = "sums", version = 2, accept = "60b1c5ad")]
impl Totals {
    fn changed(&mut self, event: &Changed) {
        self.0.add(event.account, event.moved_cents());
    }

    fn paid(&mut self, event: &Paid) {
        self.0.add(event.wallet, event.amount);
    }
}

pub(crate) struct Entries;

#[table(name = "entries", version = 2, schema = "entries.sql", accept = "d7a4570b")]
impl Entries {
    fn changed(event: &Changed) -> Rows {
        insert(event.token, event.account, event.moved_cents())
    }

    fn paid(event: &Paid) -> Rows {
        insert(event.token, event.wallet, event.amount)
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
    #[subscriber(name = "letters", each = "cluster", from = "now")]
    async fn mail(&self, event: &Changed) -> Result<(), String> {
        self.0.count(Case::HandOver, 1);
        self.0.mail(event.token).await
    }

    #[subscriber(name = "counts", each = "cluster", from = "start")]
    async fn tally(&self, event: &Changed, tx: &mut Tx) -> Result<(), Fault> {
        tx.append(Tallied { account: event.account, token: event.token });
        Ok(())
    }

    #[subscriber(name = "receipts", each = "cluster", from = "now")]
    async fn receipt(&self, event: &Paid) -> Result<(), Fault> {
        self.0.receipts.lock().insert(event.token);
        self.0.count(Case::Receipt, 1);
        Ok(())
    }
}
