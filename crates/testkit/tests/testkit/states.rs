//! A service with `States` needs a node, which a test of a saga starts with the given events.

use catga::States;
use catga::prelude::*;
use catga_testkit::given;

use crate::orders::*;

/// Cancels the open orders of a customer, the newest first.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "customer.leave", reply = (), error = OrderError)]
struct Leave {
    customer: String,
}

struct Customers {
    orders: States<Order>,
}

impl Customers {
    async fn open_orders(&self, customer: &str) -> Answer<Vec<OrderId>, OrderError> {
        let orders = self.orders.by(Order::CUSTOMER).is(customer).rev().take(10).await?;
        let open = orders.iter().filter(|order| order.status == Status::Created);
        Ok(open.map(|order| order.order_id).collect())
    }
}

#[service]
impl Customers {
    async fn leave(&self, cmd: Leave, saga: &Saga) -> Answer<(), OrderError> {
        for order_id in saga.run("list", || self.open_orders(&cmd.customer)).await? {
            saga.send(CancelOrder { order_id, reason: "left".into() }).await?;
        }
        Ok(())
    }
}

#[test]
fn a_saga_lists_the_aggregates_of_the_given_events_also_after_a_crash() {
    let mut replies = 0;
    let mut replies_after_crashes = 0;
    given()
        .events([created(1, "ann"), created(2, "bob"), created(3, "ann"), created(4, "ann")])
        .event(cancelled(3, "twice"))
        .when_saga_with(
            |wiring| Customers { orders: wiring.states() },
            Leave { customer: "ann".into() },
        )
        .service(|_| OrderCommands)
        .with_every_fault()
        .then_each(|end| {
            if end.answer().is_ok() {
                end.events([cancelled(4, "left"), cancelled(1, "left")]);
                replies += 1;
                replies_after_crashes += u32::from(end.faults().contains("crashes"));
            }
        });
    assert!(replies > replies_after_crashes && replies_after_crashes > 0, "{replies} replies");
}
