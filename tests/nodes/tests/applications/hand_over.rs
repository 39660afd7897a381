//! Payments move out of a monolith, with their data and their open jobs.

use std::sync::Arc;

use catga::Builder;
use catga::admin::BackupError;
use catga::tools::{Which, restore_on};
use catga_host::Host;
use catga_testkit::VirtualHost;
use catga_tests::TestCluster;

use crate::fixture::*;

pub(crate) const FLOW: Function = |saga| {
    Box::pin(async {
        saga.send(Charge { cents: 1 }).compensate(Charge { cents: -1 }).await?;
        saga.sleep(MINUTE).await;
        saga.send(Charge { cents: 2 }).await?;
        Err(Declined::Closed.into())
    })
};

/// Records sends of an imported command, and of one that only the module has.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "plan")]
struct Plan;

struct Planner;

#[service]
impl Planner {
    async fn plan(&self, _: Plan, tx: &mut Tx) -> Answer<()> {
        tx.send(Charge { cents: 10 }).after(MINUTE).named("of-orders");
        tx.send(Charge { cents: 20 }).after(MINUTE).named("pay-reminder");
        tx.send(Close(9)).after(MINUTE);
        tx.append(Charged { account: 9, cents: 0 });
        Ok(())
    }
}

pub(crate) struct Move {
    pub(crate) machines: TestCluster,
    pub(crate) calls: MemoryCalls,
    function: Function,
}

pub(crate) fn with_payments(builder: Builder) -> Builder {
    builder.service(|_| Payments(Arc::default()))
}

impl Move {
    /// Runs the monolith until it has open jobs of both parts, and then the release with the import.
    pub(crate) async fn begin(host: &Arc<VirtualHost>, function: Function) -> (Self, Node) {
        let this = Self {
            machines: TestCluster::on_raft(host, 1, 1),
            calls: MemoryCalls::new(),
            function,
        };
        let monolith = this.start(Self::monolith(function), "/data").await;
        assert_eq!(monolith.send(Charge { cents: 100 }).key("before").await, Ok(100));
        monolith.send(Plan).await.expect("planned");
        assert!(monolith.send(Flow).key("k").deadline(SECOND).await.is_err());
        assert!(monolith.send(Transfer(60)).key("t").deadline(SECOND).await.is_err());
        monolith.shutdown().await;
        let orders = this.orders().await;
        (this, orders)
    }

    pub(crate) fn monolith(function: Function) -> Builder {
        let orders = Catga::builder().service(move |it| Orders(function, it.client()));
        with_payments(orders.service(|_| Planner))
    }

    pub(crate) async fn start(&self, builder: Builder, dir: &str) -> Node {
        Box::pin(self.machines.assign(0, builder).data_dir(dir).start()).await.expect("it starts")
    }

    pub(crate) async fn orders(&self) -> Node {
        self.start(
            orders(self.function, import(&self.calls, "orders").events::<(Charged,)>()),
            "/data",
        )
        .await
    }

    pub(crate) async fn restore(&self) {
        let host: Arc<dyn Host> = self.machines.host(0).clone();
        restore_on(&host, "/backups", Which::Latest, "/payments", "node1").await.expect("restored");
    }

    /// Starts payments from the last backup.
    pub(crate) async fn payments(&self) -> Node {
        self.restore().await;
        self.start(with_payments(Catga::builder()).export(export(&self.calls)), "/payments").await
    }
}

pub(crate) fn refusal<T>(result: Result<T, BackupError>) -> String {
    result.err().expect("it is refused").to_string()
}

#[test]
fn each_job_runs_on_one_side_and_no_event_or_key_is_repeated() {
    run(1, async |host| {
        let (this, orders) = Move::begin(&host, FLOW).await;
        // The module is down while all jobs become due.
        host.advance(2 * MINUTE).await;
        let moved =
            orders.import("payments").hand_over("/backups", &["pay-"]).await.expect("handed over");
        assert_eq!(
            (moved.sagas, moved.sends, moved.named_sends_left),
            (1, 2, vec!["of-orders".to_owned()])
        );
        assert!(
            refusal(orders.import("payments").hand_over("/backups", &[]).await).contains("before")
        );
        let payments = this.payments().await;
        payments.resume_restored().await.expect("resumed");

        assert_eq!(orders.send(Charge { cents: 100 }).key("before").await, Ok(100));
        assert_eq!(fault(orders.send(Transfer(60)).key("t").await).outcome(), Outcome::Unknown);
        assert_eq!(payments.send(Transfer(60)).key("t").deadline(2 * MINUTE).await, Ok(108));
        assert_eq!(
            orders.send(Flow).key("k").deadline(2 * MINUTE).await,
            Err(Declined::Closed.into())
        );
        // The findings about the jobs that have waited last that long.
        host.advance(16 * MINUTE).await;
        for node in [&orders, &payments] {
            let mut charges = charges(node).await;
            charges.retain(|cents| *cents != 0);
            charges.sort_unstable();
            assert_eq!(charges, [-1, 1, 2, 7, 10, 20, 100]);
            assert_eq!(node.sagas().list(None, "", 9).await.expect("listed").items, []);
            assert_eq!(node.sends().list("", 9).await.expect("listed").items, []);
            assert_eq!(node.health().degraded, [""; 0]);
        }
    });
}

#[test]
fn an_application_from_another_backup_is_neither_called_nor_started() {
    run(1, async |host| {
        let (this, orders) = Move::begin(&host, FLOW).await;
        orders.backup("/backups").await.expect("a backup");
        let payments = this.payments().await;
        payments.resume_restored().await.expect("resumed");
        host.advance(MINUTE / 2).await;
        assert!(orders.health().degraded.concat().contains("use `imports hand-over`"));
    });
    run(1, async |host| {
        let (this, orders) = Move::begin(&host, FLOW).await;
        orders.import("payments").hand_over("/backups", &[]).await.expect("handed over");
        orders.backup("/backups").await.expect("a backup");
        this.restore().await;
        orders.shutdown().await;
        // The new application on that backup, and the former monolith on its own journal.
        for dir in ["/payments", "/data"] {
            let builder = this.machines.assign(0, with_payments(Catga::builder())).data_dir(dir);
            let error = Box::pin(builder.start()).await.expect_err("it is refused").to_string();
            assert!(error.contains("has handed that module over"), "{error}");
        }
    });
}

#[test]
fn a_copy_does_not_begin_beside_events_of_the_former_module() {
    run(1, async |host| {
        let (this, orders) = Move::begin(&host, FLOW).await;
        let _empty =
            this.start(with_payments(Catga::builder()).export(export(&this.calls)), "/empty").await;
        host.advance(MINUTE / 2).await;
        assert!(orders.health().degraded.concat().contains("from before the import"));
        orders.import("payments").hand_over("/backups", &[]).await.expect("no job has reached it");
    });
}

#[test]
fn a_command_of_both_programs_does_not_make_the_new_one_the_monolith() {
    #[derive(Command, Serialize, Deserialize)]
    #[command(name = "transact")]
    struct Common;
    struct Both;
    #[service]
    impl Both {
        async fn common(&self, _: Common) -> Answer<()> {
            Ok(())
        }
    }
    run(1, async |host| {
        let (this, orders) = Move::begin(&host, FLOW).await;
        orders.import("payments").hand_over("/backups", &[]).await.expect("handed over");
        this.restore().await;
        let payments =
            this.start(with_payments(Catga::builder().service(|_| Both)), "/payments").await;
        payments.resume_restored().await.expect("resumed");
        let sends = payments.sends().list("", 9).await.expect("listed").items;
        assert_eq!(sends.iter().map(|it| &it.command).collect::<Vec<_>>(), ["pay.close"]);
    });
}

#[test]
fn two_modules_do_not_move_in_one_release() {
    run(1, async |host| {
        let (this, orders_alone) = Move::begin(&host, FLOW).await;
        orders_alone.shutdown().await;
        let other = Import::new("shipping", this.calls.of("orders"));
        let orders =
            this.start(orders(FLOW, import(&this.calls, "orders")).import(other), "/data").await;
        assert!(
            refusal(orders.import("payments").hand_over("/backups", &[]).await)
                .contains("`shipping` has never")
        );
    });
}

#[test]
fn a_saga_is_not_parted_from_its_child() {
    run(1, async |host| {
        let (_, orders) = Move::begin(&host, function!(|saga| saga.send(Transfer(60)).await)).await;
        assert!(
            refusal(orders.import("payments").hand_over("/backups", &[]).await)
                .contains("waits for its child")
        );
    });
}

#[test]
fn nothing_is_handed_over_while_a_member_has_the_module() {
    run(1, async |host| {
        let (cluster, calls) = (TestCluster::on_raft(&host, 1, 3), MemoryCalls::new());
        let builder = |number| match number {
            2 => with_payments(Catga::builder().service(|it| Orders(FLOW, it.client()))),
            _ => orders(FLOW, import(&calls, "orders")),
        };
        let nodes = cluster.start_all(builder).await;
        let why = refusal(nodes[0].import("payments").hand_over("/backups", &[]).await);
        assert!(why.contains("node3 has other commands"), "{why}");
    });
}

#[test]
fn the_jobs_that_waited_for_a_module_go_on_when_it_returns() {
    run(1, async |host| {
        let (this, orders) = Move::begin(&host, FLOW).await;
        host.advance(2 * MINUTE).await;
        orders.shutdown().await;
        let monolith = with_payments(Catga::builder().service(|it| Orders(FLOW, it.client())));
        let monolith = this.start(monolith, "/data").await;
        host.advance(2 * MINUTE).await;
        // The waiting step has timed out, so the first one is refunded.
        assert_eq!(charges(&monolith).await.iter().sum::<i64>(), 100 + 7 + 10 + 20);
        assert_eq!(monolith.sagas().list(None, "", 9).await.expect("listed").items, []);
    });
}
