//! Opens `tests/golden/postponed-saga`. Its send was replaced after a payment, and the saga has yet to ask for that.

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
}

struct Account;

impl catga::Stream for Account {
    const CATEGORY: &'static str = "account";
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "plan")]
struct Plan(u64);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "collect")]
struct Collect {}

struct Billing;

#[service]
impl Billing {
    async fn plan(&self, Plan(seconds): Plan, tx: &mut Tx) -> Answer<()> {
        tx.send(Collect {}).after(Duration::from_secs(seconds)).named("collect");
        Ok(())
    }

    async fn collect(&self, _: Collect, saga: &Saga) -> Answer<()> {
        saga.next::<Posted>("paid").await?;
        Ok(())
    }
}

async fn start(dir: &Path) -> Node {
    let builder = Catga::builder().name("golden").service(|_| Billing);
    builder.data_dir(DataDir::new(dir).segment_bytes(4096)).start().await.expect("starts")
}

/// `GOLDEN_POSTPONED=DIR` writes such a directory.
#[tokio::test]
async fn a_stored_send_knows_the_one_that_it_has_replaced() {
    if let Some(dir) = std::env::var_os("GOLDEN_POSTPONED") {
        let node = start(dir.as_ref()).await;
        node.send(Plan(2)).await.expect("planned");
        node.publish(Posted { account: "paid".to_owned() }).await.expect("recorded");
        node.send(Plan(3)).await.expect("postponed");
        node.shutdown().await;
    }
    let dir = tempfile::tempdir().expect("a directory");
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/postponed-saga"), dir.path());
    let node = start(dir.path()).await;
    let has_ended = async || {
        let events = node.events().page(100).await.expect("read").events;
        events.iter().any(|event| &*event.name == "catga.saga.ended")
    };
    Wait::secs(30).until_async("the saga gets the payment", has_ended).await;
    node.shutdown().await;
}
