//! Handlers with a `Tx` that decide by a list.

use catga::States;
use futures_util::future::join_all;

use super::*;

const OPEN_MAX: u64 = 3;

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
enum Guard {
    Required,
    Default,
    Waived,
}

/// Replies false if Ann has too many open orders.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.place-limited", reply = bool)]
struct PlaceLimited(u32, Guard);

struct Limited(States<Order>);

#[service]
impl Limited {
    async fn place(&self, cmd: PlaceLimited, tx: &mut Tx) -> Answer<bool> {
        let PlaceLimited(id, guard) = cmd;
        if guard == Guard::Required {
            tx.require(Tag::new("customer", "ann"));
        }
        let orders = if guard == Guard::Waived { self.0.unguarded() } else { self.0.clone() };
        if orders.by(Order::OPEN_CUSTOMER).is("ann").count().await? >= OPEN_MAX {
            return Ok(false);
        }
        tx.create(Placed { id, customer: "ann".to_owned(), cents: 0 })?;
        Ok(true)
    }
}

fn limited_shop() -> Builder {
    shop().service(|wiring| Limited(wiring.states()))
}

/// Sends nine commands at once, spread over the `nodes`. Returns how many have placed an order.
async fn race(nodes: &[Node], first_id: u32, guard: Guard) -> usize {
    let send = async |(id, node): (u32, &Node)| node.send(PlaceLimited(id, guard)).await;
    let answers = join_all((first_id..first_id + 9).zip(nodes.iter().cycle()).map(send)).await;
    answers.into_iter().map(|answer| usize::from(answer.expect("answered"))).sum()
}

#[test]
fn a_required_tag_keeps_concurrent_commands_within_the_limit() {
    run(1, async |test| {
        let nodes = TestCluster::on_raft(&test, 1, 3).start_all(|_| limited_shop()).await;
        assert_eq!(race(&nodes, 10, Guard::Required).await, 3);
        let leader = &nodes[leader(&nodes)];
        cancel(leader, open_of_ann(leader).await[0]).await;
        assert_eq!(race(&nodes, 20, Guard::Required).await, 1);
        assert_eq!(open_of_ann(leader).await.len(), 3);
        assert_eq!(findings(leader), NO_FINDINGS);
    });
}

#[test]
fn only_an_unguarded_list_lets_concurrent_commands_pass_the_limit() {
    for (guard, is_kept) in [(Guard::Default, true), (Guard::Waived, false)] {
        run(1, async |host| {
            let nodes = [start(&host, limited_shop()).await];
            assert_eq!(race(&nodes, 10, guard).await == 3, is_kept);
            assert_eq!(findings(&nodes[0]), NO_FINDINGS);
        });
    }
}
