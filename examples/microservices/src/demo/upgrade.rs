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

/// Upgrades payments, and sends version 2 of `Charge` as a tool of the back office would. Payments must refuse that
/// command before the upgrade, and take the payment after it.
pub(super) async fn run(processes: &mut Processes, ledger: &RefCell<Ledger>) -> Result<()> {
    // The tool is a node in memory that has only an import.
    let calls = NatsCalls::new(processes.nats.url(), "backoffice");
    let payments = Import::new("payments", calls).contract::<PaymentsApi>();
    let client = Catga::builder().import(payments).start().await?;

    let goods_cents = 1_200;
    let shipping_cents = 450;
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
