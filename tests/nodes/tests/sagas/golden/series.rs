//! Opens `tests/golden/series-and-cancels`. One saga of a series has got an event that the other has yet to ask for,
//! and two sagas were cancelled: one with a private reason, and one with a reason for its caller.

use std::path::Path;
use std::time::Duration;

use catga::DataDir;
use catga::prelude::*;
use catga::status::SagaState;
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
struct Plan {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "collect")]
struct Collect(u64);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "trip")]
struct Trip {}

fn posted(account: &str) -> Posted {
    Posted { account: account.to_owned() }
}

struct Billing;

#[service]
impl Billing {
    async fn plan(&self, _: Plan, tx: &mut Tx) -> Answer<()> {
        (0..2).for_each(|round| _ = tx.send(Collect(round)).after(Duration::from_secs(round)));
        tx.append(posted("paid"));
        Ok(())
    }

    async fn collect(&self, Collect(round): Collect, saga: &Saga) -> Answer<()> {
        if round == 0 {
            saga.next::<Posted>("approved").await?;
        }
        saga.next::<Posted>("paid").await?;
        Ok(())
    }

    async fn trip(&self, _: Trip, saga: &Saga) -> Answer<()> {
        saga.next::<Posted>("never").await?;
        Ok(())
    }
}

async fn start(dir: &Path) -> Node {
    let builder = Catga::builder().name("golden").service(|_| Billing);
    builder.data_dir(DataDir::new(dir).segment_bytes(4096)).start().await.expect("starts")
}

async fn write(dir: &Path) {
    let node = start(dir).await;
    node.send(Plan {}).await.expect("planned");
    for key in ["private", "told"] {
        let waiting = node.send(Trip {}).key(key).deadline(Duration::from_secs(2));
        waiting.await.expect_err("it waits");
        let saga = node.saga::<Trip>(key);
        match key {
            "private" => saga.cancel("fraud").await.expect("it is open"),
            _ => saga.cancel_and_tell("sold out").await.expect("it is open"),
        }
        let has_ended =
            async || saga.status().await.is_ok_and(|it| it.summary.state == SagaState::Ended);
        Wait::secs(30).until_async("its end", has_ended).await;
    }
    node.shutdown().await;
}

/// `GOLDEN_SERIES=DIR` writes such a directory.
#[tokio::test]
async fn stored_sagas_of_a_series_share_their_event_and_keep_their_private_reasons() {
    if let Some(dir) = std::env::var_os("GOLDEN_SERIES") {
        write(dir.as_ref()).await;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/series-and-cancels");
    copy_dir(&golden, dir.path());
    let node = start(dir.path()).await;
    for (key, reason, told) in [("private", "fraud", ""), ("told", "sold out", ": sold out")] {
        let status = node.saga::<Trip>(key).status().await.expect("it exists");
        let failure = status.answer_of::<Trip>().expect("it has ended").expect_err("cancelled");
        let expected = format!("saga-cancelled: saga trip/{key} was cancelled{told}");
        assert_eq!(failure.to_string(), expected);
        assert!(format!("{:?}", status.answer).contains(reason));
    }
    node.publish(posted("approved")).await.expect("recorded");
    let have_ended =
        async || node.sagas().list(None, "", 1).await.is_ok_and(|it| it.items.is_empty());
    Wait::secs(30).until_async("the open saga gets the payment too", have_ended).await;
    node.shutdown().await;
}
