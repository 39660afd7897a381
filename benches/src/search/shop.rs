//! Fills a node with sagas. Each charges a card, and then ends or waits for two weeks.

use std::future::ready;
use std::time::Duration;

use catga::prelude::*;
use tokio::sync::watch;

const BATCH: u64 = 500;

/// The key of a saga is the number of its order. Among a million keys, 111,112 begin with this one.
pub(super) const OLDEST_KEY: &str = "1";

/// The number of the invoice of `order`. No saga has it as its key.
pub(super) fn invoice_of(order: u64) -> u64 {
    5_000_000 + order
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.place")]
struct Place {
    order: u64,
    invoice: u64,
    customer: String,
    waits: bool,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.place-many")]
struct PlaceMany(Vec<Place>);

/// Counts the charges.
struct Shop(watch::Sender<u64>);

#[service]
impl Shop {
    async fn place_many(&self, cmd: PlaceMany, tx: &mut Tx) -> Answer<()> {
        for order in cmd.0 {
            let key = order.order.to_string();
            tx.send(order).key(key);
        }
        Ok(())
    }

    async fn place(&self, cmd: Place, saga: &Saga) -> Answer<()> {
        let charge = || {
            self.0.send_modify(|count| *count += 1);
            ready(Answer::<()>::Ok(()))
        };
        saga.run("charge", charge).await?;
        if cmd.waits {
            saga.sleep(Duration::from_hours(14 * 24)).await;
        }
        Ok(())
    }
}

/// Starts a node with the orders from 1 to `count`. One in `open` stays open.
pub(super) async fn filled(dir: &std::path::Path, count: u64, open: u64) -> anyhow::Result<Node> {
    let (charges, mut charged) = watch::channel(0);
    let node = Catga::builder().data_dir(dir).service(|_| Shop(charges)).start().await?;
    let place = |order| Place {
        order,
        invoice: invoice_of(order),
        customer: format!("c{order}@shop.test"),
        waits: order % open == 0,
    };
    for sent in (0..count).step_by(BATCH as usize) {
        charged.wait_for(|done| done + 4 * BATCH >= sent).await?;
        node.send(PlaceMany((sent + 1..=sent + BATCH).map(place).collect())).await?;
    }
    charged.wait_for(|done| *done >= count).await?;
    Ok(node)
}
