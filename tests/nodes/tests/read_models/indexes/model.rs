//! Compares the lists with a plain `Vec` of orders, under random commands, saves and restarts.

use fastrand::Rng;

use super::*;

const CUSTOMERS: [&str; 3] = ["ann", "anna", "bob"];
const STATUSES: [Status; 3] = [Status::Open, Status::Shipped, Status::Cancelled];

/// The orders that have not ended, in the order of their beginnings.
struct Model {
    orders: Vec<Order>,
    next_id: u32,
    random: Rng,
}

impl Model {
    fn any_customer(&mut self) -> &'static str {
        CUSTOMERS[self.random.usize(..CUSTOMERS.len())]
    }

    fn any_status(&mut self) -> Status {
        STATUSES[self.random.usize(..STATUSES.len())]
    }

    fn any_change(&mut self) -> Change {
        match self.random.u8(..4) {
            0 => Change::Cents(self.random.i64(-4..=4)),
            1 => {
                let count = self.random.u8(..4);
                Change::Tags((0..count).map(|_| self.random.char('a'..='c').into()).collect())
            }
            _ => Change::Status(self.any_status()),
        }
    }

    /// Sends a random command to `node`, and changes the model in the same way.
    async fn step(&mut self, node: &Node) {
        if self.orders.is_empty() || self.random.u8(..4) == 0 {
            let command = placing(self.next_id, self.any_customer(), self.random.i64(-4..=4));
            self.next_id += 1;
            self.orders.push(Order::placed(&command.0));
            return node.send(command).await.expect("placed");
        }

        let at = self.random.usize(..self.orders.len());
        let id = self.orders[at].id;
        match self.random.u8(..10) {
            0 => {
                self.orders.remove(at);
                node.send(Archive(id)).await.expect("archived");
            }
            1 => {
                self.orders[at..].rotate_left(1);
                node.send(Carry(id)).await.expect("begun again");
            }
            _ => {
                let change = self.any_change();
                self.orders[at].changed(&Changed { id, change: change.clone() });
                edit(node, id, change).await;
            }
        }
    }

    /// The orders for which `value` returns something, sorted by that.
    fn sorted<V: Ord>(&self, value: impl Fn(&Order) -> Option<V>) -> Vec<Order> {
        let mut orders = self.orders.clone();
        orders.retain(|order| value(order).is_some());
        orders.sort_by_key(value);
        orders
    }

    async fn check(&mut self, node: &Node) {
        let orders = node.states::<Order>();
        let customer = self.any_customer();
        let status = self.any_status();
        let range = self.random.i64(-5..=1)..self.random.i64(-1..=5);
        let tag = self.random.char('a'..='c').to_string();

        // Each list has its own type, so a function cannot take it.
        macro_rules! compare {
            ($list:expr, $value:expr) => {
                let mut list = $list;
                let mut expected = self.sorted($value);
                if self.random.bool() {
                    list = list.rev();
                    expected.reverse();
                }
                assert_eq!(list.count().await, Ok(expected.len() as u64));

                let limit = self.random.usize(1..6);
                let mut page = list.page(&page_after(None, limit)).await.expect("a page");
                let mut paged = page.items;
                while page.next.is_some() {
                    page = list.page(&page_after(page.next, limit)).await.expect("a page");
                    paged.append(&mut page.items);
                }
                assert_eq!(paged, expected);

                let skipped = self.random.usize(..=expected.len());
                let rest = list.skip(skipped as u64).take(usize::MAX).await.expect("a list");
                assert_eq!(rest, expected[skipped..]);
            };
        }
        compare!(orders.by(Order::CUSTOMER).prefix(customer), |order| {
            order.customer.starts_with(customer).then(|| order.customer.clone())
        });
        compare!(orders.by(Order::OPEN_CUSTOMER).is(customer), |order| {
            (order.status == Status::Open && order.customer == customer).then_some(())
        });
        compare!(orders.by(Order::STATUS_AND_CENTS).is(status).range(range.clone()), |order| {
            (order.status == status && range.contains(&order.cents)).then_some(order.cents)
        });
        compare!(orders.by(Order::TAGS).is(&tag), |order| order.tags.contains(&tag).then_some(()));

        let id = self.random.u32(..=self.next_id);
        let expected = self.orders.iter().find(|order| order.id == id);
        assert_eq!(orders.get(&id).await, Ok(expected.cloned()));
    }
}

#[test]
fn the_lists_agree_with_a_model_under_random_commands() {
    run_one_build(async |host| {
        let mut model = Model { orders: Vec::new(), next_id: 0, random: Rng::with_seed(7) };
        let mut node = start(&host, shop()).await;
        for step in 1..=300 {
            model.step(&node).await;
            // Several commands between two reads are folded together.
            if model.random.u8(..4) == 0 {
                model.check(&node).await;
            }
            if step % 80 == 0 {
                save_indexes(&host, &node).await;
            }
            if step % 100 == 0 {
                node.shutdown().await;
                node = start(&host, shop()).await;
                assert!(saved_offset(&node).is_some(), "it continues its files");
                model.check(&node).await;
            }
        }
    });
}
