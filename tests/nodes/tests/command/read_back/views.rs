//! Checkpoints of views are read back before they are used.

use std::collections::HashMap;
use std::net::IpAddr;
use std::path::Path;

use catga::prelude::*;
use catga_tests::wait_until;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "host.greet")]
struct Greet(IpAddr);

#[derive(Event, Serialize, Deserialize)]
#[event(name = "host.greeted", stream = Host, key = id)]
struct Greeted {
    id: Uuid,
    ip: IpAddr,
}

#[derive(Clone, Default)]
struct Host;

#[aggregate(name = "host")]
impl Host {
    fn greeted(&mut self, _event: &Greeted) {}
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Last {
    last: Option<IpAddr>,
}

/// A state that MessagePack alone cannot read back.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Greetings {
    counts: HashMap<String, u64>,
    #[serde(flatten)]
    last: Last,
    /// Events folded since the start of the process. `Debug` hides it, or the node would write no checkpoint.
    #[serde(skip)]
    here: u64,
}

impl std::fmt::Debug for Greetings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Greetings").field("counts", &self.counts).finish_non_exhaustive()
    }
}

#[projection(name = "greetings", version = 1)]
impl Greetings {
    fn greeted(&mut self, event: &Greeted) {
        *self.counts.entry(event.ip.to_string()).or_default() += 1;
        self.last.last = Some(event.ip);
        self.here += 1;
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Sum {
    sum: u128,
}

/// A state that cannot be read back.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Large {
    #[serde(flatten)]
    sum: Sum,
}

#[projection(name = "large", version = 1)]
impl Large {
    fn greeted(&mut self, _event: &Greeted) {
        self.sum.sum += u128::MAX / 1000;
    }
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "host.greetings", reply = (u64, u64, u128))]
struct Get {}

struct Hosts {
    greetings: View<Greetings>,
    large: View<Large>,
}

#[service]
impl Hosts {
    async fn greet(&self, cmd: Greet, tx: &mut Tx) -> Answer<()> {
        tx.create(Greeted { id: tx.new_id(), ip: cmd.0 })?;
        Ok(())
    }

    async fn get(&self, _query: Get) -> Answer<(u64, u64, u128)> {
        let (all, here) = self.greetings.read(|all| (all.counts.values().sum(), all.here))?;
        Ok((all, here, self.large.read(|large| large.sum.sum)?))
    }
}

async fn started(dir: &Path) -> Node {
    let service =
        |n: &mut catga::Wiring| Hosts { greetings: n.projection(), large: n.projection() };
    let node = Catga::builder().service(service).data_dir(dir).start().await.expect("it starts");
    wait_until("the views have caught up", || node.projections().iter().all(|it| it.behind == 0))
        .await;
    node
}

#[tokio::test]
async fn state_that_cannot_be_read_back_is_not_checkpointed() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = started(dir.path()).await;
    for last in 1..=3 {
        node.send(Greet([10, 0, 0, last].into())).await.expect("it is recorded");
    }
    node.shutdown().await;
    let degraded = node.health().degraded;
    assert_eq!(degraded.len(), 1, "{degraded:?}");
    let expected = "projection `large` has no new checkpoint, so the next start folds everything";
    assert!(degraded[0].starts_with(expected), "{degraded:?}");
    assert!(degraded[0].contains("catga::text"), "{degraded:?}");
    drop(node);

    let node = started(dir.path()).await;
    let sum = u128::MAX / 1000 * 3;
    assert_eq!(node.ask(Get {}).await, Ok((3, 0, sum)), "one resumed, the other was folded again");
    let checkpointed = |name| {
        let projections = node.projections();
        projections.iter().find(|it| it.name == name).and_then(|it| it.checkpointed)
    };
    assert!(checkpointed("greetings").is_some());
    assert_eq!(checkpointed("large"), None);
    node.shutdown().await;
}
