//! Limits of concurrency by key.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use catga::{Builder, Limits};
use catga_host::Host;
use catga_testkit::VirtualHost;
use catga_tests::office::*;
use catga_tests::{TestCluster, leader};

/// Tells its number, and ends after a minute.
const TELLS: Function = function!(|saga, _, number| {
    saga.send(tell(&number.to_string())).await?;
    saga.sleep(MINUTE).await;
    ok("")
});

/// Sends `text` under the key `text`.
async fn send(app: &TestApp, text: &'static str, (count, limit): (usize, usize), wait: Duration) {
    let send = move |tx: &mut Tx| _ = tx.send(tell(text)).after(wait).concurrency(text, limit);
    app.transact(move |tx| (0..count).for_each(|_| send(tx))).await.expect("sent");
}

#[test]
fn a_send_is_among_the_next_beside_the_backlog_of_another_key() {
    // The second limit takes all slots of the command.
    for limit in [4, 1000] {
        run(1, async |host| {
            let app = TestApp::start(&host, TELLS).await;
            send(&app, "slow", (3000, limit), Duration::ZERO).await;
            app.pass(SECOND).await;
            let before = app.partner.calls().len();
            assert_eq!(before, limit.min(256));
            send(&app, "other", (1, limit), Duration::ZERO).await;
            app.transact(|tx| _ = tx.send(tell("free"))).await.expect("sent");
            app.pass(5 * SECOND).await;
            let next = Vec::from_iter(app.partner.calls().into_iter().skip(before).take(100));
            assert!(next.contains(&"other".into()) && next.contains(&"free".into()), "{next:?}");
        });
    }
}

#[test]
fn a_new_owner_finds_a_timer_behind_a_backlog_of_quick_sends() {
    run(1, async |host| {
        let mut app = TestApp::start(&host, TELLS).await;
        send(&app, "quick", (3000, 50), HOUR).await;
        send(&app, "other", (1, 50), HOUR + SECOND).await;
        app.power_cut().await;
        app.pass(2 * HOUR).await;
        app.restart().await;
        app.pass(MINUTE).await;
        let calls = app.partner.calls();
        assert_eq!(calls.len(), 3001);
        assert!(calls[..100].contains(&"other".into()));
    });
}

#[test]
fn a_send_that_replaces_a_running_one_waits_for_its_own_key() {
    run(1, async |host| {
        let app = TestApp::start(&host, TELLS).await;
        app.transact(|tx| _ = tx.send(tell("slow first")).named("it")).await.expect("sent");
        app.pass(3 * SECOND).await;
        send(&app, "slow", (1, 1), Duration::ZERO).await;
        app.pass(SECOND).await;
        let replace = |tx: &mut Tx| {
            tx.send(tell("replaced")).named("it").concurrency("slow", 1);
            tx.send(tell("last")).named("it").concurrency("slow", 1);
        };
        app.transact(replace).await.expect("sent");
        app.pass(3 * SECOND).await;
        assert_eq!(app.partner.calls(), ["slow first", "slow"]);
        app.pass(2 * SECOND).await;
        assert_eq!(app.partner.calls(), ["slow first", "slow", "last"]);
    });
}

#[test]
fn a_send_runs_although_replaced_ones_have_filled_the_lanes() {
    run(1, async |host| {
        let app = TestApp::start_with(&host, TELLS, |builder| {
            let mut limits = Limits::default();
            limits.sends = 3;
            builder.limits(limits)
        })
        .await;
        for number in 0..12 {
            let send =
                move |tx: &mut Tx| _ = tx.send(Flow { number }).named("it").concurrency("a", 1);
            app.transact(send).await.expect("sent");
            app.pass(2 * SECOND).await;
        }
        assert_eq!(app.partner.calls(), ["0"]);
        app.pass(MINUTE).await;
        assert_eq!(app.partner.calls(), ["0", "11"]);
    });
}

#[test]
fn a_saga_counts_until_its_end_across_a_power_cut_and_a_restore() {
    run(1, async |host| {
        let mut app = TestApp::start(&host, TELLS).await;
        app.dir = Some("/data");
        app.restart().await;
        // The second send joins the first saga, and takes no place.
        for number in [0, 0, 1, 2, 3] {
            let send = move |tx: &mut Tx| {
                tx.send(Flow { number }).key(number.to_string()).concurrency("a", 2);
            };
            app.transact(send).await.expect("sent");
            app.pass(SECOND).await;
        }
        app.restart().await;
        app.pass(SECOND).await;
        assert_eq!(app.partner.calls(), ["0", "1"]);
        app.node().saga::<Flow>("1").cancel("no need").await.expect("cancelled");
        app.pass(SECOND).await;
        app.transact(|tx| _ = tx.send(tell("held")).after(SECOND).concurrency("a", 1))
            .await
            .expect("sent");
        app.node().backup("/backups").await.expect("a backup");
        app.restore().await;
        app.pass(5 * SECOND).await;
        assert_eq!(app.partner.calls(), ["0", "1", "2"]);
        app.node().resume_restored().await.expect("resumed");
        app.pass(SECOND).await;
        assert_eq!(app.partner.calls()[3..], ["held"]);
        app.pass(MINUTE).await;
        assert_eq!(app.partner.calls()[3..], ["held", "3"]);
    });
}

#[test]
fn a_long_wait_for_a_limit_is_no_stall() {
    run(1, async |host| {
        let sleeps = function!(|saga, _, _| {
            saga.sleep(2 * HOUR).await;
            ok("")
        });
        let app = TestApp::start(&host, sleeps).await;
        let both = |tx: &mut Tx| {
            (0..2).for_each(|number| _ = tx.send(Flow { number }).concurrency("a", 1))
        };
        app.transact(both).await.expect("sent");
        app.pass(HOUR).await;
        assert_eq!(app.node().sends().list("", 10).await.expect("listed").items.len(), 1);
        assert_eq!(app.node().health().degraded, [""; 0]);
    });
}

/// Sends 12 exports and 12 sagas: small and large, at once, by a timer and by a date.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "plan")]
struct Plan;

/// Takes a second, and fails at its first attempt.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "export")]
struct Export(u64, String);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "migrate")]
struct Migrate;

#[derive(Clone)]
struct Exports {
    host: Arc<VirtualHost>,
    /// Each running attempt has a clone.
    #[allow(clippy::redundant_allocation, reason = "the clones of the service must not count")]
    running: Arc<Arc<()>>,
    /// For each attempt of each export, how many ran with it.
    attempts: Arc<Mutex<BTreeMap<u64, Vec<usize>>>>,
}

#[service]
impl Exports {
    async fn plan(&self, _: Plan, tx: &mut Tx) -> Answer<()> {
        let date = Timestamp::from_millis(tx.now().as_millis() + 1000);
        for number in 0..12 {
            tx.send(Migrate).concurrency("acme", 3);
            let text = "a".repeat(number as usize % 2 * 1000);
            let send = tx.send(Export(number, text)).concurrency("acme", 2);
            match number % 3 {
                0 => send,
                1 => send.after(SECOND),
                _ => send.at(date),
            };
        }
        Ok(())
    }

    async fn export(&self, Export(number, _): Export) -> Answer<()> {
        let running = Arc::clone(&*self.running);
        let count = Arc::strong_count(&running) - 1;
        self.host.sleep(SECOND).await;
        let mut attempts = self.attempts.lock().expect("not poisoned");
        attempts.entry(number).or_default().push(count);
        if attempts[&number].len() > 1 { Ok(()) } else { Err(Fault::internal("busy").into()) }
    }

    async fn migrate(&self, _: Migrate, saga: &Saga) -> Answer<()> {
        saga.sleep(7 * SECOND).await;
        Ok(())
    }
}

impl Exports {
    fn new(host: &Arc<VirtualHost>) -> Self {
        Self { host: host.clone(), running: Arc::default(), attempts: Arc::default() }
    }

    fn builder(&self) -> Builder {
        let own = self.clone();
        Catga::builder().service(|_| own)
    }

    /// Plans the work at `node`, and kills its `owner` meanwhile.
    async fn assert_limited(&self, cluster: &TestCluster, node: &Node, owner: usize) {
        node.send(Plan).await.expect("planned");
        let mut open = Vec::new();
        for second in 0..60 {
            self.host.sleep(SECOND).await;
            if second == 4 {
                cluster.kill(owner).await;
            }
            open.extend(node.sagas().list(None, "", 100).await.map(|it| it.items.len()));
        }
        assert_eq!((open.iter().max(), open.last()), (Some(&3), Some(&0)));
        assert_eq!(node.sends().list("", 10).await.expect("listed").items, []);
        let attempts = self.attempts.lock().expect("not poisoned");
        assert_eq!(attempts.values().filter(|it| it.len() > 1).count(), 12);
        assert_eq!(attempts.values().flatten().max(), Some(&2));
    }
}

#[test]
fn the_limit_holds_for_timers_retries_and_sagas_across_an_election() {
    run(1, async |host| {
        let (cluster, exports) = (TestCluster::on_raft(&host, 1, 3), Exports::new(&host));
        let nodes = cluster.start_all_with(|_| exports.builder(), with_rare_heartbeats).await;
        host.sleep(5 * SECOND).await;
        let owner = leader(&nodes);
        exports.assert_limited(&cluster, &nodes[(owner + 1) % 3], owner).await;
    });
}

#[test]
fn the_limit_holds_when_one_balanced_follower_takes_over_from_another() {
    run(1, async |host| {
        let (cluster, exports) = (TestCluster::in_memory(&host), Exports::new(&host));
        let _leader = cluster.start(0, Catga::builder().balanced()).await;
        let _owner = cluster.start(1, exports.builder().balanced()).await;
        let node = cluster.start(2, exports.builder().balanced()).await;
        host.sleep(5 * SECOND).await;
        exports.assert_limited(&cluster, &node, 1).await;
    });
}
