//! A program with tenants, in which each stream, job, person, key and unique value has an owner.
//!
//! Keep the formats of the messages in this file, since `tests/golden` stores them.

mod acting;
mod golden;
mod jobs;
mod keys;
mod letters;
mod people;
mod shards;
mod streams;
mod unique_values;

use std::sync::Arc;
use std::time::Duration;

use catga::prelude::*;
use catga::{Builder, Context, DataDir, FaultCode, Personal, RootKeys, Unique};
use catga_host::Host;
use catga_testkit::{VirtualHost, Wait, run};
use catga_tests::office::{MINUTE, SECOND};
use catga_tests::{TestCluster, fault, leader};
use catga_vocabulary::CurrentCall;

const NAMES: Unique = Unique::new("user.name");

/// The time after which a [`Remind`] pays its invoice.
const REMINDER: Duration = Duration::from_mins(10);

#[derive(Event, Serialize, Deserialize)]
#[event(name = "invoice.issued", stream = Invoice, key = number)]
struct Issued {
    number: u64,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "invoice.paid", stream = Invoice, key = number)]
struct Paid {
    number: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Invoice {
    number: u64,
    payments: u64,
}

#[aggregate(name = "invoice")]
impl Invoice {
    fn issued(event: &Issued) -> Self {
        Self { number: event.number, payments: 0 }
    }

    fn paid(&mut self, _event: &Paid) {
        self.payments += 1;
    }

    #[index]
    fn number(&self) -> u64 {
        self.number
    }
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "invoice.issue")]
struct Issue(u64);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "invoice.pay")]
struct Pay(u64);

/// Sends [`Pay`] for the invoice, under the name.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "invoice.remind")]
struct Remind(String, u64);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "invoice.unsend")]
struct Unsend(String);

/// Replies with a new id, which shows whose recorded answer a retry gets.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "id.draw", reply = Uuid)]
struct Draw {}

/// A saga that replies with an id of its own after this many seconds.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "invoice.review", reply = Uuid)]
struct Review(u64);

/// Encrypts `Ann` for this customer.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "customer.greet", reply = Personal<String>)]
struct Greet(u64);

/// Claims the name `ann` for this user. Replies false if it is taken.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "user.claim", reply = bool)]
struct Claim(u64);

struct Billing;

#[service]
impl Billing {
    async fn issue(&self, Issue(number): Issue, tx: &mut Tx) -> Answer<()> {
        tx.create(Issued { number })?;
        Ok(())
    }

    async fn pay(&self, Pay(number): Pay, tx: &mut Tx) -> Answer<()> {
        tx.load::<Invoice>(&number).await?.expect("it exists").emit(Paid { number });
        Ok(())
    }

    async fn remind(&self, Remind(name, number): Remind, tx: &mut Tx) -> Answer<()> {
        tx.send(Pay(number)).named(&name).after(REMINDER);
        Ok(())
    }

    async fn unsend(&self, Unsend(name): Unsend, tx: &mut Tx) -> Answer<()> {
        tx.unsend(&name);
        Ok(())
    }

    async fn draw(&self, _: Draw, tx: &mut Tx) -> Answer<Uuid> {
        Ok(tx.new_id())
    }

    async fn review(&self, Review(seconds): Review, saga: &Saga) -> Answer<Uuid> {
        saga.sleep(Duration::from_secs(seconds)).await;
        Ok(saga.id("review"))
    }

    async fn greet(&self, Greet(customer): Greet, tx: &mut Tx) -> Answer<Personal<String>> {
        Ok(tx.person(&("customer", customer)).await?.encrypt(&"Ann".to_owned())?)
    }

    async fn claim(&self, Claim(user): Claim, tx: &mut Tx) -> Answer<bool> {
        Ok(is_claimed(NAMES.claim(tx, "ann", &user, ()).await)?)
    }
}

fn is_claimed(claim: Answer<(), ()>) -> Result<bool, Fault> {
    match claim {
        Ok(()) => Ok(true),
        Err(Failure::Domain(())) => Ok(false),
        Err(Failure::Fault(fault)) => Err(fault),
    }
}

fn root_keys() -> RootKeys {
    RootKeys::parse(&"a".repeat(64)).expect("a key")
}

/// The program before it had tenants.
fn without_tenants() -> Builder {
    let builder = Catga::builder().aggregate::<Invoice>().index(NAMES);
    builder.personal_data(root_keys()).service(|_| Billing)
}

fn billing() -> Builder {
    without_tenants().separate_tenants()
}

/// Cuts the power of the former node, if there is one, and starts a node on the disk of `host`.
async fn start(host: &Arc<VirtualHost>, builder: Builder) -> Node {
    host.power_cut().await;
    let data = DataDir::new("/data").segment_bytes(4096);
    let builder = builder.name("golden").host(host.clone()).data_dir(data);
    Box::pin(builder.start()).await.expect("it starts")
}

fn context_of(tenant: &str) -> Context {
    let mut context = Context::default();
    context.tenant = Some(tenant.into());
    context
}

/// Runs `work` as a part of a call of `tenant`.
async fn within<T>(tenant: &str, work: impl Future<Output = T>) -> T {
    CurrentCall::of(&context_of(tenant)).scope(Box::pin(work)).await
}

/// North issues invoice 1, and South invoice 2.
async fn issue_two(node: &Node) {
    node.send(Issue(1)).tenant("north").await.expect("issued");
    node.send(Issue(2)).tenant("south").await.expect("issued");
}

async fn payments(node: &Node, number: u64) -> u64 {
    let invoice = node.states::<Invoice>().all_tenants().get(&number).await.expect("read");
    invoice.expect("it exists").payments
}

/// The numbers in the list of `tenant`.
async fn invoices_of(node: &Node, tenant: &str) -> Result<Vec<u64>, Fault> {
    let invoices = node.states::<Invoice>().of_tenant(tenant).by(Invoice::NUMBER).take(100).await?;
    Ok(invoices.iter().map(|invoice| invoice.number).collect())
}

async fn greet(node: &Node, tenant: &str, customer: u64) -> Personal<String> {
    node.send(Greet(customer)).tenant(tenant).await.expect("greeted")
}

async fn erase(node: &Node, tenant: &str, customer: u64) -> Result<(), Fault> {
    within(tenant, node.people().erase(&("customer", customer), "her wish")).await
}

async fn is_erased(node: &Node, name: &Personal<String>) -> bool {
    node.people().decrypt(name).await.expect("the key is read").is_none()
}

#[track_caller]
fn assert_denied<T: std::fmt::Debug>(answer: Answer<T>) {
    let refusal = fault(answer);
    assert_eq!(refusal.code(), FaultCode::Denied, "{refusal}");
}

/// The code of the fault, if there is one.
fn code<T>(result: Result<T, Fault>) -> Option<FaultCode> {
    result.err().map(|fault| fault.code())
}
