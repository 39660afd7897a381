//! Opens `tests/golden/receipts`, where the second round of a chain has got an event that the first has yet to ask for.

use std::path::Path;
use std::time::Duration;

use catga::DataDir;
use catga::prelude::*;
use catga_testkit::Wait;
use catga_tests::copy_dir;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "posted", stream = Account, key = account)]
struct Posted {
    account: String,
    number: u32,
}

#[derive(Clone, Default)]
struct Account;

#[aggregate(name = "account")]
impl Account {
    fn posted(&mut self, _event: &Posted) {}
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "plan")]
struct Plan {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "bill")]
struct Bill(u64);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "collect")]
struct Collect(u64);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "book")]
struct Book(u32);

fn posted(account: &str, number: u32) -> Posted {
    Posted { account: account.to_owned(), number }
}

struct Billing;

#[service]
impl Billing {
    async fn plan(&self, _: Plan, tx: &mut Tx) -> Answer<()> {
        (0..2).for_each(|round| _ = tx.send(Bill(round)).after(Duration::from_secs(round)));
        tx.append(posted("paid", 1));
        Ok(())
    }

    async fn bill(&self, Bill(round): Bill, tx: &mut Tx) -> Answer<()> {
        tx.send(Collect(round));
        Ok(())
    }

    async fn collect(&self, Collect(round): Collect, saga: &Saga) -> Answer<()> {
        if round == 0 {
            saga.next::<Posted>("approved").await?;
        }
        saga.send(Book(saga.next::<Posted>("paid").await?.number)).await
    }

    async fn book(&self, Book(number): Book, tx: &mut Tx) -> Answer<()> {
        tx.append(posted("booked", number));
        Ok(())
    }
}

async fn start(dir: &Path) -> Node {
    let builder = Catga::builder().name("golden").service(|_| Billing);
    builder.data_dir(DataDir::new(dir).segment_bytes(4096)).start().await.expect("starts")
}

async fn wait_until_booked(node: &Node, count: usize) -> Vec<u32> {
    let booked = async || -> Vec<_> {
        let events = node.events().of::<Posted>().page(10).await.expect("read").events;
        let all = events.iter().map(|it| it.decode::<Posted>().expect("decoded"));
        all.filter(|it| it.account == "booked").map(|it| it.number).collect()
    };
    Wait::secs(30).until_async("a booking", async || booked().await.len() >= count).await;
    booked().await
}

/// `GOLDEN_RECEIPTS=DIR` writes such a directory.
#[tokio::test]
async fn a_stored_receipt_keeps_its_event_from_a_slow_round() {
    if let Some(dir) = std::env::var_os("GOLDEN_RECEIPTS") {
        let node = start(dir.as_ref()).await;
        node.send(Plan {}).await.expect("planned");
        wait_until_booked(&node, 1).await;
        node.shutdown().await;
    }
    let dir = tempfile::tempdir().expect("a directory");
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/receipts"), dir.path());
    let node = start(dir.path()).await;
    node.publish(posted("approved", 0)).await.expect("recorded");
    node.publish(posted("paid", 2)).await.expect("recorded");
    assert_eq!(wait_until_booked(&node, 2).await, [1, 2]);
    node.shutdown().await;
}
