//! What stays on disk after compactions. With `--show-output` the tests print their figures.

use std::sync::Arc;
use std::time::Duration;

use catga::prelude::*;
use catga::{Builder, DataDir, Limits};
use catga_fuzz::by_tier;
use catga_journal::EffectSearch;
use catga_runtime::Trails;
use catga_testkit::{VirtualHost, run};
use catga_tests::office::{HOUR, MINUTE, SECOND};
use catga_tests::purses::{compacting_often, has_compacted_segment};
use catga_vocabulary::Offset;
use futures_util::future::join_all;

#[derive(Clone, Serialize, Deserialize)]
struct Item {
    sku: String,
    pieces: u32,
    cents: u32,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.place", reply = Created)]
struct PlaceOrder {
    order: u64,
    card: String,
    item: Item,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.create", reply = Created)]
struct CreateOrder(Created);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "payment.refund")]
struct Refund {
    payment: Uuid,
}

#[derive(Clone, Event, Serialize, Deserialize)]
#[event(name = "order.created", stream = Order, key = order)]
struct Created {
    order: u64,
    item: Item,
    status: String,
}

#[derive(Clone, Default)]
struct Order;

#[aggregate(name = "order")]
impl Order {
    fn created(&mut self, _event: &Created) {}
}

/// Records what the saga `order.place` of the example `order-saga` does, without its calls over HTTP.
struct Shop;

#[service]
impl Shop {
    async fn place(&self, cmd: PlaceOrder, saga: &Saga) -> Answer<Created> {
        for step in ["charge", "reserve"] {
            let call = || std::future::ready::<Answer<()>>(Ok(()));
            saga.run(step, call).compensate(Refund { payment: saga.id(step) }).await?;
        }
        let PlaceOrder { order, item, .. } = cmd;
        saga.send(CreateOrder(Created { order, item, status: "paid".to_owned() })).await
    }

    async fn refund(&self, _cmd: Refund) -> Answer<()> {
        Ok(())
    }

    async fn create(&self, CreateOrder(created): CreateOrder, tx: &mut Tx) -> Answer<Created> {
        tx.append(created.clone());
        Ok(created)
    }

    #[subscriber(name = "confirmations", each = "cluster", from = "start")]
    async fn confirm(&self, _event: &Created, _delivery: &Delivery) -> Result<(), Fault> {
        Ok(())
    }
}

struct Vouchers;

#[service]
impl Vouchers {
    #[subscriber(name = "vouchers", each = "cluster", from = "start")]
    async fn reward(&self, _event: &Created, tx: &mut Tx) -> Result<(), Fault> {
        tx.send(Refund { payment: Uuid::default() });
        Ok(())
    }
}

fn with_singleton() -> Builder {
    Catga::builder()
        .singleton("poller", |_node, _lease| std::future::pending::<catga::SingletonResult>())
}

async fn start(host: &Arc<VirtualHost>, builder: Builder, segment_bytes: u64) -> Node {
    let data = DataDir::new("/data").history_segment_bytes(segment_bytes);
    let data =
        data.checkpoint_bytes(segment_bytes as usize / 2).checkpoint_interval(Duration::ZERO);
    builder.host(host.clone()).data_dir(data).start().await.expect("it starts")
}

async fn place(node: &Node, order: u64) {
    let random = catga_vocabulary::payload_hash(&order.to_le_bytes());
    let (pieces, cents) = (1 + random as u32 % 11, (random >> 48) as u32);
    let item = Item { sku: format!("sku-{}", random % 4000), pieces, cents };
    let placed = node.send(PlaceOrder { order, card: format!("{random:x}"), item }).await;
    assert!(placed.is_ok());
}

fn bytes_in(host: &VirtualHost, dir: &str) -> usize {
    let paths = host.disk().paths().into_iter().filter(|path| path.starts_with(dir));
    paths.map(|path| host.disk().contents(&path).expect("it is there").len()).sum()
}

#[test]
fn an_idle_singleton_leaves_at_most_100_mb_a_year() {
    run(1, async |host| {
        let _node = start(&host, with_singleton(), 32 << 10).await;
        // Checkpoints grow only until they have the newest 65,536 message ids.
        let bytes =
            || bytes_in(&host, "/data/journal/history") + bytes_in(&host, "/data/journal/index");
        host.advance(2 * HOUR).await;
        let before = bytes();
        let hours = by_tier(4, 8);
        host.advance(hours * HOUR).await;
        let year = bytes().saturating_sub(before) * (24 / hours as usize) * 365 / 1_000_000;
        eprintln!("an idle singleton leaves {year} MB a year");
        assert!(year <= 100 && has_compacted_segment(&host));
    });
}

#[test]
fn a_forgotten_saga_with_its_order_leaves_at_most_700_bytes() {
    let orders: u64 = by_tier(240, 600);
    run(1, async |host| {
        let mut limits: Limits = compacting_often();
        limits.ended_sagas = 3 * MINUTE;
        let shop = || Catga::builder().service(|_| Shop).limits(limits.clone());
        let node = start(&host, shop(), 64 << 10).await;
        for first in (0..orders).step_by(4) {
            join_all((first..first + 4).map(|order| place(&node, order))).await;
        }
        let each = |dir: &str| bytes_in(&host, dir) as u64 / orders;
        let before = each("/data/journal/history");
        host.advance(20 * MINUTE).await;
        place(&node, orders).await;
        assert!(node.shutdown().await);
        let history = each("/data/journal/history");
        let first_index = each("/data/journal/index");

        // The tables of the index that a checkpoint has merged stay until the next one.
        let node = start(&host, shop(), 64 << 10).await;
        place(&node, orders + 1).await;
        assert!(node.shutdown().await);
        let index = first_index.min(each("/data/journal/index"));
        eprintln!(
            "a saga has {before} bytes of history, and leaves {history}, and {index} of index"
        );
        assert!(history + index <= 700 && history < before);
    });
}

#[test]
fn a_compaction_changes_no_tree_of_causes() {
    run(1, async |host| {
        let node =
            start(&host, with_singleton().service(|_| Shop).service(|_| Vouchers), 16 << 10).await;
        for order in 0..8 {
            // The renewals in between make each segment worth a compaction.
            host.advance(7 * MINUTE).await;
            place(&node, order).await;
        }
        host.advance(10 * SECOND).await;
        let end = node.position().offset;
        let trails = async || {
            let (mut search, mut all) = (EffectSearch::between(Offset::ZERO, end), Vec::new());
            while !search.is_done() {
                let trail = Trails(&node).find(&mut search).await.expect("readable");
                all.extend(trail.map(|trail| format!("{trail:?}")));
            }
            all
        };
        let before = trails().await;
        assert!(!has_compacted_segment(&host));
        host.advance(8 * MINUTE).await;
        assert!(has_compacted_segment(&host));
        assert_eq!(trails().await, before);
    });
}
