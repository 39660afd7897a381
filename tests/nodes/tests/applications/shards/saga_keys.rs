//! A send with a key begins or joins its saga on another shard.

use std::sync::Arc;

use catga_testkit::VirtualHost;

use super::bank::*;

const KEY: &str = " rent for März/7 ";

/// Sends the transfer with [`KEY`].
#[derive(Command, Serialize, Deserialize)]
#[command(name = "rent.pay")]
struct PayRent(Transfer);

struct Rents;

#[service]
impl Rents {
    async fn pay(&self, PayRent(transfer): PayRent, tx: &mut Tx) -> Answer<()> {
        tx.send(transfer).key(KEY);
        Ok(())
    }
}

async fn start(host: &Arc<VirtualHost>) -> Bank {
    let mut bank = Bank { host: host.clone(), calls: MemoryCalls::new(), nodes: Vec::new() };
    for number in 0..3 {
        let builder = shard(&bank.calls, &placed(3).local::<PayRent>(), number);
        bank.nodes.push(bank.add(builder.service(|_| Rents)).await);
    }
    bank
}

async fn dead_letters(node: &Node) -> String {
    format!("{:?}", node.letters().all().await.expect("readable"))
}

#[test]
fn the_sends_and_calls_of_all_shards_share_one_saga() {
    run(1, async |host| {
        let bank = start(&host).await;
        let faults = CallFaults { lost_responses: 0.3, doubled: 0.5, ..CallFaults::default() };
        bank.calls.disturb(host.clone(), faults);
        for senders in [[0, 2], [1, 0]] {
            for node in senders.map(|it| &bank.nodes[it]) {
                assert_eq!(node.send(PayRent(Transfer(100, 200))).principal("ann").await, Ok(()));
            }
            assert_eq!(bank.bookings().await, [vec![], vec![-5], vec![5]]);
        }
        bank.calls.heal();
        assert_eq!(bank.nodes[2].send(Transfer(100, 200)).key(KEY).await, Ok(5));
        for node in &bank.nodes {
            assert!(!dead_letters(node).await.contains("account.transfer"));
        }
    });
}

#[test]
fn another_payload_or_a_key_without_a_shard_is_a_dead_letter() {
    run(1, async |host| {
        let bank = start(&host).await;
        assert_eq!(bank.nodes[0].send(Transfer(100, 200)).key(KEY).await, Ok(5));
        for (from, why) in [(101, "another payload"), (300, "wrong-shard")] {
            assert_eq!(bank.nodes[0].send(PayRent(Transfer(from, 200))).await, Ok(()));
            assert_eq!(bank.bookings().await.concat(), [-5, 5]);
            assert!(dead_letters(&bank.nodes[0]).await.contains(why), "{why}");
        }
    });
}
