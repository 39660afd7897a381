//! A handler with a `Tx` cannot make a call that its rerun would repeat.

use std::sync::{Arc, OnceLock};

use catga::admin::Pausable;
use catga::errors::Outcome;
use catga::{Builder, Call, Layer, NodeHandle, Settled};
use catga_host::Host;
use catga_tests::office::*;
use catga_tests::{TestCluster, fault};

/// The ways in which a handler tries to record a charge.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Way {
    Send,
    Client,
    Saga,
    Publish,
    PublishEphemeral,
    Append,
    Schedule,
    ThroughQuery,
    ThroughKeyedCommand,
    ThroughLayer,
    SpawnedNode,
    SpawnedHandle,
    SpawnedClient,
    KeyedSend,
    KeyedAppend,
    KeyedInTask,
    KeyedSaga,
    PassedKey,
}

const REFUSED_WAYS: [Way; 13] = [
    Way::Send,
    Way::Client,
    Way::Saga,
    Way::Publish,
    Way::PublishEphemeral,
    Way::Append,
    Way::Schedule,
    Way::ThroughQuery,
    Way::ThroughKeyedCommand,
    Way::ThroughLayer,
    Way::SpawnedNode,
    Way::SpawnedHandle,
    Way::SpawnedClient,
];

/// Charges, and always conflicts once.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "sell")]
struct Sell(Way);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "sell-without-tx")]
struct SellWithoutTx(Way);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "charge")]
struct Charge {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "checkout")]
struct Checkout {}

/// Has no `Tx`, and charges with its own key.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "relay")]
struct Relay {}

/// Its handler charges.
#[derive(Query, Serialize, Deserialize)]
#[query(name = "quote")]
struct Quote {}

/// A layer charges for it.
#[derive(Query, Serialize, Deserialize)]
#[query(name = "metered")]
struct Metered {}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "rang", ephemeral)]
struct Rang;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "ordered", stream = Orders, key = number)]
struct Ordered {
    number: u64,
    way: Way,
}

#[derive(Clone, Default)]
struct Orders;

#[aggregate(name = "orders")]
impl Orders {
    fn ordered(&mut self, _event: &Ordered) {}
}

contract! { Wallets: Charge }

fn charged() -> Noted {
    noted("notes", "charged")
}

async fn in_task(call: impl Future<Output = Answer<()>> + Send + 'static) -> Answer<()> {
    tokio::spawn(call).await.expect("it does not panic")
}

struct Shop {
    node: NodeHandle,
    wallets: Client<Wallets>,
}

impl Shop {
    async fn charge_by(&self, way: Way) -> Answer<()> {
        let node = self.node.get()?;
        let handle = self.node.clone();
        let wallets = self.wallets.clone();
        match way {
            Way::Send => node.send(Charge {}).await?,
            Way::Client => self.wallets.send(Charge {}).await?,
            Way::Saga => node.send(Checkout {}).await?,
            Way::Publish => node.publish(charged()).await?,
            Way::PublishEphemeral => node.publish(Rang).await?,
            Way::Append => _ = node.append([charged()]).await?,
            Way::Schedule => node.pauses().run_now(Pausable::Schedule, "fees").await?,
            Way::ThroughQuery => node.ask(Quote {}).await?,
            Way::ThroughKeyedCommand => node.send(SellWithoutTx(Way::Send)).key("k").await?,
            Way::ThroughLayer => node.ask(Metered {}).await?,
            Way::SpawnedNode => in_task(async move { node.send(Charge {}).await }).await?,
            Way::SpawnedHandle => {
                in_task(async move { handle.get()?.send(Charge {}).await }).await?
            }
            Way::SpawnedClient => in_task(async move { wallets.send(Charge {}).await }).await?,
            Way::KeyedSend => node.send(Charge {}).key("k").await?,
            Way::KeyedAppend => _ = node.append([charged()]).key("k").await?,
            Way::KeyedInTask => in_task(async move { node.send(Charge {}).key("k").await }).await?,
            Way::KeyedSaga => node.send(Checkout {}).key("k").await?,
            Way::PassedKey => node.send(Relay {}).key("k").await?,
        }
        Ok(())
    }
}

#[service]
impl Shop {
    async fn sell(&self, Sell(way): Sell, tx: &mut Tx) -> Answer<()> {
        let notes = tx.open::<Book>("notes").await?;
        // The first charge changes the stream that this run has loaded.
        Box::pin(self.charge_by(way)).await?;
        notes.emit(noted("notes", "sold"))?;
        Ok(())
    }

    async fn sell_without_tx(&self, SellWithoutTx(way): SellWithoutTx) -> Answer<()> {
        Box::pin(self.charge_by(way)).await
    }

    async fn charge(&self, _cmd: Charge, tx: &mut Tx) -> Answer<()> {
        tx.append(charged());
        Ok(())
    }

    async fn checkout(&self, _cmd: Checkout, saga: &Saga) -> Answer<()> {
        // This line first runs in the task of the caller, which may have a `Tx`.
        let node = self.node.get()?;
        saga.run("charge", || async { node.send(Charge {}).await }).await
    }

    async fn relay(&self, _cmd: Relay) -> Answer<()> {
        let key = catga::Context::current().key.expect("it has a key");
        self.node.get()?.send(Charge {}).key(key).await
    }

    async fn quote(&self, _query: Quote) -> Answer<()> {
        self.wallets.send(Charge {}).await
    }

    async fn metered(&self, _query: Metered) -> Answer<()> {
        Ok(())
    }

    #[subscriber(name = "orders", each = "cluster", from = "start")]
    async fn ordered(&self, event: &Ordered, _tx: &mut Tx) -> Answer<()> {
        Box::pin(self.charge_by(event.way)).await
    }
}

/// Charges for each [`Metered`]. It gets its handle when the service is built.
#[derive(Clone, Default)]
struct Meter(Arc<OnceLock<Client<Wallets>>>);

impl Layer for Meter {
    async fn around<C: Call>(&self, call: C) -> C::Outcome {
        if call.name() == "metered" {
            let wallets = self.0.get().expect("the service is built");
            if let Err(failure) = Box::pin(wallets.send(Charge {})).await {
                return C::Outcome::fault(failure.into_fault());
            }
        }
        call.proceed().await
    }
}

fn shop() -> Builder {
    let meter = Meter::default();
    let layer = meter.clone();
    let service = move |wiring: &mut catga::Wiring| {
        meter.0.get_or_init(|| wiring.client());
        Shop { node: wiring.node_handle(), wallets: wiring.client() }
    };
    let builder = Catga::builder().module("shop", |module| module.edge(layer).service(service));
    builder.schedule("fees", "0 3 15 6 *", || Charge {})
}

#[track_caller]
fn assert_refusal(text: &str, way: Way) {
    let names_remedy = text.contains("write `tx.send(") || text.contains("write `tx.append(");
    assert!(text.contains("with a `Tx` cannot") && names_remedy, "{way:?}: {text}");
}

#[test]
fn each_call_without_a_key_is_refused_at_each_node() {
    run(1, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let nodes = cluster.start_all(|_| shop()).await;
        for node in &nodes {
            for way in REFUSED_WAYS {
                let refusal = fault(node.send(Sell(way)).await);
                assert_refusal(refusal.message(), way);
            }
        }
        host.sleep(MINUTE).await;
        assert_eq!(notes(&nodes[0]).await, [""; 0]);
        cluster.stop(&nodes).await;
    });
}

#[test]
fn a_refused_command_is_not_executed_and_the_same_calls_work_without_a_tx() {
    run(1, async |host| {
        let node = shop().host(host.clone()).start().await.expect("it starts");
        assert_eq!(fault(node.send(Sell(Way::Send)).await).outcome(), Outcome::NotExecuted);
        for way in REFUSED_WAYS {
            assert_eq!(node.send(SellWithoutTx(way)).await, Ok(()), "{way:?}");
        }
        host.sleep(MINUTE).await;
        assert_eq!(notes(&node).await.len(), REFUSED_WAYS.len() - 1, "one event is ephemeral");
    });
}

#[test]
fn a_call_with_a_key_commits_once_although_its_handler_runs_again() {
    for way in [Way::KeyedSend, Way::KeyedAppend, Way::KeyedInTask, Way::KeyedSaga, Way::PassedKey]
    {
        run(1, async |host| {
            let node = shop().host(host).start().await.expect("it starts");
            assert_eq!(node.send(Sell(way)).await, Ok(()), "{way:?}");
            assert_eq!(notes(&node).await, ["charged", "sold"], "{way:?}");
        });
    }
}

#[test]
fn a_blank_key_is_refused_for_each_kind_of_handler() {
    run(1, async |host| {
        let node = shop().host(host).start().await.expect("it starts");
        for key in ["", " \t"] {
            let answers = [
                node.send(Charge {}).key(key).await,
                node.send(Checkout {}).key(key).await,
                node.send(Relay {}).key(key).await,
                node.send(Relay {}).key(key).deadline(MINUTE).await,
            ];
            assert_eq!(answers.map(|it| fault(it).code()), [FaultCode::InvalidMessage; 4]);
        }
        assert_eq!(notes(&node).await, [""; 0]);
    });
}

#[test]
fn a_subscriber_with_a_tx_is_refused_too() {
    for way in [Way::Send, Way::Publish, Way::ThroughQuery, Way::SpawnedNode] {
        run(1, async |host| {
            let mut limits = catga::Limits::default();
            limits.delivery_attempts = 1;
            let node = shop().limits(limits).host(host.clone()).start().await.expect("it starts");
            node.publish(Ordered { number: 1, way }).await.expect("recorded");
            node.publish(Ordered { number: 2, way: Way::KeyedSend }).await.expect("recorded");
            host.sleep(HOUR).await;

            let letters = node.letters().with_source("orders").all().await.expect("listed");
            assert_eq!(letters.len(), 1, "{way:?}");
            assert_refusal(&letters[0].error, way);
            assert_eq!(notes(&node).await, ["charged"]);
        });
    }
}

#[test]
fn the_testkit_refuses_what_a_node_refuses() {
    run(1, async |host| {
        let node = shop().host(host).start().await.expect("it starts");
        let charge = async |_: &mut Tx| node.send(Charge {}).await;
        let then = catga_testkit::given().when_calling_async(charge).await;
        then.then_fault(FaultCode::Internal);
        assert_eq!(notes(&node).await, [""; 0]);
    });
}
