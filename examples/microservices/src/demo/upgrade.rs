//! Upgrades payments alone, while the order service keeps sending version 1 of `Charge`.

use std::cell::RefCell;

use anyhow::{Context, Result, ensure};
use catga::FaultCode;
use catga::applications::{Import, NatsCalls};
use catga::prelude::*;
use microservices::payments::next_release::{Charge, PaymentsApi};

use super::TIMEOUT;
use super::customer::Ledger;
use crate::processes::Processes;
use crate::role::Role;

/// A tool of the back office sends version 2. It must be refused before the upgrade, and charged after it.
pub(super) async fn run(processes: &mut Processes, ledger: &RefCell<Ledger>) -> Result<()> {
    // A client is a node in memory with only an import.
    let calls = NatsCalls::new(processes.nats.url(), "backoffice");
    let payments = Import::new("payments", calls).contract::<PaymentsApi>();
    let client = Catga::builder().import(payments).start().await?;
    let (goods_cents, shipping_cents) = (1_200, 450);
    let invoice = || {
        let charge = Charge { order: 0, goods_cents, shipping_cents };
        client.send(charge).key("invoice-1").deadline(TIMEOUT)
    };

    let early = invoice().await;
    ensure!(
        matches!(&early, Err(Failure::Fault(fault)) if fault.code() == FaultCode::UpgradePending),
        "the former release of payments has answered version 2 of `Charge` with {early:?}"
    );
    processes.deploy(Role::UpgradedPayments).await?;
    invoice().await.context("the next release of payments has refused version 2 of `Charge`")?;
    ledger.borrow_mut().invoiced_cents += u64::from(goods_cents + shipping_cents);
    client.shutdown().await;
    Ok(())
}
