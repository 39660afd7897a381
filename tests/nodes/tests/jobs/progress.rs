//! A long job reports its progress, and only its owner finds it with `own_state`.

use std::path::Path;
use std::sync::Arc;

use catga::prelude::*;
use catga::resilience::{Rate, Retry};
use catga::{Builder, Context, DataDir, Progress, SendState};
use catga_host::Host;
use catga_journal::{Journal, Replica, ReplicaOptions};
use catga_testkit::{VirtualHost, run};
use catga_tests::invoices::{Mail, MailServer};
use catga_tests::office::{HOUR, MINUTE, SECOND};
use catga_tests::{TestCluster, load_disk, save_disk};
use catga_vocabulary::CurrentCall;

/// Sends `Export` under the name `export`.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "export.order")]
enum Order {
    Now { seconds: u64, fails: bool },
    InAnHour,
    Unkept,
    WithTx,
    Upload,
    Cancel,
}

/// Makes 100,000 reports in each of its seconds.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "export.run", reply = u64)]
struct Export {
    seconds: u64,
    fails: bool,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "export.book", reply = u64)]
struct Book {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "export.upload")]
struct Upload {}

/// Its store takes one call a minute.
struct Uploads {
    host: Arc<VirtualHost>,
    store: Outside<std::io::Error>,
}

#[service]
impl Uploads {
    async fn upload(&self, _cmd: Upload) -> Answer<()> {
        Progress::report(1, 2);
        self.host.sleep(SECOND).await;
        self.store.call(|| async { Ok(()) }).await?;
        Ok(())
    }
}

const PER_SECOND: u64 = 100_000;

struct Exports(Arc<VirtualHost>);

#[service]
impl Exports {
    async fn order(&self, cmd: Order, tx: &mut Tx) -> Answer<()> {
        let short = Export { seconds: 0, fails: false };
        match cmd {
            Order::Now { seconds, fails } => {
                let send = tx.send(Export { seconds, fails }).named("export");
                send.retry(Retry::fixed(2, HOUR)).keep_status(HOUR);
            }
            Order::InAnHour => {
                tx.send(short).named("export").after(HOUR).keep_status(HOUR);
            }
            Order::Unkept => {
                tx.send(short).named("export").after(HOUR);
            }
            Order::WithTx => {
                tx.send(Book {}).named("book").keep_status(HOUR);
            }
            Order::Upload => {
                tx.send(Upload {}).named("upload");
            }
            Order::Cancel => tx.unsend("export"),
        }
        Ok(())
    }

    async fn export(&self, cmd: Export) -> Answer<u64> {
        let total = cmd.seconds * PER_SECOND;
        for done in 1..=total {
            Progress::report(done, total);
            if done % PER_SECOND == 0 {
                self.0.sleep(SECOND).await;
            }
        }
        if cmd.fails { Err(Fault::internal("the disk is full").into()) } else { Ok(total) }
    }

    /// Replies with the number of its attempt.
    async fn book(&self, _cmd: Book, _tx: &mut Tx) -> Answer<u64> {
        let reporter = Progress::reporter();
        let report = async move { reporter.report(9, 2) };
        self.0.spawn("report", Box::pin(report)).await;
        self.0.sleep(2 * SECOND).await;
        Ok(Context::current().attempt().into())
    }
}

fn builder(host: &Arc<VirtualHost>) -> Builder {
    let exports = Exports(host.clone());
    Catga::builder().host(host.clone()).service(move |_| exports)
}

fn caller(principal: &str) -> Context {
    let mut context = Context::default();
    context.principal = Some(principal.into());
    context
}

async fn order(node: &Node, order: Order) {
    node.send(order).context(caller("ann")).await.expect("ordered");
}

type State = Option<SendState<u64, NoError>>;

async fn state(node: &Node) -> State {
    node.sends().state::<Export>("export").await.expect("read")
}

async fn state_for(node: &Node, principal: &str) -> Result<State, Fault> {
    CurrentCall::of(&caller(principal)).scope(node.sends().own_state::<Export>("export")).await
}

fn first_second_of(seconds: u64) -> Progress {
    Progress { done: PER_SECOND, total: seconds * PER_SECOND }
}

#[test]
fn a_million_reports_cost_a_transaction_a_second_and_leave_no_record() {
    run(1, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let backend = cluster.backend(0).without_peers();
        let node = builder(&host).backend(backend).start().await.expect("it starts");
        order(&node, Order::Now { seconds: 10, fails: false }).await;
        let ordered_at = node.position().offset.0;
        host.sleep(SECOND / 2).await;
        let progress = first_second_of(10);
        assert_eq!(state(&node).await, Some(SendState::Running { attempts: 0, progress }));
        assert_eq!(node.sends().get("export").await.expect("read").progress, Some(progress));
        let listed = node.sends().list("", 10).await.expect("read").items;
        assert_eq!(listed[0].progress, Some(progress));

        host.sleep(10 * SECOND).await;
        assert_eq!(state(&node).await, Some(SendState::Done(1_000_000)));
        let transactions = node.position().offset.0 - ordered_at;
        assert!((11..20).contains(&transactions), "{transactions}");

        host.sleep(MINUTE).await;
        let options =
            ReplicaOptions::new(catga::status::NodeName::new("reader")).with_incarnation(7);
        let open = async |applier| Ok(cluster.log().open(1, applier));
        let journal = Replica::open(host.clone(), options, open).await.expect("opened");
        journal.applied().reach(node.position().offset).await;
        let prefix = "catga.agenda/send-progress/";
        assert_eq!(journal.records(prefix, prefix, 10).await.expect("read").records.len(), 0);
    });
}

#[test]
fn a_report_does_not_show_for_a_replaced_removed_or_failed_job() {
    run(1, async |host| {
        let node = builder(&host).start().await.expect("it starts");
        let ends = [
            (Some(Order::InAnHour), SendState::Pending { attempts: 0 }),
            (Some(Order::Cancel), SendState::Cancelled),
            (None, SendState::Pending { attempts: 1 }),
        ];
        for (change, expected) in ends {
            order(&node, Order::Now { seconds: 3, fails: true }).await;
            host.sleep(SECOND / 2).await;
            assert!(matches!(state(&node).await, Some(SendState::Running { .. })));
            if let Some(change) = change {
                order(&node, change).await;
                host.sleep(SECOND).await;
                assert_eq!(state(&node).await.as_ref(), Some(&expected));
            }
            host.sleep(10 * SECOND).await;
            assert_eq!(state(&node).await, Some(expected));
        }
    });
}

#[test]
fn a_job_that_waits_behind_a_rate_limit_is_not_running() {
    run(1, async |host| {
        let of_uploads = host.clone();
        let builder = builder(&host).service(move |wiring| {
            let store = wiring.outside("store").rate(Rate::per_minute(1));
            Uploads { host: of_uploads, store }
        });
        let node = builder.start().await.expect("it starts");
        let state = async || node.sends().state::<Upload>("upload").await.expect("read");
        // The first upload takes the call of this minute.
        order(&node, Order::Upload).await;
        host.sleep(2 * SECOND).await;
        order(&node, Order::Upload).await;
        host.sleep(SECOND / 2).await;
        assert!(matches!(state().await, Some(SendState::Running { .. })));
        host.sleep(20 * SECOND).await;
        assert_eq!(state().await, Some(SendState::Pending { attempts: 0 }));
    });
}

#[test]
fn a_task_of_a_handler_with_a_tx_reports_without_a_conflict() {
    run(1, async |host| {
        let node = builder(&host).start().await.expect("it starts");
        let state = async || node.sends().state::<Book>("book").await.expect("read");
        order(&node, Order::WithTx).await;
        host.sleep(SECOND).await;
        let progress = Progress { done: 2, total: 2 };
        assert_eq!(state().await, Some(SendState::Running { attempts: 0, progress }));
        host.sleep(3 * SECOND / 2).await;
        assert_eq!(state().await, Some(SendState::Done(1)));
    });
}

#[test]
fn a_follower_shows_the_progress_to_the_owner_only() {
    run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 3);
        let nodes = cluster.start_all(|_| builder(&host)).await;
        let follower = &nodes[(catga_tests::leader(&nodes) + 1) % 3];
        order(follower, Order::Now { seconds: 2, fails: false }).await;
        host.sleep(SECOND / 2).await;
        let running = SendState::Running { attempts: 0, progress: first_second_of(2) };
        for expected in [running, SendState::Done(2 * PER_SECOND)] {
            assert_eq!(state_for(follower, "ann").await, Ok(Some(expected)));
            assert_eq!(state_for(follower, "bob").await, Ok(None));
            assert_eq!(follower.sends().own_state::<Export>("export").await, Ok(None));
            host.sleep(5 * SECOND).await;
        }
    });
}

#[test]
fn the_owner_of_a_job_that_keeps_no_status_gets_a_fault() {
    run(1, async |host| {
        let node = builder(&host).start().await.expect("it starts");
        order(&node, Order::Unkept).await;
        let fault = state_for(&node, "ann").await.expect_err("it would vanish").to_string();
        assert!(fault.contains("add `.keep_status("), "{fault}");
        assert_eq!(state_for(&node, "bob").await, Ok(None));
    });
}

async fn start_on_disk(builder: Builder) -> Node {
    let data = DataDir::new("/data").segment_bytes(4096);
    builder.name("golden").data_dir(data).start().await.expect("it starts")
}

fn golden(name: &str) -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden").join(name)
}

#[test]
fn a_status_that_an_earlier_release_has_stored_has_no_owner() {
    run(2, async |host| {
        load_disk(&host, &golden("ended-sends")).await;
        let node = start_on_disk(MailServer::up(&host).builder().separate_tenants()).await;
        let mut context = caller("ann");
        context.tenant = Some("acme".into());
        let read = async {
            let sends = node.sends();
            (sends.state::<Mail>(&("mail", 1)).await, sends.own_state::<Mail>(&("mail", 1)).await)
        };
        let (any, own) = CurrentCall::of(&context).scope(read).await;
        assert_eq!(any, Ok(Some(SendState::Done("receipt 1".to_owned()))));
        assert_eq!(own, Ok(None));
    });
}

/// `GOLDEN_JOB_PROGRESS=DIR` writes a directory like `tests/golden/job-progress`. It has the status of an ended job
/// with its owner, and the progress of a running job.
#[test]
fn a_stored_status_keeps_its_owner_and_stored_progress_is_read() {
    if let Some(dir) = std::env::var_os("GOLDEN_JOB_PROGRESS") {
        run(1, async |host| {
            let node = start_on_disk(builder(&host)).await;
            order(&node, Order::WithTx).await;
            host.sleep(10 * SECOND).await;
            order(&node, Order::Now { seconds: 3, fails: false }).await;
            host.sleep(SECOND / 2).await;
            save_disk(&host, dir.as_ref());
        });
        return;
    }
    run(2, async |host| {
        load_disk(&host, &golden("job-progress")).await;
        let node = start_on_disk(builder(&host)).await;
        let running = SendState::Running { attempts: 0, progress: first_second_of(3) };
        assert_eq!(state_for(&node, "ann").await, Ok(Some(running)));
        for (principal, expected) in [("ann", Some(SendState::Done(1))), ("bob", None)] {
            let read = node.sends().own_state::<Book>("book");
            assert_eq!(CurrentCall::of(&caller(principal)).scope(read).await, Ok(expected));
        }
        host.sleep(MINUTE).await;
        assert_eq!(state(&node).await, Some(SendState::Done(3 * PER_SECOND)));
    });
}
