//! The caller of a command reaches its handler on the leader, and the messages that the handler sends.

use std::sync::Arc;
use std::time::Duration;

use catga::prelude::*;
use catga::{Context, NodeHandle};
use catga_testkit::VirtualHost;
use catga_tests::TestCluster;

/// Replies with the current call.
#[derive(Query, Serialize, Deserialize)]
#[query(name = "call.show", reply = String)]
struct Show;

/// Replies with the deadline of the current call, in seconds.
#[derive(Query, Serialize, Deserialize)]
#[query(name = "call.deadline", reply = Option<u64>)]
struct Deadline;

#[derive(Query, Serialize, Deserialize)]
#[query(name = "call.dawdle", reply = Option<u64>)]
struct Dawdle;

/// Needs the grant `ship`, and replies with what a nested query sees.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "parcel.ship", reply = String, error = NoGrant)]
struct Ship;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "number.draw", reply = Uuid)]
struct Draw;

/// Sends `Draw` under a key of the program.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "number.draw-once", reply = Uuid)]
struct DrawOnce;

/// Asks `Show` as the program, and as another caller.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "call.change", reply = [String; 2])]
struct ChangeCaller;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "parcel.deliver", reply = String, error = NoGrant)]
struct Deliver;

#[derive(Clone, Debug, PartialEq, DomainError, Serialize, Deserialize, thiserror::Error)]
enum NoGrant {
    #[error("the caller may not ship")]
    #[rejection(kind = Forbidden)]
    Ship,
}

struct Parcels(NodeHandle);

fn current() -> String {
    let Context { principal, tenant, grants, correlation, .. } = Context::current();
    let [principal, tenant, correlation] =
        [principal, tenant, correlation].map(|text| text.unwrap_or_else(|| "-".into()));
    format!("{principal} {tenant} {grants:?} {correlation}")
}

#[service]
impl Parcels {
    async fn show(&self, _: Show) -> Answer<String> {
        Ok(current())
    }

    async fn deadline(&self, _: Deadline) -> Answer<Option<u64>> {
        Ok(Context::current().deadline.map(|left| left.as_secs_f64().round() as u64))
    }

    async fn dawdle(&self, _: Dawdle) -> Answer<Option<u64>> {
        let node = self.0.get()?;
        node.host().sleep(Duration::from_secs(2)).await;
        node.ask(Deadline).await
    }

    async fn ship(&self, _: Ship, tx: &mut Tx) -> Answer<String, NoGrant> {
        if !tx.context().grants.contains("ship") {
            return Err(NoGrant::Ship.into());
        }
        Ok(self.0.get()?.ask(Show).await.expect("it has no errors"))
    }

    async fn draw(&self, _: Draw, tx: &mut Tx) -> Answer<Uuid> {
        Ok(tx.new_id())
    }

    async fn draw_once(&self, _: DrawOnce) -> Answer<Uuid> {
        self.0.get()?.send(Draw).key("once").await
    }

    async fn change_caller(&self, _: ChangeCaller) -> Answer<[String; 2]> {
        let node = self.0.get()?;
        let as_program = node.ask(Show).context(Context::default()).await?;
        Ok([as_program, node.ask(Show).principal("bob").await?])
    }

    async fn deliver(&self, _: Deliver, saga: &Saga) -> Answer<String, NoGrant> {
        let seen = current();
        match saga.send(Ship).await {
            Err(Failure::Domain(NoGrant::Ship)) => Ok(seen),
            other => other,
        }
    }
}

async fn start(host: &Arc<VirtualHost>) -> [Node; 3] {
    let builder = |_| Catga::builder().separate_tenants().service(|n| Parcels(n.node_handle()));
    TestCluster::in_memory(host).start_all(builder).await
}

fn ann<C: CallOptions>(call: C) -> C {
    call.principal("ann").tenant("acme").grants(["ship"]).correlation("c-1")
}

#[test]
fn nested_calls_inherit_the_caller_at_every_node() {
    catga_testkit::run(1, async |host| {
        for node in &start(&host).await {
            assert_eq!(ann(node.send(Ship)).await.as_deref(), Ok(r#"ann acme {"ship"} c-1"#));
            assert_eq!(node.ask(Show).await.as_deref(), Ok("- - {} -"), "the call has ended");
            let changed = ann(node.send(ChangeCaller)).await.expect("it has no errors");
            assert_eq!(changed, ["- - {} -", "bob - {} c-1"]);
        }
    });
}

#[test]
fn a_nested_call_gets_what_is_left_of_the_deadline() {
    catga_testkit::run(2, async |host| {
        let [node, ..] = &start(&host).await;
        assert_eq!(node.ask(Dawdle).deadline(Duration::from_secs(5)).await, Ok(Some(3)));
        assert_eq!(node.ask(Dawdle).await, Ok(None));
    });
}

#[test]
fn a_key_of_the_program_is_one_command_for_all_callers_of_a_tenant() {
    catga_testkit::run(3, async |host| {
        let [leader, follower, _] = &start(&host).await;
        let first = leader.send(Draw).tenant("acme").key("once").await;
        assert_eq!(ann(leader.send(DrawOnce)).await, first);
        assert_eq!(follower.send(DrawOnce).principal("bob").tenant("acme").await, first);
        assert_ne!(follower.send(DrawOnce).principal("bob").await, first);
        assert_ne!(ann(follower.send(Draw)).key("once").await, first);
    });
}

#[test]
fn a_forbidden_command_succeeds_under_its_key_once_the_caller_has_the_grant() {
    catga_testkit::run(4, async |host| {
        for (node, key) in start(&host).await.iter().zip(["a", "b"]) {
            let forbidden = node.send(Ship).principal("ann").tenant("acme").key(key).await;
            assert_eq!(forbidden, Err(Failure::Domain(NoGrant::Ship)));
            assert!(ann(node.send(Ship)).key(key).await.is_ok());
        }
    });
}

#[test]
fn a_saga_has_its_recorded_caller_and_gets_a_forbidden_step_as_a_rejection() {
    catga_testkit::run(5, async |host| {
        let builder = Catga::builder().host(host).service(|n| Parcels(n.node_handle()));
        let node = builder.separate_tenants().start().await.expect("it starts");
        let delivered = ann(node.send(Deliver)).deadline(Duration::from_secs(60)).await;
        assert_eq!(delivered.as_deref(), Ok("ann acme {} c-1"));
    });
}
