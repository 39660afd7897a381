//! The cause of a job reaches the sagas that begin within `saga.run`, in a spawned task, or on another node.

use catga::{Context, NodeHandle};
use catga_host::Host;
use catga_tests::TestCluster;
use catga_tests::office::*;

/// A saga that begins two others within `saga.run`, after a minute.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "collect")]
enum Collect {
    InOneStep,
    InTwoSteps,
    ByCommands,
    AfterAChild,
    /// It begins one, and then waits for the same event.
    AndWait,
}

/// Sends the saga.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "bill")]
struct Bill;

struct Collector(NodeHandle);

const NOTE_NEXT: Function =
    function!(|saga, _, _| saga.send(note(&saga.next::<Noted>("in").await?.text)).await);

async fn begin(node: &Node, by_command: bool, context: Context) -> Answer<()> {
    if by_command {
        node.send(Bill).context(context).await?;
        node.host().sleep(SECOND).await;
    } else {
        node.send(Flow { number: 1 }).context(context).await.expect("it gets an event");
    }
    Ok(())
}

#[service]
impl Collector {
    async fn collect(&self, cmd: Collect, saga: &Saga) -> Answer<()> {
        saga.sleep(MINUTE).await;
        let by_command = matches!(cmd, Collect::ByCommands);
        let call = async || begin(&self.0.get()?, by_command, Context::default()).await;
        match cmd {
            Collect::InOneStep => {
                return saga.run("both", || async { call().await.and(call().await) }).await;
            }
            Collect::InTwoSteps | Collect::ByCommands => {
                saga.run("first", || async { call().await }).await?
            }
            Collect::AfterAChild => _ = saga.send(Flow { number: 1 }).await,
            Collect::AndWait => {
                saga.run("first", || async { call().await }).await?;
                _ = saga.send(note(&saga.next::<Noted>("in").await?.text)).await;
                return Ok(());
            }
        }
        saga.run("second", || async { call().await }).await
    }

    async fn bill(&self, _cmd: Bill, tx: &mut Tx) -> Answer<()> {
        tx.send(Flow { number: 1 });
        Ok(())
    }

    #[subscriber(name = "spawner", each = "cluster", from = "start")]
    async fn spawn(&self, event: &Noted) -> Result<(), Fault> {
        if event.book == "spawn" {
            let (node, context) = (self.0.get()?, Context::current());
            let by_command = event.text == "command";
            tokio::spawn(async move {
                for _ in 0..2 {
                    node.host().sleep(MINUTE).await;
                    begin(&node, by_command, context.clone()).await.expect("begun");
                }
            });
        }
        Ok(())
    }
}

fn with_collector(builder: catga::Builder) -> catga::Builder {
    builder.service(|n| Collector(n.node_handle()))
}

/// The notes of the sagas that `cause` begins later, if two events follow it at once.
fn notes_after(cause: impl AsyncFnOnce(&TestApp)) -> String {
    run(1, async |host| {
        let app = TestApp::start_with(&host, NOTE_NEXT, with_collector).await;
        app.publish("in", "before").await;
        cause(&app).await;
        app.publish("in", "a").await;
        app.publish("in", "b").await;
        app.pass(3 * MINUTE).await;
        assert_eq!(app.node().health().degraded, [""; 0]);
        app.notes().await.concat()
    })
}

#[test]
fn the_sagas_that_begin_within_run_get_each_early_event_once() {
    use Collect::*;
    let notes = [InOneStep, InTwoSteps, ByCommands, AfterAChild, AndWait].map(|collect| {
        notes_after(async |app| {
            app.node().send(collect).deadline(SECOND).await.expect_err("it sleeps");
        })
    });
    assert_eq!(notes, ["ab", "ab", "ab", "ab", "aa"]);
}

#[test]
fn the_sagas_that_a_spawned_task_begins_get_each_early_event_once() {
    let notes =
        ["saga", "command"].map(|by| notes_after(async |app| app.publish("spawn", by).await));
    assert_eq!(notes, ["ab", "ab"]);
}

/// Calls [`Bill`] at a node when an order is placed.
struct Biller(NodeHandle);

#[service]
impl Biller {
    #[subscriber(name = "acceptor", each = "cluster", from = "start")]
    async fn accept(&self, event: &Noted, tx: &mut Tx) -> Result<(), Fault> {
        if event.text == "ordered" {
            tx.append(noted("orders", "placed"));
        }
        Ok(())
    }

    #[subscriber(name = "biller", each = "node", from = "start")]
    async fn bill(&self, event: &Noted) -> Result<(), Fault> {
        if event.text == "placed" {
            self.0.get()?.send(Bill).await.map_err(Failure::into_fault)?;
        }
        Ok(())
    }
}

#[test]
fn a_command_has_the_cause_of_its_caller_on_every_node() {
    let notes = ["placed", "ordered"].map(|text| {
        run(1, async |host| {
            let (cluster, partner) = (TestCluster::on_raft(&host, 1, 3), Partner::new(&host));
            let builder = |_| {
                let office = Office { partner: partner.clone(), function: NOTE_NEXT };
                let builder = with_collector(Catga::builder().service(|_| office));
                builder.service(|n| Biller(n.node_handle()))
            };
            let nodes = cluster.start_all(builder).await;
            partner.set_transaction(move |tx| {
                tx.append(noted("orders", text));
                tx.append(noted("in", "a"));
                ok("")
            });
            nodes[0].send(Transact {}).await.expect("recorded");
            cluster.host(0).sleep(2 * SECOND).await;
            notes(&nodes[0]).await.concat()
        })
    });
    assert_eq!(notes, ["aaa", "aaa"]);
}

#[test]
fn a_cause_does_not_reach_another_journal() {
    run(1, async |host| {
        let builder = || {
            let office = Office { partner: Partner::new(&host), function: NOTE_NEXT };
            Catga::builder().host(host.clone()).service(|_| office)
        };
        let (sender, handle) = std::sync::mpsc::channel();
        let other = builder().service(move |n| {
            sender.send(n.node_handle()).expect("it is received");
            Collector(n.node_handle())
        });
        let other = other.start().await.expect("it starts");
        for _ in 0..20 {
            other.publish(noted("in", "before")).await.expect("published");
        }
        let biller = Biller(handle.recv().expect("it was sent"));
        let node = builder().service(|_| biller).start().await.expect("it starts");
        node.publish(noted("orders", "placed")).await.expect("published");
        host.sleep(SECOND).await;
        other.publish(noted("in", "a")).await.expect("published");
        host.sleep(SECOND).await;
        assert_eq!(notes(&other).await, ["a"]);
    });
}
