//! `node.state` adds no condition to a `Tx`, so a decision from the latest state is reported.

use catga::NodeHandle;
use catga::history::At;
use catga::prelude::*;
use catga_testkit::run;
use catga_tests::ms;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "bill.issued", stream = Bill, key = bill)]
struct Issued {
    bill: u32,
}

#[derive(Clone, Default)]
struct Bill;

#[aggregate(name = "bill")]
impl Bill {
    fn issued(&mut self, _event: &Issued) {}
}

/// Reads this version, or the latest.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "bill.pay")]
struct Pay(Option<u64>);

#[derive(Query, Serialize, Deserialize)]
#[query(name = "bill.get", reply = ())]
struct Get;

struct Bills(NodeHandle);

impl Bills {
    async fn read(&self, at: At) -> Result<(), Fault> {
        _ = self.0.get()?.state::<Bill>(&1).at(at).await;
        Ok(())
    }
}

#[service]
impl Bills {
    async fn pay(&self, pay: Pay, _tx: &mut Tx) -> Answer<()> {
        Ok(self.read(pay.0.map_or(At::Latest, At::Version)).await?)
    }

    async fn get(&self, _query: Get) -> Answer<()> {
        Ok(self.read(At::Latest).await?)
    }

    #[subscriber(name = "collect", each = "cluster", from = "start")]
    async fn collect(&self, _event: &Issued, _tx: &mut Tx) -> Result<(), Fault> {
        self.read(At::Latest).await
    }
}

#[test]
fn a_transaction_that_reads_the_latest_state_without_a_load_is_reported() {
    for is_subscriber in [false, true] {
        run(1, async |host| {
            let builder = Catga::builder().host(host).service(|n| Bills(n.node_handle()));
            let node = builder.start().await.unwrap();
            let codes = || node.health().findings.iter().map(|it| it.code).collect::<Vec<_>>();
            node.ask(Get).await.unwrap();
            node.send(Pay(Some(1))).await.unwrap();
            assert_eq!(codes(), [""; 0]);
            match is_subscriber {
                true => node.publish(Issued { bill: 1 }).await.unwrap(),
                false => node.send(Pay(None)).await.unwrap(),
            }
            tokio::time::sleep(ms(1000)).await;
            assert_eq!(codes(), ["state-unguarded"]);
        });
    }
}
