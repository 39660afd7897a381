//! A service that records numbers in accounts, and shows each that has counted.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catga::bridges::BrokerMessage;
use catga::host::Host;
use catga::prelude::*;
use catga::{Builder, DeadLetter, FaultCode, ReadLevel, SubscriberStatus};

/// The name of the outbox of each test.
pub(crate) const OUT: &str = "out";
/// The name of the inbox of each test.
pub(crate) const IN: &str = "in";

/// The handler rejects the number zero, and fails for the note `fail` until it is repaired. It never
/// finishes `hang`, and has a retryable fault for `busy` and a permanent one for `erased`.
#[derive(Command, Clone, Serialize, Deserialize)]
#[command(name = "ledger.book", error = Zero)]
pub(crate) struct Book {
    pub(crate) account: String,
    pub(crate) number: u64,
    #[serde(default)]
    pub(crate) note: String,
}

/// A saga that books.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "ledger.transfer", error = Zero)]
pub(crate) struct Transfer {
    pub(crate) number: u64,
}

#[derive(DomainError, Clone, Debug, PartialEq, thiserror::Error, Serialize, Deserialize)]
pub(crate) enum Zero {
    #[error("zero is not booked")]
    Zero,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "ledger.booked", stream = Account, key = account)]
pub(crate) struct Booked {
    pub(crate) account: String,
    pub(crate) number: u64,
    pub(crate) note: String,
}

#[derive(Clone, Default)]
pub(crate) struct Account;

#[aggregate(name = "account")]
impl Account {
    fn booked(&mut self, _event: &Booked) {}
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Numbers(Vec<u64>);

#[projection(name = "numbers", version = 1)]
impl Numbers {
    fn booked(&mut self, event: &Booked) {
        self.0.push(event.number);
    }
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "ledger.numbers", reply = Vec<u64>)]
struct GetNumbers {}

struct Ledger {
    numbers: View<Numbers>,
    is_repaired: Arc<AtomicBool>,
}

#[service]
impl Ledger {
    async fn book(&self, cmd: Book, tx: &mut Tx) -> Answer<(), Zero> {
        if cmd.number == 0 {
            return Err(Zero::Zero.into());
        }
        match cmd.note.as_str() {
            "hang" => std::future::pending().await,
            "busy" => return Err(Fault::new(FaultCode::Overloaded, "the account is busy").into()),
            "later" => {
                let fault = Fault::new(FaultCode::DependencyUnavailable, "the bank is closed");
                return Err(fault.with_retry_after(Duration::from_secs(60)).into());
            }
            "erased" => return Err(Fault::new(FaultCode::PersonErased, "it is so").into()),
            _ => {}
        }
        if cmd.note == "fail" && !self.is_repaired.load(Ordering::Relaxed) {
            return Err(Fault::internal("the handler has a bug").into());
        }
        tx.append(Booked { account: cmd.account, number: cmd.number, note: cmd.note });
        Ok(())
    }

    async fn transfer(&self, cmd: Transfer, saga: &Saga) -> Answer<(), Zero> {
        saga.send(book("a", cmd.number)).await
    }

    async fn numbers(&self, _query: GetNumbers) -> Answer<Vec<u64>> {
        Ok(self.numbers.read(|numbers| numbers.0.clone())?)
    }
}

pub(crate) fn ledger() -> Builder {
    repairable(&Arc::default())
}

pub(crate) fn repairable(is_repaired: &Arc<AtomicBool>) -> Builder {
    let is_repaired = is_repaired.clone();
    Catga::builder().service(|n| Ledger { numbers: n.projection(), is_repaired })
}

pub(crate) fn book(account: &str, number: u64) -> Book {
    Book { account: account.to_owned(), number, note: String::new() }
}

/// A message without a type.
pub(crate) fn message(id: &str, body: &impl Serialize) -> BrokerMessage {
    let mut message = BrokerMessage::default();
    message.id = Some(id.to_owned());
    message.set_json(body).expect("JSON");
    message
}

/// The numbers in the bodies of `messages`.
pub(crate) fn numbers_of(messages: &[BrokerMessage]) -> Vec<u64> {
    messages.iter().map(|message| message.json::<Booked>().expect("an event").number).collect()
}

/// The numbers that have counted, in that order.
pub(crate) async fn numbers(node: &Node) -> Vec<u64> {
    node.ask(GetNumbers {}).level(ReadLevel::Linearizable).await.expect("the numbers")
}

pub(crate) fn status(node: &Node, name: &str) -> SubscriberStatus {
    node.subscribers().into_iter().find(|status| status.name == name).expect("a bridge")
}

pub(crate) fn is_degraded_by(node: &Node, text: &str) -> bool {
    node.health().degraded.iter().any(|warning| warning.contains(text))
}

/// Waits on the clock of the node, which may be virtual.
pub(crate) async fn wait_until(node: &Node, what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let host: &dyn Host = &**node.host();
    let end = host.now() + Duration::from_secs(120);
    while !holds().await {
        assert!(host.now() < end, "timed out waiting until {what}: {:#?}", node.subscribers());
        host.sleep(Duration::from_millis(10)).await;
    }
}

pub(crate) async fn wait_until_counted(node: &Node, count: usize) -> Vec<u64> {
    wait_until(node, "all have counted", async || numbers(node).await.len() >= count).await;
    numbers(node).await
}

pub(crate) async fn wait_until_letters(node: &Node, name: &str, count: usize) -> Vec<DeadLetter> {
    let letters = async || node.dead_letters(name).await.expect("the dead letters");
    wait_until(node, "there are so many dead letters", async || letters().await.len() == count)
        .await;
    letters().await
}

pub(crate) async fn retry(node: &Node, name: &str, letter: &DeadLetter) {
    node.retry_dead_letter(name, letter.position, letter.index).await.expect("requested");
}

pub(crate) async fn discard(node: &Node, name: &str, letter: &DeadLetter) {
    node.discard_dead_letter(name, letter.position, letter.index).await.expect("requested");
}
