//! An idempotency key, and the saga that it names, belong to a caller in a tenant.

use std::collections::BTreeSet;

use catga::{Limits, NodeHandle};
use catga_vocabulary::key_owners::{GUEST, OF_CLIENT};

use super::*;

/// Has no `Tx`, and sends [`Draw`].
#[derive(Command, Serialize, Deserialize)]
#[command(name = "id.relay", reply = Uuid)]
enum Relay {
    WithKey,
    WithContext,
}

/// Sends a [`Review`] of an hour under the key `k`.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "invoice.submit")]
struct Submit {}

struct Desk(NodeHandle);

#[service]
impl Desk {
    async fn relay(&self, how: Relay) -> Answer<Uuid> {
        let node = self.0.get()?;
        let context = Context::current();
        match how {
            Relay::WithKey => node.send(Draw {}).key(context.key.expect("a key")).await,
            Relay::WithContext => node.send(Draw {}).context(context).await,
        }
    }

    async fn submit(&self, _: Submit, tx: &mut Tx) -> Answer<()> {
        tx.send(Review(3600)).key("k");
        Ok(())
    }
}

fn with_desk() -> Builder {
    billing().service(|wiring| Desk(wiring.node_handle()))
}

fn user(principal: &str, tenant: &str) -> Context {
    let mut context = context_of(tenant);
    context.principal = Some(principal.into());
    context
}

/// The answers of a command and of a saga under the key `k`, for six callers.
async fn answers(node: &Node) -> Vec<Uuid> {
    let mut without_tenant = Context::default();
    without_tenant.principal = Some("7".into());
    let mut answers = Vec::new();
    for caller in [
        Context::default(),
        context_of("north"),
        context_of("south"),
        without_tenant,
        user("7", "north"),
        user("7", "south"),
    ] {
        answers.push(node.send(Draw {}).context(caller.clone()).key("k").await.expect("drawn"));
        answers.push(node.send(Review(0)).context(caller).key("k").await.expect("reviewed"));
    }
    answers
}

#[test]
fn each_caller_of_each_tenant_gets_its_own_answer_at_every_node() {
    run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 3);
        let nodes = cluster.start_all(|_| billing()).await;
        let first = answers(&nodes[(leader(&nodes) + 1) % 3]).await;
        assert_eq!(BTreeSet::from_iter(&first).len(), first.len());
        for node in &nodes {
            assert_eq!(answers(node).await, first);
        }
    });
}

#[test]
fn the_answers_outlast_a_restart_and_a_saga_also_its_steps() {
    run(1, async |host| {
        let mut limits = Limits::default();
        limits.ended_sagas = 5 * MINUTE;
        limits.forget_interval = MINUTE;
        let node = start(&host, billing().limits(limits)).await;
        let first = answers(&node).await;
        host.sleep(12 * MINUTE).await;
        let forgotten = node.saga::<Review>("k").tenant("north").status().await.expect("found");
        assert_eq!(forgotten.steps.len(), 0);
        assert_eq!(answers(&start(&host, billing()).await).await, first);
    });
}

#[test]
fn the_key_of_an_append_belongs_to_its_tenant() {
    run(1, async |host| {
        let node = start(&host, billing()).await;
        issue_two(&node).await;
        for (number, tenant) in [(1, "north"), (2, "south"), (1, "north")] {
            node.append([Paid { number }]).key("k").tenant(tenant).await.expect("appended");
            assert_eq!(payments(&node, number).await, 1);
        }
    });
}

#[test]
fn the_owner_of_a_key_includes_the_tenant() {
    assert_eq!(user("7", "acme").owner_of_key().as_deref(), Some("7 (acme)"));
    assert_eq!(context_of("acme").owner_of_key().as_deref(), Some("the program (acme)"));
    assert_eq!(Context::default().owner_of_key(), None);
}

#[test]
fn a_sent_saga_is_found_and_cancelled_in_its_tenant() {
    run(1, async |host| {
        let node = start(&host, with_desk()).await;
        for tenant in ["north", "south"] {
            node.send(Submit {}).principal("7").tenant(tenant).await.expect("sent");
        }
        host.sleep(SECOND).await;
        let exists = async || node.saga::<Review>("k").exists().await;
        assert_eq!(within("north", exists()).await, Ok(true));
        assert_eq!(within("west", exists()).await, Ok(false));
        assert_eq!(exists().await, Ok(false));
        let for_operators = node.sagas().get("invoice.review", "k", Some("the program (north)"));
        assert_eq!(for_operators.exists().await, Ok(true));

        node.saga::<Review>("k").tenant("south").cancel("by support").await.expect("cancelled");
        let join = async |tenant| fault(node.send(Review(3600)).key("k").tenant(tenant).await);
        assert_eq!(join("south").await.code(), FaultCode::SagaCancelled);
        assert_eq!(join("north").await.code(), FaultCode::SagaRunning);
    });
}

#[test]
fn a_key_that_is_set_within_a_request_belongs_to_its_caller() {
    run(1, async |host| {
        let node = start(&host, billing()).await;
        let draw = async || node.send(Draw {}).key("k").await;
        let of = |caller: &Context| {
            CurrentCall::of_request(caller, catga_vocabulary::key_owners::OF_REQUEST)
        };
        let ann = of(&user("ann", "north")).scope(draw()).await.expect("drawn");
        assert_eq!(of(&user("ann", "north")).scope(draw()).await, Ok(ann));
        for other in [user("bob", "north"), user("ann", "south")] {
            assert_ne!(of(&other).scope(draw()).await.expect("drawn"), ann);
        }

        let as_program = async { node.send(Draw {}).context(Context::default()).key("k").await };
        let of_program = of(&user("ann", "north")).scope(as_program).await.expect("drawn");
        assert_ne!(of_program, ann);
        assert_eq!(draw().await, Ok(of_program));
    });
}

#[test]
fn a_guest_never_gets_an_answer_of_the_program() {
    run(1, async |host| {
        let node = start(&host, without_tenants()).await;
        let draw = async |owner: &str, key: &str| {
            let mut guest = Context::default();
            guest.key = Some(key.into());
            guest.key_owner = Some(owner.into());
            node.send(Draw {}).context(guest).await
        };
        let of_guest = draw(GUEST, "new").await.expect("drawn");
        assert_eq!(draw(OF_CLIENT, "new").await, Ok(of_guest));

        let of_program = node.send(Draw {}).key("old").await.expect("drawn");
        assert_ne!(draw(OF_CLIENT, "old").await.expect("drawn"), of_program);
    });
}

#[test]
fn the_token_of_a_saga_is_its_own_and_the_same_at_every_node() {
    run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 3);
        let nodes = cluster.start_all(|_| billing()).await;
        answers(&nodes[0]).await;
        let token = async |node: &Node, tenant: &str| {
            let call = node.recorded_call("invoice.review", "k", &user("7", tenant)).await;
            call.map(|call| call.token().to_owned())
        };
        let north = token(&nodes[0], "north").await.expect("found");
        for node in &nodes {
            assert_eq!(token(node, "north").await.as_ref(), Ok(&north));
            assert_ne!(token(node, "south").await.expect("found"), north);
            assert_eq!(code(token(node, "west").await), Some(FaultCode::NotFound));
        }
    });
}

#[test]
fn a_handler_without_a_transaction_passes_on_a_key_that_stands_for_its_call() {
    run(1, async |host| {
        let node = start(&host, with_desk()).await;
        let relay = async |how: Relay, principal: &str| {
            let sending = node.send(how).principal(principal).tenant("north");
            sending.key("k").await.expect("drawn")
        };
        let first = relay(Relay::WithKey, "ann").await;
        assert_eq!(relay(Relay::WithKey, "ann").await, first);
        assert_ne!(relay(Relay::WithKey, "bob").await, first);
        assert_ne!(node.send(Draw {}).tenant("north").key("k").await.expect("drawn"), first);
        assert_ne!(relay(Relay::WithContext, "ann").await, relay(Relay::WithContext, "ann").await);
    });
}
