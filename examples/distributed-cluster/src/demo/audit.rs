//! Compares the orders of each node with the answers that the clients received.

use std::collections::HashMap;
use std::io::{Write, stdout};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use catga_cli::client::{Call, Client};
use catga_fleet::Servers;
use tokio::time::sleep;

use super::TIMEOUT;
use super::load::{Customer, send};
use crate::order::{Order, Status};

/// The audit result of one node.
#[derive(Debug, Default, PartialEq, Eq)]
struct Counts {
    orders: usize,
    invoices: usize,
    /// Acknowledged orders and shipments that the node lacks, and shipments without an invoice.
    lost: usize,
    /// Duplicate orders and invoices.
    doubled: usize,
}

pub(super) async fn run(nodes: &Servers, customers: &[Customer]) -> Result<()> {
    let acknowledged = || customers.iter().flat_map(|customer| &customer.orders);
    let shipped = acknowledged().filter(|order| order.status == Status::Shipped).count();
    writeln!(
        stdout(),
        "\n{} orders were acknowledged, and {shipped} of them shipped.",
        acknowledged().count()
    )?;
    let (since, mut has_passed) = (Instant::now(), true);
    for node in nodes.all() {
        let (mut client, mut counts) = (Client::new(vec![node.address()]), Counts::default());
        for customer in customers {
            counts.add(&customer.orders, &read(&mut client, &customer.id, since).await?);
        }
        let (name, Counts { orders, invoices, lost, doubled }) = (&node.options().node, counts);
        writeln!(
            stdout(),
            "  {name:<7} has {orders} orders and {invoices} invoices: {lost} lost, {doubled} doubled"
        )?;
        has_passed &= lost == 0 && doubled == 0;
    }
    ensure!(has_passed, "orders were lost or doubled");
    Ok(writeln!(stdout(), "Passed.")?)
}

/// Reads the orders of a customer, once the worker has issued their invoices or `TIMEOUT` has passed.
async fn read(client: &mut Client, customer: &str, since: Instant) -> Result<Vec<Order>> {
    let call =
        Call::get(format!("/customers/{customer}/orders")).header("catga-read", "linearizable");
    let lacks_invoice =
        |order: &Order| order.status == Status::Shipped && order.invoices.is_empty();
    loop {
        let (orders, _): (Vec<Order>, _) = send(client, &call).await?;
        if !orders.iter().any(lacks_invoice) || since.elapsed() > TIMEOUT {
            return Ok(orders);
        }
        sleep(Duration::from_millis(200)).await;
    }
}

impl Counts {
    /// Every request was acknowledged, so any other order of the customer is a duplicate.
    fn add(&mut self, acknowledged: &[Order], found: &[Order]) {
        let by_id: HashMap<_, _> = found.iter().map(|order| (order.order_id, order)).collect();
        let mut expected = 0;
        for order in acknowledged {
            let Some(found) = by_id.get(&order.order_id) else {
                self.lost += 1;
                continue;
            };
            expected += 1;
            let invoices = usize::from(order.status == Status::Shipped);
            let is_same = (found.status, &found.items) == (order.status, &order.items);
            self.lost += usize::from(!is_same || found.invoices.len() < invoices);
            self.doubled += found.invoices.len().saturating_sub(invoices);
        }
        self.doubled += found.len() - expected;
        self.orders += found.len();
        self.invoices += found.iter().map(|order| order.invoices.len()).sum::<usize>();
    }
}

#[cfg(test)]
mod tests {
    use catga::Uuid;

    use super::*;

    fn order(id: u128, status: Status, invoices: usize) -> Order {
        let (order_id, invoices) = (Uuid::from_u128(id), vec![Uuid::nil(); invoices]);
        Order { order_id, customer_id: "ann".to_owned(), items: Vec::new(), status, invoices }
    }

    #[test]
    fn lost_and_doubled_orders_shipments_and_invoices_are_counted() {
        use Status::{Created, Shipped};
        let acknowledged = [order(1, Created, 0), order(2, Shipped, 0)];
        for (found, expected) in [
            (&[(1, Created, 0), (2, Shipped, 1)][..], (0, 0)),
            (&[(2, Shipped, 1)], (1, 0)),
            (&[(1, Created, 0), (2, Created, 0)], (1, 0)),
            (&[(1, Created, 0), (2, Shipped, 0)], (1, 0)),
            (&[(1, Created, 0), (2, Shipped, 2)], (0, 1)),
            (&[(1, Created, 0), (1, Created, 0), (2, Shipped, 1)], (0, 1)),
            (&[(1, Created, 0), (3, Created, 0), (2, Shipped, 1)], (0, 1)),
        ] {
            let found: Vec<_> =
                found.iter().map(|&(id, status, invoices)| order(id, status, invoices)).collect();
            let mut counts = Counts::default();
            counts.add(&acknowledged, &found);
            assert_eq!((counts.lost, counts.doubled), expected, "{found:?}");
        }
    }
}
