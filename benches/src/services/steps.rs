//! A saga whose three steps are commands of three other applications, beside the same saga in one application.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Result;
use catga::applications::{Export, Import, NatsCalls};
use catga::prelude::*;
use catga_servers::Nats;
use harness::load::{self, Writer};
use harness::{Figures, Measurement, Row, take_turns};

use super::plan::{CLIENTS, Plan};
use crate::process_cluster::directory;

pub(super) const CASE: &str = "saga/three-steps";

const CALLER: &str = "orders";

#[derive(Event, Serialize, Deserialize)]
#[event(name = "step.done", stream = Steps, key = order)]
struct Done {
    order: Uuid,
}

#[derive(Clone, Default)]
struct Steps;

#[aggregate(name = "steps")]
impl Steps {
    fn done(&mut self, _event: &Done) {}
}

/// Declares a service with one command, which records one event.
macro_rules! step {
    ($service:ident, $contract:ident, $command:ident, $name:literal) => {
        #[derive(Command, Serialize, Deserialize)]
        #[command(name = $name)]
        struct $command {
            order: Uuid,
        }

        contract! { $contract: $command }

        struct $service;

        #[service]
        impl $service {
            async fn run(&self, cmd: $command, tx: &mut Tx) -> Answer<()> {
                tx.append(Done { order: cmd.order });
                Ok(())
            }
        }
    };
}

step!(Payments, PaymentsApi, Charge, "payments.charge");
step!(Inventory, InventoryApi, Reserve, "inventory.reserve");
step!(Shipping, ShippingApi, Ship, "shipping.ship");

#[derive(Command, Serialize, Deserialize)]
#[command(name = "orders.place")]
struct Place {}

struct Orders;

#[service]
impl Orders {
    async fn place(&self, _cmd: Place, saga: &Saga) -> Answer<()> {
        let order = saga.id("order");
        saga.send(Charge { order }).await?;
        saga.send(Reserve { order }).await?;
        saga.send(Ship { order }).await
    }
}

pub(super) fn rows(plan: &Plan<'_>) -> Result<Vec<Row>> {
    let measurements = ["nats", "local"].map(|subject| {
        let round = Box::new(move || {
            let dir = directory()?;
            match subject {
                "nats" => plan.runtime.block_on(over_nats(dir.path(), plan.time)),
                _ => plan.runtime.block_on(local(dir.path(), plan.time)),
            }
        });
        Measurement { case: CASE.to_owned(), subject, settings: "", clients: Some(CLIENTS), round }
    });
    take_turns(plan.options, plan.rounds, measurements.into())
}

async fn local(dir: &Path, time: Duration) -> Result<Figures> {
    let builder = Catga::builder().data_dir(dir).service(|_| Orders);
    let builder = builder.service(|_| Payments).service(|_| Inventory).service(|_| Shipping);
    measure(builder.start().await?, &[], None, time).await
}

async fn over_nats(dir: &Path, time: Duration) -> Result<Figures> {
    let nats = Nats::start("jetstream: false")?;
    let on_disk = |name: &str| Catga::builder().data_dir(dir.join(name));
    let callee = |name: &str, export: Export| {
        on_disk(name).export(export.caller(CALLER).over(NatsCalls::new(nats.url(), name)))
    };
    let mut callees = Vec::new();
    for builder in [
        callee("payments", Export::new().contract::<PaymentsApi>()).service(|_| Payments),
        callee("inventory", Export::new().contract::<InventoryApi>()).service(|_| Inventory),
        callee("shipping", Export::new().contract::<ShippingApi>()).service(|_| Shipping),
    ] {
        callees.push(builder.start().await?);
    }
    let calls = NatsCalls::new(nats.url(), CALLER);
    let caller = on_disk(CALLER)
        .service(|_| Orders)
        .import(Import::new("payments", calls.clone()).contract::<PaymentsApi>())
        .import(Import::new("inventory", calls.clone()).contract::<InventoryApi>())
        .import(Import::new("shipping", calls).contract::<ShippingApi>());
    measure(caller.start().await?, &callees, Some(&nats), time).await
}

/// Runs sagas, counts their messages and, by the positions of the journals, their effects. Then it stops the nodes.
async fn measure(
    caller: Node,
    callees: &[Node],
    nats: Option<&Nats>,
    time: Duration,
) -> Result<Figures> {
    // The first saga also records what an import records once.
    caller.send(Place {}).await?;
    let offset = |node: &Node| node.position().offset.0;
    let offsets = || (offset(&caller), callees.iter().map(offset).sum::<u64>());
    let customer = Customer { node: caller.clone(), sagas: Arc::default() };
    let messages = || nats.map(Nats::messages).transpose();
    let (before, messages_before) = (offsets(), messages()?);
    let figures = load::run(&vec![customer.clone(); CLIENTS], time).await?;
    let (after, messages_after) = (offsets(), messages()?);
    for node in [&caller].into_iter().chain(callees) {
        node.shutdown().await;
    }
    let sagas = customer.sagas.load(Ordering::Relaxed) as f64;
    // Rounded, so that a single record of upkeep does not miss the target.
    let per_saga = |count: u64| (count as f64 / sagas * 100.0).round() / 100.0;
    Ok(Figures {
        effects_per_saga: Some(per_saga(after.0 - before.0)),
        callee_effects_per_saga: (!callees.is_empty()).then(|| per_saga(after.1 - before.1)),
        messages_per_op: messages_after.zip(messages_before).map(|(to, from)| per_saga(to - from)),
        ..figures
    })
}

#[derive(Clone)]
struct Customer {
    node: Node,
    /// The answered sagas of all customers, with those of the warm-up.
    sagas: Arc<AtomicU64>,
}

impl Writer for Customer {
    async fn write(&mut self) -> Result<()> {
        self.node.send(Place {}).await?;
        self.sagas.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}
