//! The ids of a shard are its own keys. `tests/golden/shard-ids` is shard 0 of four, with the open saga `k`.

use std::path::Path;

use catga::DataDir;
use catga::applications::Sharded;
use catga::host::Host;
use catga_testkit::Wait;
use catga_tests::{TestCluster, copy_dir};

use super::bank::{MINUTE, MemoryCalls, Shards, run};
use super::placement::{
    Counted, Counter, Deed, Invoice, Issued, Pay, Payer, act, assert_wrong_shard, four, keyed, one,
    shard, start, try_start,
};
use catga::prelude::*;

/// The id of the saga `k` with the salt 7 on shard 0 of four.
const DRAWN: &str = "c38800a5-ddf0-8f37-bc96-50085c39255b";

const ADVICE: &str = "`.ids_are_not_keys()`";

/// Begins a counter with a new id for each invoice.
struct Counts;

#[service]
impl Counts {
    #[subscriber(name = "counts", each = "cluster", from = "start")]
    async fn issued(&self, _event: &Issued, tx: &mut Tx) -> Result<(), Fault> {
        tx.append(Counted { name: tx.new_id::<Uuid>().to_string() });
        Ok(())
    }
}

async fn counted(node: &Node) -> Vec<String> {
    let page = node.events().of::<Counted>().page(1000).await.expect("readable");
    page.events.iter().map(|event| event.decode::<Counted>().expect("a count").name).collect()
}

#[test]
fn a_new_id_finds_its_stream_again() {
    run(1, async |host| {
        let nodes = start(&host, four().streams::<Counter>()).await;
        for customer in 0..40 {
            let id = act(&nodes[0], &customer.to_string(), Deed::CountNew).await.expect("counted");
            assert_eq!(act(&nodes[1], &id, Deed::Count(id.clone())).await, Ok("2".into()));
        }
    });
}

#[test]
fn a_saga_and_its_child_get_the_events_of_their_ids() {
    run(1, async |host| {
        let shards = four().streams::<Counter>();
        let nodes = start(&host, shards.clone()).await;
        for customer in 0..30 {
            let key = customer.to_string();
            let payer = if customer % 2 == 0 { Payer::Saga } else { Payer::Child };
            let payment = nodes[0].send(Pay(key.clone(), payer)).await.expect("it ends");
            assert_eq!(shards.number_of(&payment), shards.number_of(&key));
        }
    });
}

#[test]
fn a_subscriber_draws_the_ids_of_its_shard() {
    run(1, async |host| {
        let shards = four().streams::<Counter>().aggregate::<Invoice>(Sharded::ByFirstPart);
        let nodes = try_start(&host, &shards, |builder| builder.service(|_| Counts)).await;
        let nodes = nodes.expect("they start");
        for number in 0..20 {
            act(&nodes[2], "2", Deed::Issue("2".into(), number)).await.expect("issued");
        }
        host.sleep(MINUTE).await;
        assert_eq!(counted(&nodes[2]).await.len(), 20);
    });
}

#[test]
fn each_node_of_a_new_cluster_draws_the_ids_of_its_shard() {
    run(1, async |host| {
        let shards = four().streams::<Counter>();
        let calls = MemoryCalls::new();
        let cluster = TestCluster::on_raft(&host, 1, 3);
        let nodes = cluster.start_all(|_| shard(&calls, &shards, 0)).await;
        let witness = shard(&calls, &shards, 1).host(host.clone());
        let _witness = Box::pin(witness.start()).await.expect("it starts");
        for node in nodes.iter().cycle().take(12) {
            let payment = node.send(Pay("0".into(), Payer::Saga)).await.expect("it ends");
            assert_eq!(shards.number_of(&payment), Some(0));
            act(node, "0", Deed::CountNew).await.expect("its stream is on this shard");
        }
    });
}

/// After a restore, repeated work must get the ids that a bank has seen already. `tests/golden/shards/hashed` is shard 0
/// of four, and lacks the record by which sagas draw their ids.
#[tokio::test]
async fn an_older_journal_keeps_the_ids_of_its_sagas() {
    let root = tempfile::tempdir().expect("a directory");
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/shards"), root.path());
    let calls = MemoryCalls::new();
    let start = async |calls: &MemoryCalls, shards: &Shards, dir: &str| {
        let builder = shard(calls, shards, 0).saga_id_salt(7);
        let data = DataDir::new(root.path().join(dir)).segment_bytes(4096);
        Box::pin(builder.data_dir(data).start()).await.expect("it starts")
    };
    let shards = keyed(Shards::hashed("accounts", 4)).streams::<Counter>().ids_are_not_keys();
    let old = start(&calls, &shards, "hashed").await;
    let _witness = Box::pin(shard(&calls, &shards, 1).start()).await.expect("it starts");

    let id = act(&old, "0", Deed::CountNew).await.expect("a command draws its ids");
    assert_eq!(shards.number_of(&id), Some(0));

    let alone = start(&MemoryCalls::new(), &one(), "alone").await;
    for number in 0..10 {
        let id = async |node: &Node| {
            node.send(Pay("0".into(), Payer::Nobody)).key(format!("k{number}")).await
        };
        assert_eq!(id(&old).await.expect("an id"), id(&alone).await.expect("an id"));
    }
    let undrawn = old.send(Pay("0".into(), Payer::Nobody)).key("k").await;
    assert_ne!(undrawn.expect("an id"), DRAWN);
    old.shutdown().await;
    alone.shutdown().await;
}

#[test]
fn placed_shards_refuse_undeclared_ids() {
    run(1, async |host| {
        let shards = keyed(Shards::placed("club", ["eu", "us"], |key| key.parse().ok()))
            .aggregate::<Counter>(Sharded::PerShard);
        let nodes = start(&host, shards.clone()).await;
        assert_wrong_shard(act(&nodes[0], "0", Deed::CountNew).await, ADVICE);
        let paid = nodes[0].send(Pay("0".into(), Payer::Nobody)).deadline(MINUTE).await;
        assert!(paid.is_err(), "the saga pauses: {paid:?}");

        let nodes = start(&host, shards.ids_are_not_keys()).await;
        act(&nodes[0], "0", Deed::CountNew).await.expect("it is declared");
        nodes[0].send(Pay("1".into(), Payer::Nobody)).await.expect("it is declared");
    });
}

/// `GOLDEN_SHARD_IDS=DIR` writes such a directory.
#[tokio::test]
async fn a_stored_saga_keeps_its_drawn_id() {
    let shards = four().streams::<Counter>();
    let start = async |dir: &Path| {
        let builder = shard(&MemoryCalls::new(), &shards, 0).name("golden").saga_id_salt(7);
        let builder = builder.data_dir(DataDir::new(dir).segment_bytes(4096));
        Box::pin(builder.start()).await.expect("it starts")
    };
    let pay = async |node: &Node| node.send(Pay("0".into(), Payer::Later)).key("k").await;
    if let Some(dir) = std::env::var_os("GOLDEN_SHARD_IDS") {
        let node = start(dir.as_ref()).await;
        let before = node.position();
        let has_begun = async || node.position() != before;
        tokio::select! {
            answer = pay(&node) => panic!("the saga has ended: {answer:?}"),
            () = Wait::secs(30).until_async("the saga", has_begun) => {}
        }
        node.shutdown().await;
    }

    let dir = tempfile::tempdir().expect("a directory");
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/shard-ids"), dir.path());
    let node = start(dir.path()).await;
    act(&node, "0", Deed::Count("0".into())).await.expect("counted");
    assert_eq!(pay(&node).await, Ok(DRAWN.into()));
    for number in 0..10 {
        let new = node.send(Pay("0".into(), Payer::Nobody)).key(format!("new-{number}")).await;
        assert_eq!(shards.number_of(&new.expect("an id")), Some(0));
    }
    node.shutdown().await;
}
