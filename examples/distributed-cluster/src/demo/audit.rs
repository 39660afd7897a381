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

/// Prints the counts of each node, and fails if any node has lost or doubled an order or an invoice.
pub(super) async fn run(nodes: &Servers, customers: &[Customer]) -> Result<()> {
    let acknowledged = || customers.iter().flat_map(|customer| &customer.orders);
    let shipped = acknowledged().filter(|order| order.status == Status::Shipped).count();
    writeln!(
        stdout(),
        "\n{} orders were acknowledged, and {shipped} of them shipped.",
        acknowledged().count()
    )?;

    let since = Instant::now();
    let mut has_passed = true;
    for node in nodes.all() {
        let mut client = Client::new(vec![node.address()]);
        let mut counts = Counts::default();
        for customer in customers {
            let found = read_orders(&mut client, &customer.id, since).await?;
            counts.add(&customer.orders, &found);
        }

        let name = &node.options().node;
        let Counts { orders, invoices, lost, doubled } = counts;
        writeln!(
            stdout(),
            "  {name:<7} has {orders} orders and {invoices} invoices: {lost} lost, {doubled} doubled"
        )?;
        has_passed &= lost == 0 && doubled == 0;
    }
    ensure!(has_passed, "orders were lost or doubled");
    Ok(writeln!(stdout(), "Passed.")?)
}

/// Reads the orders of a customer. It waits for the worker to issue their invoices, until `TIMEOUT` has passed after
/// `since`.
async fn read_orders(client: &mut Client, customer: &str, since: Instant) -> Result<Vec<Order>> {
    let call = Call::get(format!("/customers/{customer}/orders"));
    let lacks_invoice =
        |order: &Order| order.status == Status::Shipped && order.invoices.is_empty();
    loop {
        let orders: Vec<Order> = send(client, &call).await?.body;
        if !orders.iter().any(lacks_invoice) || since.elapsed() > TIMEOUT {
            return Ok(orders);
        }
        sleep(Duration::from_millis(200)).await;
    }
}

impl Counts {
    /// Compares the `acknowledged` orders of one customer with those `found` on the node.
    ///
    /// Every request was repeated until it was acknowledged, so any further order of the customer is a duplicate.
    fn add(&mut self, acknowledged: &[Order], found: &[Order]) {
        let by_id: HashMap<_, _> = found.iter().map(|order| (order.order_id, order)).collect();
        let mut matched = 0;
        for order in acknowledged {
            let Some(stored) = by_id.get(&order.order_id) else {
                self.lost += 1;
                continue;
            };
            matched += 1;

            let invoices_due = usize::from(order.status == Status::Shipped);
            let is_same = stored.status == order.status && stored.items == order.items;
            if !is_same || stored.invoices.len() < invoices_due {
                self.lost += 1;
            }
            self.doubled += stored.invoices.len().saturating_sub(invoices_due);
        }
        self.doubled += found.len() - matched;
        self.orders += found.len();
        self.invoices += found.iter().map(|order| order.invoices.len()).sum::<usize>();
    }
}

#[cfg(test)]
mod tests {
    use catga::Uuid;

    use super::*;

    fn order(id: u128, status: Status, invoices: usize) -> Order {
        let order_id = Uuid::from_u128(id);
        let invoices = vec![Uuid::nil(); invoices];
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
