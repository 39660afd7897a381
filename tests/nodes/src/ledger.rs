//! A service that records numbers in accounts, and shows each that has counted.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catga::admin::Letter;
use catga::bridges::BrokerMessage;
use catga::host::Host;
use catga::prelude::*;
use catga::read_models::ReadLevel;
use catga::status::SubscriberStatus;
use catga::{Builder, FaultCode};

/// The name of the outbox of each test.
pub const OUT: &str = "out";
/// The name of the inbox of each test.
pub const IN: &str = "in";

/// The handler rejects the number zero, and fails for the note `fail` until it is repaired. It never
/// finishes `hang`, and has a retryable fault for `busy` and a permanent one for `erased`.
#[derive(Command, Clone, Debug, Serialize, Deserialize)]
#[command(name = "ledger.book", error = Zero)]
pub struct Book {
    /// The key of the stream.
    pub account: String,
    /// The number to record.
    pub number: u64,
    /// Selects how the handler fails. Any other text is only recorded.
    #[serde(default)]
    pub note: String,
}

/// A saga that books.
#[derive(Command, Debug, Serialize, Deserialize)]
#[command(name = "ledger.transfer", error = Zero)]
pub struct Transfer {
    /// The number to record in the account `a`.
    pub number: u64,
}

/// The rejection of [`Book`] and [`Transfer`].
#[derive(DomainError, Clone, Debug, PartialEq, thiserror::Error, Serialize, Deserialize)]
pub enum Zero {
    /// The number is zero.
    #[error("zero is not booked")]
    Zero,
}

/// The event of [`Book`].
#[derive(Event, Debug, Serialize, Deserialize)]
#[event(name = "ledger.booked", stream = Account, key = account)]
pub struct Booked {
    /// The key of the stream.
    pub account: String,
    /// The recorded number.
    pub number: u64,
    /// The note of the command.
    pub note: String,
}

/// The stream of [`Booked`], without a state.
#[derive(Clone, Debug, Default)]
pub struct Account;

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

/// A node with the service, which is never repaired.
pub fn ledger() -> Builder {
    repairable(&Arc::default())
}

/// A node with the service. Its handler accepts the note `fail` once `is_repaired` is set.
pub fn repairable(is_repaired: &Arc<AtomicBool>) -> Builder {
    let is_repaired = is_repaired.clone();
    Catga::builder().service(|n| Ledger { numbers: n.projection(), is_repaired })
}

/// A command without a note.
pub fn book(account: &str, number: u64) -> Book {
    Book { account: account.to_owned(), number, note: String::new() }
}

/// A message without a type.
pub fn message(id: &str, body: &impl Serialize) -> BrokerMessage {
    let mut message = BrokerMessage::default();
    message.id = Some(id.to_owned());
    message.set_json(body).expect("JSON");
    message
}

/// The numbers in the bodies of `messages`.
pub fn numbers_of(messages: &[BrokerMessage]) -> Vec<u64> {
    messages.iter().map(|message| message.json::<Booked>().expect("an event").number).collect()
}

/// The numbers that have counted, in that order.
pub async fn numbers(node: &Node) -> Vec<u64> {
    node.ask(GetNumbers {}).level(ReadLevel::Linearizable).await.expect("the numbers")
}

/// The status of the bridge `name`.
pub fn status(node: &Node, name: &str) -> SubscriberStatus {
    node.subscribers().into_iter().find(|status| status.name == name).expect("a bridge")
}

/// True if a warning in the health of the node contains `text`.
pub fn is_degraded_by(node: &Node, text: &str) -> bool {
    node.health().degraded.iter().any(|warning| warning.contains(text))
}

/// Waits on the clock of the node, which may be virtual.
pub async fn wait_until(node: &Node, what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let host: &dyn Host = &**node.host();
    let end = host.now() + Duration::from_secs(120);
    while !holds().await {
        assert!(host.now() < end, "timed out waiting until {what}: {:#?}", node.subscribers());
        host.sleep(Duration::from_millis(10)).await;
    }
}

/// Waits until at least `count` numbers have counted, and returns them.
pub async fn wait_until_counted(node: &Node, count: usize) -> Vec<u64> {
    wait_until(node, "all have counted", async || numbers(node).await.len() >= count).await;
    numbers(node).await
}

/// Waits until the bridge `name` has exactly `count` dead letters, and returns them.
pub async fn wait_until_letters(node: &Node, name: &str, count: usize) -> Vec<Letter> {
    let letters = async || node.letters().with_source(name).all().await.expect("the dead letters");
    wait_until(node, "there are so many dead letters", async || letters().await.len() == count)
        .await;
    letters().await
}

/// Requests a retry of a dead letter.
pub async fn retry(node: &Node, letter: &Letter) {
    node.letters().retry(&letter.id).await.expect("requested");
}

/// Discards a dead letter.
pub async fn discard(node: &Node, letter: &Letter) {
    node.letters().discard(&letter.id).await.expect("requested");
}
