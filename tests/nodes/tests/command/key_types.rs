//! A key of the wrong type is refused wherever it names an aggregate.

use catga::At;
use catga::aggregates::StreamKey;
use catga::history::StateError;
use catga::prelude::*;

#[derive(Id, Clone, Copy, Serialize, Deserialize)]
struct InvoiceId(u64);

#[derive(Id, Clone, Copy)]
struct CustomerId(u64);

#[derive(Id, Clone, Copy)]
struct ReminderId(InvoiceId);

#[derive(Event, Serialize, Deserialize)]
#[event(name = "bill.issued", stream = Bill, key = (company, number))]
struct Issued {
    company: String,
    number: InvoiceId,
}

#[derive(Clone, Debug, Default)]
struct Bill;

#[aggregate(name = "bill")]
impl Bill {
    fn issued(&mut self, _event: &Issued) {}
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "bill.use-swapped-key")]
enum UseSwappedKey {
    Load,
    Find,
    Open,
    ForTenant,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "bill.use-other-id")]
enum UseOtherId {
    Load,
    ForTenant,
}

struct Bills;

#[service]
impl Bills {
    async fn use_swapped_key(&self, cmd: UseSwappedKey, tx: &mut Tx) -> Answer<()> {
        let key = (1, "acme");
        match cmd {
            UseSwappedKey::Load => _ = tx.load::<Bill>(&key).await?,
            UseSwappedKey::Find => _ = tx.find::<Bill>(&key).await?,
            UseSwappedKey::Open => _ = tx.open::<Bill>(&key).await?,
            UseSwappedKey::ForTenant => _ = tx.for_tenant_of::<Bill>(&key).await?,
        }
        Ok(())
    }

    async fn use_other_id(&self, cmd: UseOtherId, tx: &mut Tx) -> Answer<()> {
        // A right key must not vouch for a later wrong one.
        assert!(tx.load::<Bill>(&("acme", InvoiceId(1))).await?.is_some());
        let key = ("acme", CustomerId(1));
        match cmd {
            UseOtherId::Load => _ = tx.load::<Bill>(&key).await?,
            UseOtherId::ForTenant => _ = tx.for_tenant_of::<Bill>(&key).await?,
        }
        Ok(())
    }
}

/// Whether the bill exists, or the message of the refusal. All ways to read it agree.
async fn read(node: &Node, key: &(impl StreamKey + Sync + ?Sized)) -> Result<bool, String> {
    let state = node.states::<Bill>().get(key).await.map(|bill| bill.is_some());
    let events = node.events().stream::<Bill>(key).page(1).await.map(|page| page.events.len() == 1);
    let past = match node.state::<Bill>(key).at(At::Latest).await {
        Err(StateError::Fault(fault)) => Err(fault),
        past => Ok(past.is_ok()),
    };
    assert_eq!(state, events);
    assert_eq!(state, past);
    state.map_err(|fault| fault.message().to_owned())
}

#[test]
fn reads_refuse_a_key_of_the_wrong_type_and_accept_each_spelling_of_a_right_one() {
    catga_testkit::run(1, async |host| {
        let node = Catga::builder().host(host).start().await.expect("it starts");
        let issued = Issued { company: "acme".into(), number: InvoiceId(1) };
        node.publish(issued).await.expect("published");

        assert_eq!(read(&node, &("acme", InvoiceId(1))).await, Ok(true));
        assert_eq!(read(&node, &("acme", ReminderId(InvoiceId(1)))).await, Ok(true));
        assert_eq!(read(&node, &("acme".to_owned(), 1_u8)).await, Ok(true));
        assert_eq!(read(&node, &("acme", "1")).await, Ok(true));
        assert_eq!(read(&node, &("acme", "sent by a client")).await, Ok(false));
        assert_eq!(read(&node, &(Uuid::nil(), 2)).await, Ok(false));

        for (refused, given) in [
            (read(&node, &(1, "acme")).await, "i32, str"),
            (read(&node, &("acme", CustomerId(1))).await, "str, CustomerId"),
            (read(&node, &("acme", CustomerId(2))).await, "str, CustomerId"),
            (read(&node, &("acme", Uuid::nil())).await, "str, Uuid"),
            (read(&node, "acme/1").await, "str"),
            (read(&node, &("acme", 1, 1)).await, "str, i32, i32"),
        ] {
            let message = refused.expect_err(given);
            let both = format!("({given}); pass the key as (company: String, number: InvoiceId)");
            assert!(message.contains(&both), "{message}");
        }
    });
}

#[test]
fn a_transaction_refuses_a_key_with_swapped_parts() {
    catga_testkit::run(2, async |host| {
        let node = Catga::builder().service(|_| Bills).host(host).start().await.expect("it starts");
        for command in [
            UseSwappedKey::Load,
            UseSwappedKey::Find,
            UseSwappedKey::Open,
            UseSwappedKey::ForTenant,
        ] {
            let fault = catga_tests::fault(node.send(command).await);
            assert!(fault.message().contains("bill/1/acme has the wrong type"), "{fault}");
        }
    });
}

#[test]
fn a_transaction_refuses_an_id_of_another_type_whose_value_names_a_stream() {
    catga_testkit::run(3, async |host| {
        let node = Catga::builder().service(|_| Bills).host(host).start().await.expect("it starts");
        let issued = Issued { company: "acme".into(), number: InvoiceId(1) };
        node.publish(issued).await.expect("published");
        for command in [UseOtherId::Load, UseOtherId::ForTenant] {
            let fault = catga_tests::fault(node.send(command).await);
            assert!(fault.message().contains("has the wrong type (str, CustomerId)"), "{fault}");
        }
    });
}

#[test]
#[should_panic(expected = "bill/acme/1 has the wrong type (str, CustomerId)")]
fn the_testkit_refuses_an_id_of_another_type() {
    catga_testkit::given().state::<Bill>(&("acme", CustomerId(1)));
}
