//! A start raises a journal of a former engine version to the oldest one that this build writes.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use catga::backend::Backend;
use catga::status::{MemberState, NodeName};
use catga::tools::{Which, restore_on};
use catga::{Builder, FaultCode, RootKeys};
use catga_engine::OLDEST_WRITTEN_ENGINE_VERSION as OLDEST_WRITTEN;
use catga_host::{Host, Open};
use catga_testkit::{VirtualHost, Wait};
use catga_tests::fault;
use catga_tests::shop::{CreateOrder, OrderCreated};
use catga_vocabulary::derive_uuid;
use parking_lot::Mutex;

use super::*;

/// The root key of `tests/golden/backups`.
const ROOT_KEY: &str = "a00102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";

/// Orders for the customer with a job.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "desk.order")]
struct OrderLater(String);

#[derive(Clone, Default)]
struct Desk {
    /// For each customer, whether a client can compute the id that the subscriber has drawn for the last order.
    has_public_id: Arc<Mutex<BTreeMap<String, bool>>>,
}

#[service]
impl Desk {
    async fn order_later(&self, cmd: OrderLater, tx: &mut Tx) -> Answer<()> {
        tx.send(CreateOrder::for_customer(&cmd.0));
        Ok(())
    }

    #[subscriber(name = "desk", each = "cluster", from = "start")]
    async fn note(
        &self,
        event: &OrderCreated,
        tx: &mut Tx,
        delivery: &Delivery,
    ) -> Result<(), Fault> {
        let id: Uuid = tx.new_id();
        let incarnation = delivery.meta.as_ref().expect("it is recorded").position.incarnation;
        let is_public = id == derive_uuid(incarnation, tx.message_id(), 0, tx.now());
        self.has_public_id.lock().insert(event.customer.clone(), is_public);
        Ok(())
    }
}

impl Desk {
    fn builder(&self) -> Builder {
        let desk = self.clone();
        shop().service(|_| desk)
    }
}

/// Copies `tests/golden/NAME` to the directory `to` of a simulated machine.
async fn copy_golden(name: &str, host: &VirtualHost, to: &str) {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden").join(name);
    let files = host.files();
    let mut dirs = vec![(golden, Path::new(to).to_owned())];
    while let Some((from, to)) = dirs.pop() {
        files.create_dir(&to).await.expect("a directory");
        for entry in std::fs::read_dir(from).expect("a directory") {
            let entry = entry.expect("an entry");
            let copy = to.join(entry.file_name());
            if entry.path().is_dir() {
                dirs.push((entry.path(), copy));
                continue;
            }
            let file = files.open(&copy, Open::Create).expect("a new file");
            file.write_at(&std::fs::read(entry.path()).expect("read"), 0).expect("written");
        }
    }
}

/// Checks that the node's next command keeps its caller, and that a job runs.
async fn assert_writes_all(node: &Node, customer: &str) {
    assert_eq!(active(node), OLDEST_WRITTEN);
    let sending = node.send(CreateOrder::for_customer(customer)).principal("clerk");
    sending.await.expect("an order");
    let last = node.events().of::<OrderCreated>().backwards().page(1).await.expect("read");
    assert_eq!(last.events[0].meta.principal.as_deref(), Some("clerk"));

    node.send(OrderLater(customer.to_owned())).await.expect("a job");
    Wait::secs(60).until_async("the job runs", async || count(node, customer).await == 2).await;
}

#[test]
fn the_start_raises_old_data_and_only_later_events_get_secret_ids() {
    for name in ["2026-11-29/data", "engine-4/data"] {
        catga_testkit::run(1, async |host| {
            copy_golden(name, &host, "/data").await;
            let desk = Desk::default();
            let builder = desk.builder().name("golden").host(host.clone()).data_dir("/data");
            let node = builder.start().await.expect("it starts");
            assert_writes_all(&node, "bob").await;

            let has_public_id = |customer: &str| desk.has_public_id.lock().get(customer).copied();
            Wait::secs(60).until("all is delivered", || has_public_id("bob").is_some()).await;
            assert_eq!([has_public_id("ann"), has_public_id("bob")], [Some(true), Some(false)]);
        });
    }
}

/// Replies with the number of orders.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "desk.count", reply = usize)]
struct CountOrders {}

#[derive(Debug, Default, Serialize, Deserialize)]
struct OrderCount(usize);

#[projection(name = "order-count", version = 1)]
impl OrderCount {
    fn created(&mut self, _event: &OrderCreated) {
        self.0 += 1;
    }
}

struct Accountant(View<OrderCount>);

#[service]
impl Accountant {
    async fn count(&self, _cmd: CountOrders, _tx: &mut Tx) -> Answer<usize> {
        Ok(self.0.read(|count| count.0)?)
    }
}

#[test]
fn a_handler_decides_by_a_view_from_the_first_start_on_data_of_version_7() {
    catga_testkit::run(1, async |host| {
        copy_golden("engine-7/data", &host, "/data").await;
        for _start in 0..2 {
            let builder = shop().service(|n| Accountant(n.projection())).name("golden");
            let node =
                builder.host(host.clone()).data_dir("/data").start().await.expect("it starts");
            assert_eq!(active(&node), OLDEST_WRITTEN);
            assert!(node.send(CountOrders {}).await.expect("its condition holds") >= 60);
            node.shutdown().await;
        }
    });
}

#[test]
fn old_data_on_a_full_disk_is_only_read_until_there_is_room() {
    catga_testkit::run(1, async |host| {
        copy_golden("engine-4/data", &host, "/data").await;
        host.disk().set_capacity(1);
        let builder = Desk::default().builder().name("golden").host(host.clone());
        let node = builder.data_dir("/data").start().await.expect("it starts to be read");
        let position = node.position();
        assert!(count(&node, "ann").await > 0);
        let refused = fault(node.send(CreateOrder::for_customer("bob")).await);
        assert_eq!(refused.code(), FaultCode::StorageFull);
        assert!(refused.message().contains("free disk space"), "{refused}");
        a_while().await;
        assert_eq!((active(&node), node.position()), (4, position));

        host.disk().set_capacity(1 << 30);
        Wait::secs(60).until("it is raised", || active(&node) == OLDEST_WRITTEN).await;
        let accepts = async || node.send(CreateOrder::for_customer("cid")).await.is_ok();
        Wait::secs(60).until_async("it accepts commands", accepts).await;
        assert_writes_all(&node, "bob").await;
    });
}

#[test]
fn a_cluster_is_raised_after_the_restore_of_a_backup_in_the_first_format() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        copy_golden("backups", cluster.host(0), "/backups").await;
        let host: Arc<dyn Host> = cluster.host(0).clone();
        restore_on(&host, "/backups", Which::Number(1), "/data", "node1").await.expect("restored");
        let builder = |_| {
            let keys = RootKeys::parse(ROOT_KEY).expect("a key");
            Desk::default().builder().personal_data(keys)
        };
        let nodes = cluster.start_all(builder).await;
        nodes[0].resume_restored().await.expect("resumed");
        for (number, node) in nodes.iter().enumerate() {
            assert_writes_all(node, &format!("customer {number}")).await;
        }
    });
}

#[test]
fn a_quorum_is_raised_without_the_member_that_last_supported_an_old_version() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        // Founds the cluster without nodes, so that it keeps the first version and records what its members support.
        let found = async |number: usize| {
            let backend = cluster.config(number).engine_version_max(4);
            let opening = backend.open(cluster.host(number).clone(), NodeName::new(name(number)));
            Box::pin(opening).await.expect("it is founded")
        };
        let founders = futures_util::future::join_all((0..3).map(found)).await;
        a_while().await;
        for number in 0..3 {
            cluster.power_cycle(number).await;
        }
        drop(founders);

        let builder = || Desk::default().builder();
        let alone = cluster.try_start(0, builder()).await.expect_err("one member is no quorum");
        assert!(alone.to_string().contains("majority"), "{alone}");
        cluster.power_cycle(0).await;

        let second = async {
            a_while().await;
            cluster.start(1, builder()).await
        };
        let (first, second) = tokio::join!(cluster.start(0, builder()), second);
        let third = &first.cluster().status().members[2];
        assert_eq!((third.state, third.engine_version), (MemberState::Unreachable, 4));
        assert_writes_all(&first, "ann").await;
        assert_writes_all(&second, "bob").await;
        assert_writes_all(&cluster.start(2, builder()).await, "cid").await;
    });
}

#[test]
fn a_limit_below_the_oldest_written_version_is_refused_with_the_value_to_set() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_server(&test, 1, 1);
        let data = || DataDir::new("/data").engine_version_max(OLDEST_WRITTEN - 1);
        let builder = || cluster.assign(0, shop());
        let member = cluster.config(0).engine_version_max(OLDEST_WRITTEN - 1);
        let servers = cluster.connect(0, "node1");
        for started in [
            Box::pin(builder().data_dir(data()).start()).await,
            Box::pin(builder().servers(servers).data_dir(data()).start()).await,
            cluster.start_with(0, shop(), member).await,
        ] {
            let why = started.expect_err("it is refused").to_string();
            assert!(why.contains(&format!("set ENGINE_VERSION_MAX={OLDEST_WRITTEN}")), "{why}");
        }
        assert!(cluster.host(0).disk().paths().is_empty());
    });
}
