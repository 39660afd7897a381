//! A key runs once, although a release changes its handler from `Tx` to `Saga`, or back.

use std::path::Path;

use catga::prelude::*;
use catga::{Builder, DataDir, FaultCode};
use catga_testkit::disk::{Call, Fault as DiskFault};
use catga_testkit::run;
use catga_tests::{TestCluster, copy_dir, ms};

#[derive(Event, Serialize, Deserialize)]
#[event(name = "till.paid", stream = Till, key = till)]
struct Paid {
    till: u32,
}

#[derive(Clone, Default)]
struct Till(u32);

#[aggregate(name = "till")]
impl Till {
    fn paid(&mut self, _event: &Paid) {
        self.0 += 1;
    }
}

/// Takes this many milliseconds.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "pay")]
struct Pay(u64);

struct AsTx;

#[service]
impl AsTx {
    async fn pay(&self, pay: Pay, tx: &mut Tx) -> Answer<()> {
        tokio::time::sleep(ms(pay.0)).await;
        tx.append(Paid { till: 1 });
        Ok(())
    }
}

struct AsSaga;

#[service]
impl AsSaga {
    async fn pay(&self, pay: Pay, saga: &Saga) -> Answer<()> {
        saga.sleep(ms(pay.0)).await;
        Ok(())
    }
}

fn release(is_saga: bool) -> Builder {
    if is_saga { Catga::builder().service(|_| AsSaga) } else { Catga::builder().service(|_| AsTx) }
}

async fn pay(node: &Node, key: &'static str, millis: u64) -> Result<(), FaultCode> {
    node.send(Pay(millis)).key(key).await.map_err(|it| it.fault().expect("a fault").code())
}

#[test]
fn a_retry_is_refused_by_the_other_kind_and_answered_after_a_rollback() {
    for (is_saga, millis) in [(false, 0), (true, 0), (true, 3_600_000)] {
        run(1, async move |handle| {
            let cluster = TestCluster::on_raft(&handle, 1, 3);
            let start = |is_saga| {
                cluster.assign(0, release(is_saga)).data_dir(DataDir::new("/data")).start()
            };
            let node = start(is_saga).await.unwrap();
            let first = pay(&node, "a/b", millis).await;
            node.shutdown().await;

            let node = start(!is_saga).await.unwrap();
            assert_eq!(pay(&node, "a/b", millis).await, Err(FaultCode::WrongState));
            assert_eq!(pay(&node, "new", 0).await, Ok(()));
            node.shutdown().await;

            let node = start(is_saga).await.unwrap();
            assert_eq!(pay(&node, "a/b", millis).await, first);
            assert_eq!(pay(&node, "new", 0).await, Err(FaultCode::WrongState));
        });
    }
}

#[test]
fn a_saga_does_not_take_an_unreadable_key_for_a_new_one() {
    run(1, async |host| {
        let start = |is_saga| release(is_saga).host(host.clone()).data_dir("/data").start();
        let node = start(false).await.unwrap();
        pay(&node, "k", 0).await.unwrap();
        node.shutdown().await;

        let node = start(true).await.unwrap();
        tokio::time::sleep(ms(1000)).await;
        let is_index = |path: &Path| path.extension().is_some_and(|it| it == "index");
        host.disk().fail(DiskFault::of(Call::Read).nth(1).on(is_index));
        assert!(pay(&node, "k", 0).await.is_err());
        assert_eq!(host.disk().counts().faults, 1);
        assert_eq!(pay(&node, "k", 0).await, Err(FaultCode::WrongState));
    });
}

#[test]
fn a_key_runs_once_in_a_rolling_release() {
    run(1, async |handle| {
        let cluster = TestCluster::on_raft(&handle, 1, 3);
        let [leader, old, new] = cluster.start_all_with(|it| release(it == 2), |it| it).await;
        leader.cluster().lead("node1").await.unwrap();
        assert_eq!(pay(&leader, "a/b", 0).await, Ok(()));
        assert_eq!(pay(&new, "a/b", 0).await, Err(FaultCode::WrongState));

        // The saga begins while the handler of the transaction runs.
        let (slow, _) = tokio::join!(pay(&leader, "slow", 1000), pay(&new, "slow", 1000));
        assert_eq!(slow, Err(FaultCode::WrongState));
        assert_eq!(pay(&old, "slow", 1000).await, Err(FaultCode::WrongState));
        assert_eq!(leader.events().of::<Paid>().page(9).await.unwrap().events.len(), 1);
    });
}

#[test]
fn calls_at_one_moment_run_as_a_transaction_or_as_a_saga_and_never_as_both() {
    for seed in 1..=4 {
        run(seed, async move |handle| {
            let cluster = TestCluster::on_raft(&handle, seed, 3);
            let [old, new, newer] = cluster.start_all_with(|it| release(it > 0), |it| it).await;
            old.cluster().lead("node1").await.unwrap();
            for (delay, key) in (0..).zip(["a", "b", "c", "d", "e", "f"]) {
                let (tx, saga, same_saga) = tokio::join!(
                    pay(&old, key, delay),
                    pay(&new, key, delay),
                    pay(&newer, key, delay)
                );
                assert_eq!(saga, same_saga);
                // A saga that has begun cannot end, since the leader lacks its function.
                let saga = if saga == Err(FaultCode::SagaRunning) { Ok(()) } else { saga };
                assert_eq!(tx.and(saga), Err(FaultCode::WrongState));
                assert_eq!(tx.or(saga), Ok(()));
            }
        });
    }
}

/// Sends `Pay` with this key.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "order")]
struct Order(String);

struct Orders;

#[service]
impl Orders {
    async fn order(&self, Order(key): Order, tx: &mut Tx) -> Answer<()> {
        tx.send(Pay(0)).key(key);
        Ok(())
    }
}

#[test]
fn a_send_and_a_call_with_one_key_never_run_as_a_saga_and_as_a_transaction() {
    run(1, async |host| {
        let cluster = TestCluster::on_server(&host, 1, 3);
        // The first node leads, and only the leader runs sends.
        let new = cluster.start(0, release(true).service(|_| Orders)).await;
        let old = cluster.start(1, release(false)).await;
        let mut were_transactions = Vec::new();
        for delay in 0..120 {
            let key = format!("order-{delay}");
            let call = async {
                tokio::time::sleep(ms(delay)).await;
                old.send(Pay(0)).key(key.clone()).await.is_ok()
            };
            let order = async {
                tokio::time::sleep(ms(60)).await;
                new.send(Order(key.clone())).await
            };
            let (ordered, was_transaction) = tokio::join!(order, call);
            ordered.expect("it is sent");
            tokio::time::sleep(ms(200)).await;
            let was_saga = new.send(Pay(0)).key(key.clone()).await.is_ok();
            assert_ne!(was_transaction, was_saga, "{key}");
            were_transactions.push(was_transaction);
        }
        // The delays have crossed the moment at which the saga begins.
        assert_eq!((were_transactions[0], were_transactions[119]), (true, false));
    });
}

async fn start(dir: &Path, builder: Builder) -> Node {
    let data = DataDir::new(dir).segment_bytes(4096);
    builder.name("bank").data_dir(data).start().await.expect("it starts")
}

/// `GOLDEN_KEYED_SAGAS=DIR` writes the directory.
#[tokio::test]
async fn a_transaction_knows_the_keys_of_stored_sagas() {
    if let Some(path) = std::env::var_os("GOLDEN_KEYED_SAGAS") {
        let node = start(path.as_ref(), release(true)).await;
        assert_eq!(pay(&node, "old", 0).await, Ok(()));
        node.shutdown().await;
    }
    let dir = tempfile::tempdir().expect("a directory");
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/keyed-sagas"), dir.path());
    let node = start(dir.path(), release(false)).await;
    assert_eq!(pay(&node, "old", 0).await, Err(FaultCode::WrongState));
    node.shutdown().await;
}
