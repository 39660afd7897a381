//! A stream whose fold or index method panics. Its commands know only `Order`, as those of a former release would.

use std::cell::Cell;

use super::*;

/// What panics for an order of 13 cents.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Bug {
    InFold,
    InIndex,
}

thread_local! {
    /// Stands for a function that differs between two executables.
    static BUG: Cell<Option<Bug>> = const { Cell::new(None) };
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Fragile(Order);

impl Fragile {
    fn meet(&self, bug: Bug) {
        assert!(self.0.cents != 13 || BUG.get() != Some(bug), "an unlucky number");
    }
}

#[aggregate(name = "order", ended = "1s")]
impl Fragile {
    fn placed(event: &Placed) -> Self {
        Self(Order::placed(event))
    }

    fn changed(&mut self, event: &Changed) {
        self.0.changed(event);
        self.meet(Bug::InFold);
    }

    fn archived(&mut self, _event: &Archived) {}

    #[index]
    fn customer(&self) -> &str {
        self.meet(Bug::InIndex);
        &self.0.customer
    }
}

impl HasId for Fragile {
    fn id(&self) -> u32 {
        self.0.id
    }
}

/// Starts an executable with `bug`, and lets Bob's order 2 meet it.
async fn start_with(host: &Arc<VirtualHost>, bug: Bug) -> Node {
    BUG.set(Some(bug));
    let node = start(host, commands().aggregate::<Fragile>()).await;
    place_four(&node).await;
    assert_eq!(listed!(node.states::<Fragile>().by(Fragile::CUSTOMER).is("bob")), [2]);
    edit(&node, 2, Change::Cents(13)).await;
    place(&node, 5, "ann", 0).await;
    node
}

async fn check_incomplete(node: &Node) {
    let orders = node.states::<Fragile>();
    for customer in ["ann", "bob"] {
        let list = orders.by(Fragile::CUSTOMER).is(customer);
        let refusal = list.count().await.expect_err("order 2 may belong in any list");
        assert_eq!(refusal.code(), FaultCode::ProjectionQuarantined);
        assert!(refusal.message().contains("`.even_if_incomplete()`"), "{refusal}");
    }
    assert_eq!(listed!(orders.even_if_incomplete().by(Fragile::CUSTOMER)), [1, 3, 4, 5]);
    let message = finding(node, "view-incomplete").expect("the node says so");
    assert!(message.contains("order/2") && message.contains("an unlucky number"), "{message}");
    assert!(node.health().ready);
}

#[test]
fn a_failed_stream_fails_lists_until_the_next_executable_folds_it() {
    for bug in [Bug::InFold, Bug::InIndex] {
        run_one_build(async |host| {
            let node = start_with(&host, bug).await;
            check_incomplete(&node).await;
            save_indexes(&host, &node).await;
            check_incomplete(&start(&host, commands().aggregate::<Fragile>()).await).await;

            BUG.set(None);
            host.set_build_id(2);
            let node = start(&host, commands().aggregate::<Fragile>()).await;
            Wait::secs(60).until("it is healed", || findings(&node).is_empty()).await;
            let of_bob = node.states::<Fragile>().by(Fragile::CUSTOMER).is("bob").first().await;
            assert_eq!(of_bob.expect("read").map(|order| order.0.cents), Some(13), "{bug:?}");
        });
    }
}

#[test]
fn the_end_of_a_failed_stream_ends_the_finding() {
    run_one_build(async |host| {
        let node = start_with(&host, Bug::InIndex).await;
        check_incomplete(&node).await;
        node.send(Archive(2)).await.expect("archived");
        assert_eq!(listed!(node.states::<Fragile>().by(Fragile::CUSTOMER)), [1, 3, 4, 5]);
        assert_eq!(findings(&node), NO_FINDINGS);
    });
}

#[test]
fn a_corrected_state_ends_the_failure_of_an_index_method() {
    run_one_build(async |host| {
        let node = start_with(&host, Bug::InIndex).await;
        check_incomplete(&node).await;
        edit(&node, 2, Change::Cents(14)).await;
        assert_eq!(listed!(node.states::<Fragile>().by(Fragile::CUSTOMER).is("bob")), [2]);
        assert_eq!(findings(&node), NO_FINDINGS);
    });
}

#[test]
fn a_failed_stream_fails_no_list_of_another_tenant() {
    run_one_build(async |host| {
        BUG.set(Some(Bug::InIndex));
        let node = start(&host, commands().aggregate::<Fragile>().separate_tenants()).await;
        node.send(placing(1, "ann", 13)).tenant("north").await.expect("placed");
        node.send(placing(2, "bob", 14)).tenant("south").await.expect("placed");

        let orders = node.states::<Fragile>();
        assert_eq!(listed!(orders.of_tenant("south").by(Fragile::CUSTOMER)), [2]);
        for lacking in [orders.of_tenant("north"), orders.all_tenants()] {
            let count = lacking.by(Fragile::CUSTOMER).count().await;
            assert_eq!(count.map_err(|fault| fault.code()), Err(FaultCode::ProjectionQuarantined));
        }
    });
}
