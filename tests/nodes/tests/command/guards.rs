//! Guards cover the views and tables of other services that a handler reads.

use std::collections::BTreeSet;
use std::sync::{Arc, Condvar, Mutex, OnceLock};

use catga::prelude::*;
use catga::{FaultCode, Wiring};
use catga_testkit::Wait;
use catga_tests::fault;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "label.claimed", stream = Owner, key = owner, tag = label)]
struct Claimed {
    owner: u32,
    label: String,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "label.wanted", stream = Owner, key = label)]
struct Wanted {
    label: String,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "label.refused", stream = Owner, key = label)]
struct Refused {
    label: String,
}

#[derive(Clone, Default)]
struct Owner;

#[aggregate(name = "owner")]
impl Owner {
    fn claimed(&mut self, _event: &Claimed) {}
    fn wanted(&mut self, _event: &Wanted) {}
    fn refused(&mut self, _event: &Refused) {}
}

/// The table waits with the row of a label until the label is released.
static RELEASED: (Mutex<BTreeSet<String>>, Condvar) = (Mutex::new(BTreeSet::new()), Condvar::new());

fn release(label: &str) {
    RELEASED.0.lock().expect("not poisoned").insert(label.to_owned());
    RELEASED.1.notify_all();
}

struct Labels;

#[table(name = "labels", version = 1, schema = "../read_models/tables/sales.sql")]
impl Labels {
    fn claimed(event: &Claimed) -> Rows {
        let released = RELEASED.0.lock().expect("not poisoned");
        drop(RELEASED.1.wait_while(released, |all| !all.contains(&event.label)));
        rows!("insert into sales values ($1, 1, 1) on conflict (sku) do nothing", event.label)
    }
}

async fn is_in(table: &Table<Labels>, label: &str) -> Result<bool, Fault> {
    let sql = "select pieces from sales where sku = $1";
    Ok(table.row::<i64>(sql, (label.to_owned(),)).await?.is_some())
}

/// It is local, so that it reads the table while that lags.
#[derive(Query, Serialize, Deserialize)]
#[query(name = "label.is-claimed", reply = bool, level = Local)]
struct IsClaimed(String);

struct Register(Table<Labels>);

#[service]
impl Register {
    async fn is_claimed(&self, query: IsClaimed) -> Answer<bool> {
        Ok(is_in(&self.0, &query.0).await?)
    }
}

/// How a handler learns whether a label is claimed.
enum Lookup {
    Query(Client<Register>),
    QueryWithoutTag(Client<Register>),
    /// The task shares the client, and so has no clone of its own.
    QueryInTask(Arc<Client<Register>>),
    QueryOnThreadWithoutTag(Client<Register>),
    /// A table that the service has not got from its wiring.
    Borrowed(Table<Labels>),
    Nothing,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "label.claim")]
struct Claim(String);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "label.claim-later")]
struct ClaimLater(String);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "label.claim-in-step")]
struct ClaimInStep(String);

struct Desk(Lookup);

impl Desk {
    /// Lets the table catch up only after it was read.
    async fn decide(&self, label: String, tx: &mut Tx) -> Result<(), Fault> {
        let query = IsClaimed(label.clone());
        let is_claimed = match &self.0 {
            Lookup::Query(client) | Lookup::QueryWithoutTag(client) => {
                client.ask(query).await.map_err(Failure::into_fault)?
            }
            Lookup::QueryInTask(client) => {
                let client = Arc::clone(client);
                let asked = tokio::spawn(async move { client.ask(query).await });
                asked.await.expect("it ends").map_err(Failure::into_fault)?
            }
            Lookup::QueryOnThreadWithoutTag(client) => {
                let client = client.clone();
                let runtime = tokio::runtime::Handle::current();
                let asked =
                    tokio::task::spawn_blocking(move || runtime.block_on(client.ask(query)));
                asked.await.expect("it ends").map_err(Failure::into_fault)?
            }
            Lookup::Borrowed(table) => is_in(table, &label).await?,
            Lookup::Nothing => false,
        };
        if !matches!(self.0, Lookup::Nothing) {
            release(&label);
        }
        if !matches!(self.0, Lookup::QueryWithoutTag(_) | Lookup::QueryOnThreadWithoutTag(_)) {
            tx.require(Tag::new("label", &label));
        }
        match is_claimed {
            true => tx.append(Refused { label }),
            false => tx.append(Claimed { owner: 2, label }),
        }
        Ok(())
    }
}

#[service]
impl Desk {
    async fn claim(&self, cmd: Claim, tx: &mut Tx) -> Answer<()> {
        Ok(self.decide(cmd.0, tx).await?)
    }

    async fn claim_later(&self, cmd: ClaimLater, tx: &mut Tx) -> Answer<()> {
        tx.send(Claim(cmd.0));
        Ok(())
    }

    async fn claim_in_step(&self, cmd: ClaimInStep, saga: &Saga) -> Answer<()> {
        saga.send(Claim(cmd.0)).await
    }

    #[subscriber(name = "wishes", each = "cluster", from = "start")]
    async fn wanted(&self, event: &Wanted, tx: &mut Tx) -> Result<(), Fault> {
        self.decide(event.label.clone(), tx).await
    }
}

async fn start(lookup: fn(&mut Wiring, Table<Labels>) -> Lookup) -> Node {
    let shared = Arc::new(OnceLock::new());
    let lent = shared.clone();
    let builder = Catga::builder()
        .service(move |n| Register(lent.get_or_init(|| n.table::<Labels>()).clone()))
        .service(move |n| Desk(lookup(n, shared.get().expect("it is built first").clone())));
    builder.start().await.expect("it starts")
}

/// Claims a label that the table lacks yet, in each kind of transaction.
async fn assert_second_claims_are_refused(node: Node, prefix: &str) {
    for (round, kind) in ["command", "send", "step", "subscriber"].into_iter().enumerate() {
        let label = format!("{prefix}-{kind}");
        node.publish(Claimed { owner: 1, label: label.clone() }).await.expect("published");
        match kind {
            "command" => node.send(Claim(label)).await.expect("it is decided"),
            "send" => node.send(ClaimLater(label)).await.expect("it is sent"),
            "step" => node.send(ClaimInStep(label)).await.expect("it is decided"),
            _ => node.publish(Wanted { label }).await.expect("published"),
        }
        let counts = async || {
            let claimed = node.events().of::<Claimed>().page(100).await.expect("read");
            let refused = node.events().of::<Refused>().page(100).await.expect("read");
            (claimed.events.len(), refused.events.len())
        };
        let is_decided =
            async || matches!(counts().await, (one, other) if one + other > 2 * round + 1);
        Wait::secs(20).until_async("a decision", is_decided).await;
        assert_eq!(counts().await, (round + 1, round + 1), "{kind}");
    }
    node.shutdown().await;
}

#[tokio::test]
async fn require_covers_a_query_of_another_service() {
    let node = start(|n, _| Lookup::Query(n.client())).await;
    assert_second_claims_are_refused(node, "query").await;
}

#[tokio::test]
async fn a_query_of_another_service_is_guarded_without_a_tag() {
    let node = start(|n, _| Lookup::QueryWithoutTag(n.client())).await;
    assert_second_claims_are_refused(node, "untagged").await;
}

#[tokio::test]
async fn require_covers_a_query_in_a_spawned_task() {
    let node = start(|n, _| Lookup::QueryInTask(Arc::new(n.client()))).await;
    assert_second_claims_are_refused(node, "task").await;
}

#[tokio::test]
async fn a_query_on_a_blocking_thread_is_guarded_without_a_tag() {
    let node = start(|n, _| Lookup::QueryOnThreadWithoutTag(n.client())).await;
    assert_second_claims_are_refused(node, "thread").await;
}

#[tokio::test]
async fn require_covers_a_table_of_another_service() {
    let node = start(|_, table| Lookup::Borrowed(table)).await;
    assert_second_claims_are_refused(node, "borrowed").await;
}

#[tokio::test]
async fn lagging_table_that_is_not_read_delays_no_require() {
    let node = start(|_, _| Lookup::Nothing).await;
    node.publish(Claimed { owner: 1, label: "unread".into() }).await.expect("published");
    let answer = node.send(Claim("unread".into())).await;
    release("unread");
    assert_eq!(answer, Ok(()));
    node.shutdown().await;
}

struct Broken;

#[table(name = "broken", version = 1, schema = "../read_models/tables/sales.sql")]
impl Broken {
    fn claimed(_event: &Claimed) -> Rows {
        panic!("the fold is broken")
    }
}

struct StaleDesk(Table<Broken>);

#[service]
impl StaleDesk {
    async fn claim(&self, cmd: Claim, tx: &mut Tx) -> Answer<()> {
        let table = self.0.even_if_stopped();
        let table = if cmd.0 == "unguarded" { table.unguarded() } else { table };
        let _: Vec<String> = table.rows("select sku from sales", ()).await?;
        tx.append(Claimed { owner: 2, label: cmd.0 });
        Ok(())
    }
}

#[tokio::test]
async fn a_stopped_table_can_only_be_read_unguarded() {
    let node = Catga::builder().service(|n| StaleDesk(n.table())).start().await.expect("it starts");
    node.send(Claim("a".into())).await.expect("the table runs until this event");
    let refused = fault(node.send(Claim("a".into())).await);
    assert_eq!(refused.code(), FaultCode::ProjectionQuarantined, "{refused}");
    assert!(refused.message().contains("`.unguarded()`"), "{refused}");
    assert_eq!(node.send(Claim("unguarded".into())).await, Ok(()));
    node.shutdown().await;
}
