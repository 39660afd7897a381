//! The services of `payments` and `inventory`.

use std::sync::Arc;
use std::time::Duration;

use catga::prelude::*;
use catga_host::Host;

use super::attempts::Attempt;
use super::clients::deposit_id;
use super::contracts::{
    Charge, Credit, Deposit, EUROS, Filed, Insure, Moved, Paid, Payment, Purchase, Refund, Refused,
    Release, Reorder, Reserve, Reward, Ship, Take, Uninsure,
};
use super::ledger::Entry;
use super::orders::is_insured;
use super::world::World;
use crate::Invariant;

pub(super) struct Payments(pub(super) Arc<World>);

impl Payments {
    /// Rejects some commands for good, and some for now.
    fn waver(&self) -> Result<(), Refused> {
        match self.0.draw(0..8) {
            0 => Err(Refused::Declined),
            1 | 2 => Err(Refused::Busy),
            _ => Ok(()),
        }
    }

    /// Rejects every third job for now, until the operator has seen that it fails.
    fn jam(&self, entry: Entry, id: u64) -> Result<(), Refused> {
        let is_jammed =
            id.is_multiple_of(3) && !self.0.notes.lock().repaired.contains(&(entry, id));
        if is_jammed { Err(Refused::Busy) } else { Ok(()) }
    }

    async fn book(&self, entry: Entry, id: u64, tx: &mut Tx) -> Answer<u64, Refused> {
        let booking = self.0.booking(entry, id);
        let number = booking.number;
        tx.open::<Payment>(&number).await?.emit(Paid { number, booking })?.end(Filed { number });
        Ok(id)
    }
}

#[service]
impl Payments {
    async fn charge(&self, cmd: Charge, tx: &mut Tx) -> Answer<u64, Refused> {
        if cmd.amount != EUROS * 100 {
            let what = format!("a charge of {EUROS} euros is read as {} cents", cmd.amount);
            self.0.report(Invariant::Replies.broken(what));
        }
        self.waver()?;
        self.book(Entry::Charged, cmd.id, tx).await
    }

    async fn refund(&self, cmd: Refund, tx: &mut Tx) -> Answer<u64, Refused> {
        self.jam(Entry::Refunded, cmd.id)?;
        self.waver()?;
        self.book(Entry::Refunded, cmd.id, tx).await
    }

    async fn credit(&self, cmd: Credit, tx: &mut Tx) -> Answer<u64, Refused> {
        self.waver()?;
        self.book(Entry::Refunded, cmd.id, tx).await
    }

    async fn reward(&self, cmd: Reward, tx: &mut Tx) -> Answer<u64, Refused> {
        self.jam(Entry::Rewarded, cmd.id)?;
        self.book(Entry::Rewarded, cmd.id, tx).await
    }

    async fn deposit(&self, cmd: Deposit, tx: &mut Tx) -> Answer<String, Refused> {
        let user = tx.context().principal.as_deref().unwrap_or_default().to_owned();
        self.waver()?;
        self.book(Entry::Deposited, deposit_id(&user, cmd.number), tx).await?;
        Ok(user)
    }
}

/// Has the name of its node.
pub(super) struct Inventory(pub(super) Arc<World>, pub(super) String);

impl Inventory {
    fn book(&self, entry: Entry, id: u64, tx: &mut Tx) -> u64 {
        tx.append(Moved { shelf: id % 3, booking: self.0.booking(entry, id) });
        id
    }
}

#[service]
impl Inventory {
    async fn reserve(&self, cmd: Reserve, saga: &Saga) -> Answer<u64, Refused> {
        let id = cmd.id;
        saga.send(Take { id }).compensate(Release { id }).await?;
        // Some last longer than an attempt of their caller.
        saga.sleep(Duration::from_millis([0, 20, 300, 1_500, 12_000][id as usize % 5])).await;
        if id.is_multiple_of(11) { Err(Refused::Declined.into()) } else { Ok(id) }
    }

    async fn reorder(&self, cmd: Reorder, saga: &Saga) -> Answer<u64, Refused> {
        saga.sleep(Duration::from_millis(cmd.id % 4 * 300)).await;
        saga.send(Purchase { id: cmd.id }).await
    }

    async fn insure(&self, cmd: Insure) -> Answer<u64, Refused> {
        let _attempt = Attempt::begin(&self.0, cmd.id, &self.1);
        self.0.notes.lock().insured.insert(cmd.id);
        self.0.host.sleep(Duration::from_millis(self.0.pick(&[0, 0, 500, 3_000, 12_000]))).await;
        // Most attempts for a `Cover` fail.
        let answer = if !is_insured(cmd.id) && !self.0.one_in(3) {
            Err(Refused::Busy)
        } else if self.0.one_in(4) {
            Err(self.0.pick(&[Refused::Declined, Refused::Busy]))
        } else {
            Ok(cmd.id)
        };
        Ok(answer?)
    }

    async fn uninsure(&self, cmd: Uninsure, tx: &mut Tx) -> Answer<u64, Refused> {
        Ok(self.book(Entry::Uninsured, cmd.id, tx))
    }

    async fn take(&self, cmd: Take, tx: &mut Tx) -> Answer<u64, Refused> {
        Ok(self.book(Entry::Taken, cmd.id, tx))
    }

    async fn release(&self, cmd: Release, tx: &mut Tx) -> Answer<u64, Refused> {
        Ok(self.book(Entry::Released, cmd.id, tx))
    }

    async fn ship(&self, cmd: Ship, tx: &mut Tx) -> Answer<u64, Refused> {
        Ok(self.book(Entry::Shipped, cmd.id, tx))
    }

    async fn purchase(&self, cmd: Purchase, tx: &mut Tx) -> Answer<u64, Refused> {
        Ok(self.book(Entry::Reordered, cmd.id, tx))
    }
}
